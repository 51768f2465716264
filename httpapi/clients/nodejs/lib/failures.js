// Reads from what a handler has thrown all that its job's outcome and answer depend on.
'use strict'

const {constants} = require('node:os')
const {STOP_SIGNALS} = require('./signals.js')
const {causesOf, describe} = require('./traces.js')
const {milliseconds} = require('./values.js')
const {verdictOf} = require('./verdicts.js')

// A node cuts a delay to its own limit, but cannot read one of several centuries.
const LONGEST_DELAY_MS = 100 * 365 * 86_400_000

/**
 * @typedef {object} Failure
 * @property {unknown} thrown
 * @property {import('./outcome.js').Ending} ending
 * @property {import('./answer.js').Answer} answer What the handler has asked for.
 * @property {string} trace
 * @property {boolean} isDeliberate Whether the handler has chosen the outcome, so that no alarm is due.
 * @property {boolean} suggestsSignal
 */

/**
 * It throws nothing, because a job needs an answer whatever was thrown.
 * @param {unknown} anything
 * @param {string} [note] It follows the trace.
 * @returns {Failure}
 */
function failureOf(anything, note = '') {
  const thrown = unwrapped(anything)
  const verdict = verdictOf(thrown)
  const delayMs = verdict === 'Postpone' || verdict === 'Retry' ? delayOf(thrown) : undefined
  if (verdict === 'Postpone' && delayMs !== undefined) {
    const answer = {route: 'postpone', delayMs}
    return {thrown, ending: 'postpone', answer, trace: verdict, isDeliberate: true, suggestsSignal: false}
  }
  const described = describe(thrown)
  const trace = described.trace + note
  return {
    thrown,
    ending: verdict === 'Reject' ? 'reject' : 'error',
    answer: {route: verdict === 'Reject' ? 'reject' : 'fail', delayMs, error: described.error, trace},
    trace,
    isDeliberate: verdict === 'Retry' || verdict === 'Reject',
    suggestsSignal: suggestsSignal(thrown),
  }
}

/** @param {any} thrown */
function delayOf(thrown) {
  try {
    return Math.min(milliseconds('delayMs', thrown.delayMs), LONGEST_DELAY_MS)
  } catch {
    return undefined // A Retry needs none, and a subclass may set anything.
  }
}

/**
 * Returns the Postpone, Reject or Retry in an AggregateError that holds nothing else, as from Promise.any.
 * @param {any} thrown
 * @returns {unknown}
 */
function unwrapped(thrown) {
  try {
    if (!(thrown instanceof AggregateError)) return thrown
    const [first, ...others] = thrown.errors.map(unwrapped)
    const verdict = verdictOf(first)
    return verdict && others.every(other => verdictOf(other) === verdict) ? first : thrown
  } catch {
    return thrown
  }
}

/**
 * Reports whether a child process of the handler, or the shell around it, may have ended by SIGTERM or SIGINT.
 * @param {unknown} thrown
 */
function suggestsSignal(thrown) {
  /** @param {any} error */
  const isSignalled = ({signal, code, status, killed, cmd, pid}) => {
    const isFromChild = cmd !== undefined || pid !== undefined
    const hasTimedOut = killed || code === 'ETIMEDOUT' // Then the handler has sent the signal itself.
    const exitStatus = isFromChild && (status ?? code)
    return (
      !hasTimedOut &&
      STOP_SIGNALS.some(name => signal === name || exitStatus === 128 + constants.signals[name])
    )
  }
  try {
    return causesOf(thrown).some(cause => isSignalled(Object(cause)))
  } catch {
    return false
  }
}

exports.LONGEST_DELAY_MS = LONGEST_DELAY_MS
exports.failureOf = failureOf
