// What worker.js and publisher.js share.

const note = 'x'.repeat(80)

/** @param {number} count */
exports.orders = count => Array.from({length: count}, (_, order) => ({order, note}))

/** @param {number} jobs The number of jobs so far. */
exports.printReading = jobs => {
  const {user, system} = process.cpuUsage()
  const memory = process.memoryUsage.rss()
  console.log(JSON.stringify({jobs, seconds: process.uptime(), cpu: (user + system) / 1e6, memory}))
}

/** @param {string} address That of Redis. */
exports.openBullMQ = address => {
  const {Queue} = require('bullmq')
  const [host, port] = address.split(':')
  const connection = {host, port: Number(port)}
  // Like a channel, the queue keeps no finished jobs.
  return {connection, queue: new Queue('bench', {connection, defaultJobOptions: {removeOnComplete: true}})}
}
