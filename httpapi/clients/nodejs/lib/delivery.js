'use strict'

const {Job} = require('./job.js')

/**
 * A message in the response to a poll.
 * @typedef {object} Message
 * @property {string} id
 * @property {string} receipt
 * @property {number} attempts
 * @property {string} timestamp
 * @property {string} [body]
 * @property {string} [body_base64]
 */

/** A job with its receipt. The times are those of performance.now. */
class Delivery {
  isAnswered = false
  isLost = false
  /** @type {AbortController | undefined} */
  #interruption

  /**
   * @param {Message} message
   * @param {number} now
   */
  constructor(message, now) {
    this.job = new ReceivedJob(message, this)
    this.receipt = message.receipt
    this.receivedAt = now
    this.touchedAt = now
  }

  /** Each job has its own, so that forgotten listeners go with it. It is costly, and so made on demand. */
  get interruption() {
    this.#interruption ??= new AbortController()
    return this.#interruption
  }
}

class ReceivedJob extends Job {
  #delivery

  /**
   * @param {Message} message
   * @param {Delivery} delivery
   */
  constructor(message, delivery) {
    super(message.body ?? Buffer.from(message.body_base64 ?? '', 'base64'), message.attempts)
    this.id = message.id
    this.timestamp = new Date(message.timestamp)
    this.#delivery = delivery
  }

  /** @returns {AbortSignal} */
  get signal() {
    return this.#delivery.interruption.signal
  }
}

module.exports = {Delivery}
