// Runs the queue "nodejs", and answers each line [queue, task, method, ...arguments] with a line of JSON.
// Usage: node nodejs_tasks.js ADDRESS PREFIX

const {createInterface} = require('node:readline')
const {Client, Reject, Tasks} = require('../../../nodejs')

const [address, prefix] = process.argv.slice(2)
const mesh = new Client(address, {timeoutMs: 50_000})
const calls = []

function declare(queue) {
  const tasks = new Tasks(prefix, mesh, {channel: 'django'})
  const options = {queue, result: true}
  const echo = (...args) => {
    calls.push(args)
    return ['nodejs', ...args]
  }
  return {
    tasks,
    echo: tasks.task('shop.tasks.echo', echo, options),
    produce: tasks.task('shop.tasks.produce', () => Promise.reject(new Reject('not in Node.js')), options),
  }
}

async function main() {
  await declare('nodejs').tasks.work()
  for await (const line of createInterface(process.stdin)) {
    const [queue, task, method, ...args] = JSON.parse(line)
    const answer = method === 'listCalls' ? Promise.resolve(calls) : declare(queue)[task][method](...args)
    console.log(JSON.stringify(await answer.catch(error => error.name)))
  }
  await mesh.close()
}

main()
