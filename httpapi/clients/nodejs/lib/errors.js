// The error of a request, and the errors by which a handler says what becomes of its job.
'use strict'

const {checkOptions, milliseconds} = require('./values.js')
const {VERDICT} = require('./verdicts.js')

let hasWarnedOfNumber = false

/** A node has refused a request, or no node has carried it out in time. */
class RequestError extends Error {
  /**
   * @param {string} message
   * @param {{code?: string, status?: number, unconfirmed?: boolean}} [details]
   */
  constructor(message, {code, status, unconfirmed = false} = {}) {
    super(message)
    /** The node's error code, such as "INVALID_TOPIC", if a node gave one. */
    this.code = code
    /** The HTTP status, if there was a response. */
    this.status = status
    /** Whether some try may have taken effect all the same. */
    this.unconfirmed = unconfirmed
  }
}

/** Throw this in a handler to fail the job, and to choose when it runs again. */
class Retry extends Error {
  /**
   * @param {string} [reason]
   * @param {number | {delayMs?: number, cause?: unknown}} [delayMs] The job waits for this or the policy's
   *   retry-delay, whichever is longer.
   * @throws {TypeError | RangeError} The delay is invalid.
   */
  constructor(reason, delayMs) {
    const options = typeof delayMs === 'object' ? delayMs : {delayMs}
    checkOptions(options, ['delayMs', 'cause'])
    super(reason, options)
    if (typeof reason === 'number' && options.delayMs === undefined && !hasWarnedOfNumber) {
      hasWarnedOfNumber = true
      process.emitWarning(`${reason} is Retry's reason; for a delay, write new Retry(reason, delayMs)`)
    }
    this.delayMs = options.delayMs === undefined ? undefined : milliseconds('delayMs', options.delayMs)
  }
}

/**
 * Throw `new Reject(reason)` in a handler to give the job up without a retry. It becomes a dead letter, in
 * nsqmesh_dead unless the policy's dead-letter-topic says otherwise.
 */
class Reject extends Error {}

/** Throw this in a handler to run the job again later, without using up an attempt. */
class Postpone extends Error {
  /**
   * @param {number | {delayMs: number}} delayMs
   * @throws {TypeError | RangeError} The delay is invalid.
   */
  constructor(delayMs) {
    super('the job is postponed')
    this.delayMs = milliseconds('delayMs', typeof delayMs === 'object' ? delayMs.delayMs : delayMs)
  }
}

// A stack takes its heading from the prototype, before any constructor could set a name.
for (const [name, type] of Object.entries({Postpone, Reject, RequestError, Retry})) type.prototype.name = name
for (const [name, type] of Object.entries({Postpone, Reject, Retry})) {
  Object.defineProperty(type.prototype, VERDICT, {value: name})
}

exports.Postpone = Postpone
exports.Reject = Reject
exports.RequestError = RequestError
exports.Retry = Retry
