'use strict'

const {setDeadline} = require('./timers.js')

/** @import {Delivery} from './delivery.js' */

// An overdue handler may still run for this long.
const GRACE_MS = 5000

/**
 * Interrupts the jobs that outlast a worker's `timeLimitMs`, and gives up on handlers that ignore that.
 * It goes on during a stop, or frequent deploys would keep a job that hangs alive forever.
 */
class TimeLimit {
  #limitMs
  #places
  #endings
  #onStuck

  /**
   * @param {number} limitMs
   * @param {import('./places.js').Places} places
   * @param {import('./endings.js').Endings} endings
   * @param {() => void} onStuck Is called after a handler has become stuck.
   */
  constructor(limitMs, places, endings, onStuck) {
    this.#limitMs = limitMs
    this.#places = places
    this.#endings = endings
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
   * Stops the clock of a job whose handler has ended.
   * @param {Delivery} delivery
   */
  unwatch(delivery) {
    clearTimeout(delivery.timer)
  }

  /** @param {Delivery} delivery */
  #interrupt(delivery) {
    if (!delivery.advance('limit')) return
    const error = new Error(`the job ran longer than its time limit of ${this.#limitMs} ms`)
    error.name = 'TimeoutError'
    error.stack = `${error}` // JavaScript cannot tell where a promise waits.
    delivery.limitError = error
    delivery.timer = setDeadline(() => this.#giveUp(delivery), GRACE_MS).unref()
    delivery.interruption.abort(error)
  }

  /** @param {Delivery} delivery */
  #giveUp(delivery) {
    const state = this.#places.giveUp(delivery)
    if (!state) return
    delivery.lose()
    this.#endings.leave(delivery, state)
    this.#onStuck()
  }
}

exports.TimeLimit = TimeLimit
