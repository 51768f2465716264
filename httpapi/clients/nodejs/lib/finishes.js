'use strict'

const {setImmediate: nextTurn, setTimeout: sleep} = require('node:timers/promises')
const {MAX_BATCH, NEXT_WAIT_MS} = require('./answer.js')

/** @import {Delivery} from './delivery.js' */

// A finish that waits for jobs may hold others up for this many times the median of the latest finishes,
// and at least for this long. If each went at once, each would leave its place to a poll.
const PATIENCE = 3
const LEAST_PATIENCE_MS = 2
const TIMES_KEPT = 15

/**
 * Sends a worker's finishes, which also ask for the next jobs. One request is under way at a time, and the
 * finishes that gather meanwhile share the next.
 *
 * That request may be waiting for a job that only a finish behind it can free, as the next of a key. So once
 * it takes unusually long, those overtake it on a second connection, and ask for no jobs.
 */
class Finishes {
  /** @type {Delivery[]} */
  #line = []
  #timesMs = [NEXT_WAIT_MS]
  /** @type {number | undefined} */
  #askingSince
  #isSending = false
  #isOvertaking = false
  #places
  #send
  #startHandlers

  /**
   * @param {import('./places.js').Places} places
   * @param {(batch: Delivery[], wanted: number) => Promise<Delivery[]>} send Finishes some jobs, asks for a
   *   number of others, and returns those that have come.
   * @param {(deliveries: Delivery[]) => void} startHandlers
   */
  constructor(places, send, startHandlers) {
    this.#places = places
    this.#send = send
    this.#startHandlers = startHandlers
  }

  /** @param {Delivery} delivery */
  put(delivery) {
    this.#line.push(delivery)
    if (this.#askingSince !== undefined && !this.#isOvertaking) void this.#overtake()
    if (this.#isSending) return
    this.#isSending = true
    setImmediate(() => this.#keepSending())
  }

  async #keepSending() {
    const sendNext = () => this.#line.length > 0 && this.#finishAndAsk()
    for (let sending = sendNext(); sending;) {
      const arrived = await sending
      // No finish waits for a handler, which may block. A crash would repeat its job.
      sending = sendNext()
      if (arrived.length > 0) this.#startHandlers(arrived)
    }
    this.#isSending = false
  }

  async #finishAndAsk() {
    const batch = this.#line.splice(0, MAX_BATCH)
    const wanted = this.#places.forFinish(batch.length)
    if (wanted > 0) this.#askingSince = performance.now()
    const arrived = await this.#finish(batch, wanted)
    this.#askingSince = undefined
    return arrived
  }

  async #overtake() {
    this.#isOvertaking = true
    for (;;) {
      await nextTurn() // The response may lie unread.
      if (this.#askingSince === undefined || this.#line.length === 0) break
      const leftMs = this.#askingSince + this.#patienceMs() - performance.now()
      if (leftMs > 0) await sleep(Math.min(leftMs, NEXT_WAIT_MS), undefined, {ref: false})
      else await this.#finish(this.#line.splice(0, MAX_BATCH), 0)
    }
    this.#isOvertaking = false
  }

  /**
   * @param {Delivery[]} batch
   * @param {number} wanted
   */
  async #finish(batch, wanted) {
    const began = performance.now()
    const arrived = await this.#send(batch, wanted)
    if (this.#timesMs.push(performance.now() - began) > TIMES_KEPT) this.#timesMs.shift()
    return arrived
  }

  #patienceMs() {
    const times = this.#timesMs.toSorted((a, b) => a - b)
    return Math.max(PATIENCE * times[Math.floor((times.length - 1) / 2)], LEAST_PATIENCE_MS)
  }
}

exports.Finishes = Finishes
