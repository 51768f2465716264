// What a worker tells the mesh about its jobs.
'use strict'

const {Postpone, Reject, Retry} = require('./errors.js')
const {describe} = require('./traces.js')

/**
 * A route that takes receipts, with its arguments. Jobs with the same object can share a request.
 * @typedef {{route: string, delayMs?: number, error?: string, trace?: string, timeoutMs?: number}} Answer
 */

// A node takes this number of receipts in a request, and gives out as many for a poll.
const MAX_BATCH = 1000

const FINISH = {route: 'finish'}
const TOUCH = {route: 'touch'}

// A stop has only five seconds for this answer, and a frozen node must not use them up.
const GIVE_BACK = {route: 'postpone', delayMs: 0, timeoutMs: 1500}

/**
 * Returns the answer for a job whose handler has thrown.
 * @param {unknown} thrown
 * @returns {Answer}
 */
function answerTo(thrown) {
  if (thrown instanceof Postpone) return {route: 'postpone', delayMs: thrown.delayMs}
  const delayMs = thrown instanceof Retry ? thrown.delayMs : undefined
  return {route: thrown instanceof Reject ? 'reject' : 'fail', delayMs, ...describe(thrown)}
}

/**
 * Returns a request that tries each node once. Its result lists the stale receipts.
 * @param {Answer} answer
 * @param {{receipt: string}[]} batch
 * @returns {import('./request.js').Request}
 */
function requestFor({route, delayMs, error, trace, timeoutMs}, batch) {
  const receipts = batch.map(delivery => delivery.receipt).join('\n')
  const query = {
    ...(delayMs !== undefined && {delay: `${delayMs}ms`}),
    ...(error && {error}),
    ...(trace && {receipt: receipts, body: 'trace'}),
  }
  return {
    route,
    query,
    body: trace || receipts,
    resultField: 'stale',
    timeoutMs,
    retryForMs: 0,
    idempotent: true,
  }
}

module.exports = {FINISH, GIVE_BACK, MAX_BATCH, TOUCH, answerTo, requestFor}
