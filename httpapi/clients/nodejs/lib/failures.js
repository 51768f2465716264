'use strict'

const {constants} = require('node:os')
const {GIVE_BACK, answerTo} = require('./answer.js')
const {STOP_SIGNALS, stopSignalWithin} = require('./signals.js')
const {causesOf, describe, isDeliberate} = require('./traces.js')
const {verdictOf} = require('./verdicts.js')

/** @import {Delivery, State} from './delivery.js' */

// A signal to the whole group can end a child first. This process has had its own by then.
const NOTICE_MS = 1000

/**
 * Answers the failed jobs of one worker, and logs them. A job keeps its attempt if the signal of a stop has
 * made it fail. A stop alone is no such excuse, or a program that stops after each failure would never give
 * up a bad job.
 */
class Failures {
  #label
  #inFlight
  #log

  /**
   * @param {string} label
   * @param {import('./in-flight.js').InFlight} inFlight
   * @param {import('./log.js').Log} log
   */
  constructor(label, inFlight, log) {
    this.#label = label
    this.#inFlight = inFlight
    this.#log = log
  }

  /**
   * Answers a job whose handler has thrown in a state. It never rejects.
   * @param {Delivery} delivery
   * @param {State} state
   * @param {unknown} thrown
   */
  async answer(delivery, state, thrown) {
    const subject = `job ${delivery.id} of ${this.#label}`
    // Handlers throw anything to obey the time limit, even Postpone.
    const cause = state === 'overdue' ? delivery.limitError : unwrapped(thrown)
    const answer = answerTo(cause)
    if (answer.route === 'postpone') {
      this.#inFlight.answer(delivery, answer)
    } else if (state === 'interrupted' || (suggestsSignal(cause) && (await stopSignalWithin(NOTICE_MS)))) {
      this.#inFlight.answer(delivery, GIVE_BACK)
      this.#log.warn(`${subject} was interrupted, and goes back: ${answer.trace}`)
    } else {
      // The frames of what the handler threw may show where it was waiting.
      if (state === 'overdue' && thrown !== cause)
        answer.trace += `\nIts handler then threw ${describe(thrown).trace}`
      this.#inFlight.answer(delivery, answer)
      const level = isDeliberate(cause) ? 'warn' : 'error'
      this.#log[level](`${subject} failed in attempt ${delivery.attempts}: ${answer.trace}`)
    }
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

module.exports = {Failures}
