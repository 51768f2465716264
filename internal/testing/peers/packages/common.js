// What worker.js and publisher.js share.

const {Client, Tasks} = require('nsqmesh')

const [argument] = process.argv.slice(2)
const keepsResults = argument.endsWith('+results')

exports.library = argument.replace('+results', '')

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
  // Like a channel, the queue keeps no finished jobs, unless they hold the results.
  const defaultJobOptions = {removeOnComplete: !keepsResults}
  return {connection, queue: new Queue('bench', {connection, defaultJobOptions})}
}

/**
 * @param {string} url
 * @param {(order: unknown) => void} run
 */
exports.openTasks = (url, run) => {
  const mesh = new Client(url)
  const tasks = new Tasks('bench', mesh)
  return {mesh, tasks, bill: tasks.task('bill', run, {result: keepsResults})}
}
