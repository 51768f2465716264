'use strict'

/** Runs a limited number of tasks at a time, and the others in the order of their arrival. */
class Limiter {
  #free
  // The waiting tasks are in two stacks, because `shift` is slow on a long array.
  /** @type {(() => void)[]} */
  #arrived = []
  /** @type {(() => void)[]} */
  #next = []

  /** @param {number} limit */
  constructor(limit) {
    this.#free = limit
  }

  /**
   * @template T
   * @param {() => Promise<T>} task
   */
  async run(task) {
    if (this.#free > 0) this.#free--
    else await new Promise(resolve => this.#arrived.push(() => resolve(undefined)))
    try {
      return await task()
    } finally {
      if (this.#next.length === 0) this.#next = this.#arrived.splice(0).reverse()
      const resume = this.#next.pop()
      if (resume) resume()
      else this.#free++
    }
  }
}

exports.Limiter = Limiter
