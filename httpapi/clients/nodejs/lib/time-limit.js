'use strict'

const {setDeadline} = require('./timers.js')

/** @import {Delivery} from './delivery.js' */

// An overdue handler may still run for this long.
const GRACE_MS = 5000

// The limit of a worker that names none, unless the nodes' --max-msg-timeout is longer.
const DEFAULT_LIMIT_MS = 3_600_000

// A longer timer would fire at once.
const LONGEST_LIMIT_MS = 2 ** 31 - 1

/**
 * Interrupts the jobs that outlast a worker's `timeLimitMs`, and gives up on handlers that ignore that.
 * It goes on during a stop, or frequent deploys would keep a job that hangs alive forever.
 */
class TimeLimit {
  #limitMs
  #isDefault
  /**
   * The jobs that have begun before the default was known.
   * @type {Set<Delivery>}
   */
  #unlimited = new Set()
  #places
  #endings
  #onStuck

  /**
   * @param {number} limitMs 0 stands for the default.
   * @param {import('./places.js').Places} places
   * @param {import('./endings.js').Endings} endings
   * @param {() => void} onStuck Is called after a handler has become stuck.
   */
  constructor(limitMs, places, endings, onStuck) {
    this.#limitMs = limitMs
    this.#isDefault = limitMs === 0
    this.#places = places
    this.#endings = endings
    this.#onStuck = onStuck
  }

  get isSet() {
    return this.#limitMs > 0
  }

  /**
   * Fits the default to a node's --max-msg-timeout. Nodes of 1.2 do not tell that, and take a job back after
   * it. With them the default is no limit, since an hour could fail each attempt of a job that they allow.
   * @param {number} ms
   */
  noteMaxTimeout(ms) {
    if (!this.#isDefault) return
    this.#limitMs = Math.min(Math.max(this.#limitMs, DEFAULT_LIMIT_MS, ms), LONGEST_LIMIT_MS)
    for (const delivery of this.#unlimited) if (this.#unlimited.delete(delivery)) this.watch(delivery)
  }

  /**
   * Starts the clock of a job whose handler begins.
   * @param {Delivery} delivery
   */
  watch(delivery) {
    const limitMs = delivery.attempt?.timeLimitMs ?? this.#limitMs
    if (limitMs) delivery.timer = setDeadline(() => this.#interrupt(delivery, limitMs), limitMs).unref()
    else this.#unlimited.add(delivery)
  }

  /**
   * Stops the clock of a job whose handler has ended.
   * @param {Delivery} delivery
   */
  unwatch(delivery) {
    if (delivery.timer) clearTimeout(delivery.timer)
    else this.#unlimited.delete(delivery)
  }

  /**
   * @param {Delivery} delivery
   * @param {number} limitMs
   */
  #interrupt(delivery, limitMs) {
    if (!delivery.advance('limit')) return
    const error = new Error(`the job ran longer than its time limit of ${limitMs} ms`)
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
    this.#endings.leave(delivery, state) // First, since a task records no failure of a lost job.
    delivery.lose()
    this.#onStuck()
  }
}

exports.TimeLimit = TimeLimit
