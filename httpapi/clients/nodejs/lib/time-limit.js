'use strict'

const {answerTo} = require('./answer.js')
const {setDeadline} = require('./timers.js')

/** @import {Delivery} from './delivery.js' */

// An overdue handler may still run for this long.
const GRACE_MS = 5000

/**
 * Interrupts the jobs that outlast a worker's `timeLimitMs`, and answers for handlers that ignore that.
 * It goes on during a stop, or frequent deploys would keep a job that hangs alive forever.
 */
class TimeLimit {
  /** How many handlers go on although their jobs have failed. Each keeps its place. */
  stuck = 0
  #limitMs
  #label
  #inFlight
  #log
  #onStuck

  /**
   * @param {number} limitMs
   * @param {string} label
   * @param {import('./in-flight.js').InFlight} inFlight
   * @param {import('./log.js').Log} log
   * @param {() => void} onStuck Is called after each rise of `stuck`.
   */
  constructor(limitMs, label, inFlight, log, onStuck) {
    this.#limitMs = limitMs
    this.#label = label
    this.#inFlight = inFlight
    this.#log = log
    this.#onStuck = onStuck
  }

  /**
   * Starts the clock of a job whose handler begins.
   * @param {Delivery} delivery
   */
  watch(delivery) {
    delivery.timer = setDeadline(() => this.#interrupt(delivery), this.#limitMs).unref()
  }

  /**
   * Stops the clock of a job whose handler has ended in a state.
   * @param {Delivery} delivery
   * @param {import('./delivery.js').State | undefined} state
   */
  release(delivery, state) {
    clearTimeout(delivery.timer)
    if (state !== 'stuck') return
    this.stuck--
    this.#inFlight.wake()
    this.#log.warn(`the handler of job ${delivery.id} of ${this.#label} has ended after all`)
  }

  /** @param {Delivery} delivery */
  #interrupt(delivery) {
    if (!delivery.advance('limit')) return
    const error = new Error(`the job ran longer than its time limit of ${this.#limitMs} ms`)
    error.name = 'TimeoutError'
    error.stack = `${error}` // JavaScript cannot tell where a promise waits.
    delivery.limitError = error
    delivery.timer = setDeadline(() => this.#fail(delivery), GRACE_MS).unref()
    delivery.interruption.abort(error)
  }

  /** @param {Delivery} delivery */
  #fail(delivery) {
    delivery.advance('giveUp')
    delivery.lose()
    this.stuck++
    this.#inFlight.answer(delivery, answerTo(delivery.limitError))
    this.#log.error(
      `job ${delivery.id} of ${this.#label} fails, and its handler is stuck: ${delivery.limitError}`,
    )
    this.#onStuck()
  }
}

module.exports = {TimeLimit}
