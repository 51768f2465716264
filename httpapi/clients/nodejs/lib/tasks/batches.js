'use strict'

const {setImmediate: nextTurn} = require('node:timers/promises')
const {endsWithin} = require('../timers.js')

// A batch is full at this many characters, which is far below the size that a node takes.
const FULL_LENGTH = 256 * 1024

// A batch waits for the request ahead of it for at most this long, as that may hang.
const PATIENCE_MS = 50

/** @typedef {{body: string, resolve: (outcome: Promise<unknown>) => void}} Write */

/**
 * Joins the records that gather during one request, or in one turn of the event loop, into the next request.
 * That spares a busy worker most of its requests. No write is refused because of another.
 */
class Batches {
  #client
  /**
   * By topic, the batch that still takes writes.
   * @type {Map<string, {writes: Write[], length: number}>}
   */
  #open = new Map()
  /** @type {Promise<unknown> | undefined} */
  #underWay

  /** @param {import('../client.js').Client} client */
  constructor(client) {
    this.#client = client
  }

  /**
   * The topic must have `replace`, since a refused batch may be partly stored, and is then written again.
   * @param {string} topic
   * @param {string} body
   * @returns {Promise<unknown>}
   */
  publish(topic, body) {
    const batch = this.#open.get(topic) ?? this.#begin(topic)
    batch.length += body.length
    if (batch.length >= FULL_LENGTH) this.#open.delete(topic)
    return new Promise(resolve => batch.writes.push({body, resolve}))
  }

  /** @param {string} topic */
  #begin(topic) {
    /** @type {{writes: Write[], length: number}} */
    const batch = {writes: [], length: 0}
    this.#open.set(topic, batch)
    void this.#sendInTurn(topic, batch)
    return batch
  }

  /**
   * @param {string} topic
   * @param {{writes: Write[]}} batch
   */
  async #sendInTurn(topic, batch) {
    if (this.#underWay) await endsWithin(this.#underWay, PATIENCE_MS)
    await nextTurn()
    if (this.#open.get(topic) === batch) this.#open.delete(topic)
    const ended = this.#send(topic, batch.writes).catch(() => {}) // Its writers get the error.
    this.#underWay = ended
    await ended
    if (this.#underWay === ended) this.#underWay = undefined
  }

  /**
   * @param {string} topic
   * @param {Write[]} writes
   */
  #send(topic, writes) {
    const bodies = writes.map(write => write.body)
    const isAlone = writes.length === 1
    const sending = isAlone ? this.#client.publish(topic, bodies[0]) : this.#client.publishMany(topic, bodies)
    for (const {body, resolve} of writes) {
      resolve(
        sending.catch(error => {
          // One record may be too big, or have a new id in a full topic.
          if (isAlone || (error.status !== 413 && error.status !== 429)) throw error
          return this.#client.publish(topic, body)
        }),
      )
    }
    return sending
  }
}

exports.Batches = Batches
