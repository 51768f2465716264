// The stored state of one call. Python and Django read and write the same, so the fields have their spelling.
'use strict'

const {hostname} = require('node:os')
const {canonical, isPlain, parseJson} = require('./json.js')
const {isCallId} = require('./message.js')

/**
 * Times are seconds since 1970. The functions here return changed copies.
 * @typedef {object} CallRecord
 * @property {string} id
 * @property {string} task
 * @property {string} queue
 * @property {unknown[] | null} args Null if they were left out to make the record fit into a message.
 * @property {object | null} kwargs
 * @property {'READY' | 'RUNNING' | 'FAILED' | 'SUCCESSFUL'} status
 * @property {unknown} [return_value]
 * @property {number} enqueued_at
 * @property {number | null} [run_after]
 * @property {number | null} [published_at] When a node accepted the message of the latest attempt. A
 *   send-back makes a new one.
 * @property {number | null} [started_at]
 * @property {number | null} [last_attempted_at]
 * @property {number | null} [overdue_at] When the latest attempt reaches the time limit that its task names.
 * @property {number | null} [finished_at]
 * @property {number} attempts
 * @property {string[]} workers
 * @property {StoredError[]} errors
 * @property {string | null} [joined] The id of the call that Django has joined this one to.
 */

/** @typedef {[classInPython: string, trace: string]} StoredError */

// A task may be retried forever, so a record keeps the errors and workers of only the latest attempts.
const MAX_HISTORY = 10
const MAX_TRACE = 16_000
const SHORT_TRACE = 500

const STATUSES = ['READY', 'RUNNING', 'FAILED', 'SUCCESSFUL']
const TIMES = ['run_after', 'published_at', 'started_at', 'last_attempted_at', 'overdue_at', 'finished_at']

const WORKER = `${hostname().slice(0, 40)}-${process.pid}`

/** @type {StoredError} */
const CANCELLED = [
  'concurrent.futures._base.CancelledError',
  'concurrent.futures._base.CancelledError: the task was cancelled\n',
]

/** @type {StoredError} */
const NO_OUTCOME = [
  'builtins.RuntimeError',
  'RuntimeError: the attempt left no outcome, as after a crash of its worker or its time limit\n',
]

/** @type {StoredError} */
const VANISHED = [
  'builtins.RuntimeError',
  'RuntimeError: the task has left its queue without an outcome, as after a cancel or a drop\n',
]

const now = () => Date.now() / 1000

/**
 * @param {Omit<import('./message.js').Message, 'name' | 'result' | 'headers'>} message
 * @param {string} queue
 * @returns {CallRecord}
 */
function newRecord({id, task, args, kwargs, enqueuedAt, runAfter}, queue) {
  const times = {enqueued_at: enqueuedAt, run_after: runAfter}
  return {id, task, queue, args, kwargs, status: 'READY', ...times, attempts: 0, workers: [], errors: []}
}

/**
 * Returns null unless a job is a record. Whoever may publish could have written it, which must not keep a
 * task from running.
 * @param {import('../job.js').Job} job
 * @param {string} id
 * @returns {CallRecord | null}
 */
function recordIn(job, id) {
  try {
    const record = {status: 'READY', attempts: 0, workers: [], errors: [], ...parseJson(job.text), id}
    return isRecord(record) ? record : null
  } catch {
    return null
  }
}

/** @param {any} record */
function isRecord(record) {
  const {task, queue, args, kwargs, status, attempts, workers, errors, joined} = record
  const isPair = (/** @type {unknown} */ error) => Array.isArray(error) && error.length === 2
  return (
    STATUSES.includes(status) &&
    (args === null || (Array.isArray(args) && isPlain(kwargs))) &&
    [record.enqueued_at, ...TIMES.map(name => record[name] ?? 0)].every(Number.isFinite) &&
    Number.isInteger(attempts) &&
    Array.isArray(workers) &&
    errors.every(isPair) &&
    [task, queue, ...workers, ...errors.flat()].every(text => typeof text === 'string') &&
    (!joined || isCallId(joined))
  )
}

