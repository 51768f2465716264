// Publishes for a while, and prints two readings of the process as JSON. Each caller awaits one call after another.
// Usage: node publisher.js LIBRARY[+results] TCP_ADDRESS HTTP_URL CALLERS JOBS_IN_A_CALL SECONDS

const {Client} = require('nsqmesh')
const {library, openBullMQ, openTasks, orders, printReading} = require('./common')

const [address, url] = process.argv.slice(3)
const [callers, size, seconds] = process.argv.slice(5).map(Number)
const batch = orders(size)

/** @type {Record<string, () => {publish: () => Promise<unknown>, close: () => Promise<unknown>}>} */
const libraries = {
  nsqmesh() {
    const mesh = new Client(url)
    const publish = () => (size === 1 ? mesh.publish('bench', batch[0]) : mesh.publishMany('bench', batch))
    return {publish, close: () => mesh.close()}
  },

  tasks() {
    const {mesh, bill} = openTasks(url, () => {})
    const publish = () =>
      size === 1 ? bill.enqueue(batch[0]) : bill.enqueueMany(batch.map(order => [order]))
    return {publish, close: () => mesh.close()}
  },

  bullmq() {
    const {queue} = openBullMQ(address)
    const bulk = batch.map(data => ({name: 'bill', data}))
    const publish = () => (size === 1 ? queue.add('bill', batch[0]) : queue.addBulk(bulk))
    return {publish, close: () => queue.close()}
  },
}

async function main() {
  const {publish, close} = libraries[library]()
  let jobs = 0
  // The first part warms up.
  for (const duration of [seconds / 2, seconds]) {
    const end = performance.now() + duration * 1000
    const call = async () => {
      while (performance.now() < end) {
        await publish()
        jobs += size
      }
    }
    await Promise.all(Array.from({length: callers}, call))
    printReading(jobs)
  }
  await close()
}

main()
