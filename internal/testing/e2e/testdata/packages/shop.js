// Publishes or handles numbered jobs, and prints their bodies. Usage: shop.js publish|work|flap CA_FILE

const {setTimeout: sleep} = require('node:timers/promises')
const {Client} = require('nsqmesh')

const [mode, caFile] = process.argv.slice(2)
const mesh = new Client(undefined, {caFile, retryForMs: 50_000})

async function bill(job) {
  console.log(job.text)
  await sleep(Math.random() * 100)
}

const modes = {
  async publish() {
    for (let number = 0; ; number++) {
      const body = `nodejs-${process.pid}-${number}`
      const {resent} = await mesh.publish('orders', body)
      console.log(resent ? `${body}?` : body)
      await sleep(20)
    }
  },
  async work() {
    await mesh.work('orders', 'billing', bill, {concurrency: 10, msgTimeoutMs: 15_000})
    await mesh.run()
  },
  async flap() {
    for (let i = 0; i < 40; i++) {
      const options = {concurrency: 100, msgTimeoutMs: 600_000}
      const worker = await mesh.work('orders', 'billing', job => console.log(job.text), options)
      await sleep(Math.random() * 20)
      await worker.stop()
    }
  },
}

modes[mode]()