/**
 * @param {CallRecord} stored
 * @param {CallRecord} asked
 */
function isSameCall(stored, asked) {
  if (stored.task !== asked.task) return false
  if (!stored.args) return true
  const [one, other] = [stored, asked].map(({args, kwargs}) => [args, kwargs])
  // The first comparison is far cheaper, and fails only if a publisher has changed the order of keys.
  return JSON.stringify(one) === JSON.stringify(other) || canonical(one) === canonical(other)
}

/**
 * @param {CallRecord} record
 * @param {number} attempt
 * @param {Date} publishedAt
 * @param {number | undefined} timeLimitMs
 * @returns {CallRecord}
 */
function asRunning(record, attempt, publishedAt, timeLimitMs) {
  const hasCrashed = record.status === 'RUNNING' && record.attempts !== attempt
  // Django counts attempts by the workers, so each earlier attempt needs one, and a postponed one loses its own.
  const known = record.workers.slice(0, Math.max(record.workers.length - (record.attempts - attempt + 1), 0))
  const unknown = Array(Math.min(Math.max(attempt - 1 - record.attempts, 0), MAX_HISTORY)).fill('unknown')
  const began = now()
  return {
    ...(hasCrashed ? withError(record, NO_OUTCOME) : record),
    status: 'RUNNING',
    attempts: attempt,
    workers: [...known, ...unknown, WORKER].slice(-MAX_HISTORY),
    published_at: (publishedAt.getTime() + 1) / 1000, // A Date has rounded the node's time down.
    started_at: record.started_at ?? began,
    last_attempted_at: began,
    overdue_at: timeLimitMs === undefined ? null : began + timeLimitMs / 1000,
    finished_at: null,
  }
}

/**
 * @param {CallRecord} record
 * @param {unknown} value
 * @returns {CallRecord}
 */
function asSuccessful(record, value) {
  return {...record, status: 'SUCCESSFUL', return_value: value, finished_at: now()}
}

/**
 * @param {CallRecord} record
 * @param {StoredError} [error]
 * @returns {CallRecord}
 */
function asReady(record, error) {
  return {...withError(record, error), status: 'READY', finished_at: null}
}

/**
 * @param {CallRecord} record
 * @param {StoredError} [error]
 * @returns {CallRecord}
 */
function asFailed(record, error) {
  return {...withError(record, error), status: 'FAILED', finished_at: now()}
}

/**
 * @param {CallRecord} record
 * @returns {CallRecord}
 */
function shortened(record) {
  /** @type {StoredError[]} */
  const errors = record.errors.map(([path, trace]) => [path, cut(trace, SHORT_TRACE)])
  return {...record, args: null, kwargs: null, errors}
}

/**
 * @param {string} trace
 * @returns {StoredError}
 */
function errorOf(trace) {
  return ['builtins.Exception', cut(trace, MAX_TRACE)]
}

/**
 * Keeps both ends, because the error comes first in JavaScript's traces, and last in Python's.
 * @param {string} trace
 * @param {number} length
 */
function cut(trace, length) {
  return trace.length > length ? `${trace.slice(0, length / 2)}\n...\n${trace.slice(-length / 2)}` : trace
}

/**
 * @param {CallRecord} record
 * @param {StoredError} [error]
 */
function withError(record, error) {
  return error ? {...record, errors: [...record.errors, error].slice(-MAX_HISTORY)} : record
}

exports.CANCELLED = CANCELLED
exports.VANISHED = VANISHED
exports.asFailed = asFailed
exports.asReady = asReady
exports.asRunning = asRunning
exports.asSuccessful = asSuccessful
exports.errorOf = errorOf
exports.isSameCall = isSameCall
exports.newRecord = newRecord
exports.recordIn = recordIn
exports.shortened = shortened
