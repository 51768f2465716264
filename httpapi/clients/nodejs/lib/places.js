'use strict'

const {MAX_BATCH} = require('./answer.js')

/** @import {Delivery} from './delivery.js' */

/**
 * Counts a worker's free places, and decides who may ask for jobs to fill them. A worker has one place for
 * each handler, and asks for no job that would have to wait for one.
 *
 * A job takes a place from its arrival until the mesh has its answer. A finish may ask for jobs to take the
 * places that it frees, and a poll asks for all other free ones.
 */
class Places {
  /** @type {Set<Delivery>} */
  #unanswered = new Set()
  /** How many handlers go on although the worker no longer waits for them. */
  #stuck = 0
  /** Whether jobs wait for their turn to begin. Nobody asks for others meanwhile. */
  #hasLine = false
  /** How many jobs the poll that is under way has asked for. */
  #polled = 0
  /** Whether the last poll got all that it asked for, and no finish has asked beside a poll since. */
  #suspectsBacklog = false
  #stopping = new AbortController()
  /** @type {(() => void)[]} */
  #waiters = []

  /** @param {number} count */
  constructor(count) {
    this.count = count
  }

  /**
   * It is aborted once nobody may ask for jobs any more.
   * @returns {AbortSignal}
   */
  get stopping() {
    return this.#stopping.signal
  }

  get stuck() {
    return this.#stuck
  }

  /** Returns the jobs whose answers the mesh does not have yet. */
  deliveries() {
    return [...this.#unanswered]
  }

  /** Waits for free places, and returns how many jobs to ask for, or 0 once the worker stops. */
  async beginPoll() {
    while (!this.stopping.aborted && (this.#hasLine || this.#free() <= 0)) await this.#nextChange()
    this.#polled = this.stopping.aborted ? 0 : Math.min(this.#free(), MAX_BATCH)
    return this.#polled
  }

  /** @param {Delivery[]} arrived */
  endPoll(arrived) {
    this.#suspectsBacklog = arrived.length === this.#polled
    this.#polled = 0
    this.replace([], arrived)
  }

  /**
   * Returns how many jobs the finish of some others may ask for.
   * @param {number} finished
   */
  forFinish(finished) {
    // While a poll waits, the channel is probably empty, and a finish would wait for nothing. But with a backlog,
    // the places of such a finish would go to the next poll, and the two would take turns for good.
    const seemsEmpty = this.#polled > 0 && !this.#suspectsBacklog
    if (this.#polled > 0) this.#suspectsBacklog = false
    return seemsEmpty || this.#hasLine || this.stopping.aborted ? 0 : finished
  }

  /**
   * @param {Delivery[]} answered
   * @param {Delivery[]} arrived
   */
  replace(answered, arrived) {
    // In the other order, the set would shrink and grow with each finish, which costs a tenth of a job's CPU.
    for (const delivery of arrived) this.#unanswered.add(delivery)
    for (const delivery of answered) this.#unanswered.delete(delivery)
    if (arrived.length < answered.length) this.#wake()
  }

  /** @param {boolean} hasLine */
  setLine(hasLine) {
    this.#hasLine = hasLine
    if (!hasLine && this.#free() > 0) this.#wake()
  }

  /**
   * Takes a job from its handler, which keeps its place. Returns what `Delivery.advance` does.
   * @param {Delivery} delivery
   */
  giveUp(delivery) {
    const state = delivery.advance('giveUp')
    if (state) this.#stuck++
    return state
  }

  /** Frees the place of a stuck handler that has ended. */
  release() {
    this.#stuck--
    this.#wake()
  }

  stop() {
    this.#stopping.abort()
    this.#wake()
  }

  /** Waits until the mesh has the answers of all jobs. */
  async awaitAnswers() {
    while (this.#unanswered.size > 0) await this.#nextChange()
  }

  #free() {
    return this.count - this.#unanswered.size - this.#stuck
  }

  /** @returns {Promise<void>} */
  #nextChange() {
    return new Promise(resolve => this.#waiters.push(resolve))
  }

  #wake() {
    for (const wake of this.#waiters.splice(0)) wake()
  }
}

exports.Places = Places
