// usage: echo.js HOST:PORT TOPIC
// Publishes a message, consumes it and prints it. An error ends the program.
// CA and TOKEN are in the environment, and may be empty.
const fs = require('node:fs')
const nsq = require('nsqjs')

const {CA, TOKEN} = process.env
const [address, topic] = process.argv.slice(2)
const [host, port] = address.split(':')
const security = {...(CA && {tls: true, ca: fs.readFileSync(CA)}), ...(TOKEN && {authSecret: TOKEN})}

const reader = new nsq.Reader(topic, 'app', {...security, nsqdTCPAddresses: address})
const writer = new nsq.Writer(host, Number(port), security)
reader.on('message', message => {
  console.log(message.body.toString())
  message.finish()
  reader.close()
  setImmediate(process.exit)
})
writer.on('ready', () => writer.publish(topic, 'hello'))
reader.connect()
writer.connect()
