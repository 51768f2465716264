// Keeps a try that was given up from undoing a later call, in topics with `replace` or `unique`.
'use strict'

const {randomUUID} = require('node:crypto')

// An outage must not fill the memory of a program that has ever new topics.
const MAX_TOPICS = 10_000

/**
 * Names a call, and counts its tries in doubt. A topic that has seen a number refuses lower ones.
 * Each call is a producer of its own, so that it cannot outdate another that is under way.
 */
class Epoch {
  number = 0
  #producer

  constructor() {
    const uuid = randomUUID() // Node.js makes these in bulk. Both of their ends are wholly random.
    this.#producer = uuid.slice(0, 8) + uuid.slice(-8)
  }

  toString() {
    return `${this.#producer}.${this.number}`
  }
}

/** Passes the epoch of a call that has failed in doubt to the next call for its topic. */
class Epochs {
  /** @type {Map<string, Epoch>} */
  #inDoubt = new Map()

  /** @param {string} topic */
  take(topic) {
    const epoch = this.#inDoubt.get(topic) ?? new Epoch()
    this.#inDoubt.delete(topic)
    return epoch
  }

  /**
   * Keeps the epoch of a call that has failed, if any of its tries may still take effect.
   * @param {string} topic
   * @param {Epoch} epoch
   */
  passOn(topic, epoch) {
    if (epoch.number === 0) return
    this.#inDoubt.set(topic, epoch)
    if (this.#inDoubt.size > MAX_TOPICS) {
      const [oldest] = this.#inDoubt.keys()
      this.#inDoubt.delete(oldest)
    }
  }
}

exports.Epoch = Epoch
exports.Epochs = Epochs
