// Fills a queue, works it off with empty handlers, and prints two readings of the process as JSON.
// Usage: node worker.js LIBRARY[+results] TCP_ADDRESS HTTP_URL HANDLERS THOUSANDS_OF_JOBS

const {Client} = require('nsqmesh')
const {library, openBullMQ, openTasks, orders, printReading} = require('./common')

const [address, url] = process.argv.slice(3)
const [concurrency, thousands] = process.argv.slice(5).map(Number)
const batch = orders(1000)

/** @typedef {(handle: (order: unknown) => void) => Promise<() => unknown>} Start It returns the stop. */

async function fillMesh() {
  const mesh = new Client(url)
  for (let i = 0; i < thousands; i++) await mesh.publishMany('bench', batch)
  return mesh
}

/** @type {Record<string, Start>} */
const libraries = {
  async nsqmesh(handle) {
    const mesh = await fillMesh()
    await mesh.work('bench', 'c', async job => handle(job.json()), {concurrency})
    return () => mesh.close()
  },

  async tasks(handle) {
    const {mesh, tasks, bill} = openTasks(url, async order => handle(order))
    for (let i = 0; i < thousands; i++) await bill.enqueueMany(batch.map(order => [order]))
    await tasks.work({concurrency})
    return () => mesh.close()
  },

  async nsqjs(handle) {
    const {Reader} = require('nsqjs')
    await fillMesh()
    const reader = new Reader('bench', 'c', {nsqdTCPAddresses: address, maxInFlight: concurrency})
    reader.on('message', (/** @type {{json(): any, finish(): void}} */ message) => {
      handle(message.json())
      message.finish()
    })
    reader.connect()
    return () => reader.close()
  },

  async bullmq(handle) {
    const {Worker} = require('bullmq')
    const {connection, queue} = openBullMQ(address)
    for (let i = 0; i < thousands; i++) await queue.addBulk(batch.map(data => ({name: 'bill', data})))
    await queue.close()
    const run = async (/** @type {{data: any}} */ job) => handle(job.data)
    const worker = new Worker('bench', run, {connection, concurrency})
    return () => worker.close()
  },
}

let jobs = 0
const started = libraries[library](() => {
  jobs++
  // The first fifth warms up.
  if (jobs === thousands * 200 || jobs === thousands * 1000) printReading(jobs)
  if (jobs === thousands * 1000) started.then(stop => setTimeout(stop, 100))
})
