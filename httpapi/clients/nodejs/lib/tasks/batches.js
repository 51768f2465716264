'use strict'

// A batch is full at this many characters, which is far below the size that a node takes.
const FULL_LENGTH = 256 * 1024

/** @typedef {{body: string, resolve: (outcome: Promise<unknown>) => void}} Write */

/**
 * Joins the records that are written in one turn of the event loop into one request, which spares a busy worker
 * most of its requests. No write waits for an earlier request, and none is refused because of another.
 */
class Batches {
  #client
  /**
   * By topic, the batch that still takes writes.
   * @type {Map<string, {writes: Write[], length: number}>}
   */
  #open = new Map()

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
    setImmediate(() => {
      if (this.#open.get(topic) === batch) this.#open.delete(topic)
      this.#send(topic, batch.writes)
    })
    return batch
  }

  /**
   * @param {string} topic
   * @param {Write[]} writes
   */
  #send(topic, writes) {
    const bodies = writes.map(write => write.body)
    if (writes.length === 1) return writes[0].resolve(this.#client.publish(topic, bodies[0]))
    const sending = this.#client.publishMany(topic, bodies)
    for (const {body, resolve} of writes) {
      resolve(
        sending.catch(error => {
          // One record may be too big, or have a new id in a full topic.
          if (error.status !== 413 && error.status !== 429) throw error
          return this.#client.publish(topic, body)
        }),
      )
    }
  }
}

exports.Batches = Batches
