// Publishes two orders with nsqjs, and bills orders until SIGTERM. Usage: node orders.js HOST:4150
const fs = require('node:fs')
const {once} = require('node:events')
const {setTimeout: sleep} = require('node:timers/promises')
const {promisify} = require('node:util')
const nsq = require('nsqjs')

const address = process.argv[2]
const security = {tls: true, ca: fs.readFileSync('secrets/ca.pem'), authSecret: fs.readFileSync('shop.token', 'utf8').trim()}

async function publish() {
  const [host, port] = address.split(':')
  const writer = new nsq.Writer(host, Number(port), security)
  writer.on('error', console.error)
  writer.connect()
  await once(writer, 'ready')
  await promisify(writer.deferPublish).call(writer, 'orders', ['{"order": 21}'], 1000)
  await promisify(writer.publish).call(writer, 'orders', '{"order": 20}')
  writer.close()
}

async function consume() {
  const reader = new nsq.Reader('orders', 'billing', {
    ...security,
    nsqdTCPAddresses: address,
    maxInFlight: 10,
    lookupdPollInterval: 1, // also the seconds between attempts to reconnect
  })
  let running = 0
  reader.on('error', console.error)
  reader.on('message', async message => {
    running++
    const keepAlive = setInterval(() => message.touch(), 10_000)
    try {
      await bill(message, AbortSignal.timeout(300_000)) // the job's time limit
      message.finish()
    } catch (error) {
      console.error(`message ${message.id} failed:`, error)
      message.requeue(0, false) // the policy sets the delay, and other jobs go on
    } finally {
      clearInterval(keepAlive)
      running--
    }
  })
  reader.connect()

  await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')])
  reader.pause()
  await sleep(1000) // for messages that are already on their way
  while (running > 0) await sleep(100)
  reader.close()
}

async function bill(message, signal) {
  await sleep(3000, null, {signal}) // stands for your work
  console.log(`billed ${message.body}`)
}

publish().then(consume)
