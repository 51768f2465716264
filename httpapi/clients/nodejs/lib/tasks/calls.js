'use strict'

const {setTimeout: sleep} = require('node:timers/promises')
const {RequestError} = require('../errors.js')
const {isCallId, messageOf} = require('./message.js')
const {newRecord} = require('./record.js')
const {Results} = require('./results.js')
const {running} = require('./running.js')

/** @import {Outgoing} from './message.js' */

// A call whose outcome is stored keeps its name until its worker's answer arrives. The next waits for so long.
const NAME_WAIT_MS = 5000
const NAME_PAUSE_MS = 50

/** Publishes and cancels calls, in a real mesh or in that of a capture. */
class Calls {
  #mesh

  /**
   * @param {import('./mesh.js').Mesh} mesh
   * @param {import('./topics.js').Topics} topics
   * @param {boolean} isForDjango
   */
  constructor(mesh, topics, isForDjango) {
    this.#mesh = mesh
    this.results = new Results(mesh, topics, isForDjango)
  }

  /**
   * Returns the id of the call that will run: this one, or the unfinished one that it has joined.
   * @param {Outgoing} outgoing
   */
  async send(outgoing) {
    const {declared, id, name} = outgoing
    const body = outgoing.encode()
    if (name && running.getStore()?.holds(declared.topic, name)) {
      const advice = 'throw Postpone to run it again'
      throw new RangeError(
        `${declared.name} is running with these arguments, and would join itself; ${advice}`,
      )
    }
    if (name) await this.#mesh.checkIds(declared.topic)
    // After the publish, this could replace what a quick worker has written.
    if (declared.keepsResult) await this.results.write(recordOf(outgoing))
    try {
      if (name) return await this.#publishOrJoin(outgoing, body)
      await this.#mesh.publish(declared.topic, body, outgoing.delayMs)
      return id
    } catch (error) {
      if (isRefusal(error)) await this.#discard([outgoing])
      throw error
    }
  }

  /**
   * Is like `send`, for one or more calls of one task.
   * @param {Outgoing[]} batch
   */
  async sendMany(batch) {
    const {declared} = batch[0]
    if (declared.isUnique) {
      const ids = []
      for (const one of batch) ids.push(await this.send(one)) // A batch's answer does not say which were joined.
      return ids
    }
    const bodies = batch.map(one => one.encode())
    if (declared.keepsResult) await this.results.writeMany(batch.map(recordOf))
    try {
      await this.#mesh.publishMany(declared.topic, bodies)
    } catch (error) {
      if (isRefusal(error)) await this.#discard(batch)
      throw error
    }
    return batch.map(one => one.id)
  }

  /**
   * @param {import('./declaration.js').Declaration} declared
   * @param {string} id
   */
  async cancel(declared, id) {
    if (!isCallId(id)) return 'unknown'
    const record = declared.keepsResult ? await this.results.read(id) : undefined
    if (record && record.task !== declared.name) return 'unknown'
    // The task may have had another queue when the call was enqueued.
    for (const topic of new Set([record ? this.results.topicOf(record) : declared.topic, declared.topic])) {
      const outcome = await this.#mesh.cancelCall(topic, record?.id ?? id)
      if (outcome === 'cancelled' && record) await this.results.noteCancel(record.id) // Otherwise its worker does.
      if (outcome !== 'unknown') return outcome
    }
    return 'unknown'
  }

  /**
   * @param {Outgoing} outgoing
   * @param {string} body
   */
  async #publishOrJoin(outgoing, body) {
    const {declared, id, name, delayMs} = outgoing
    let unconfirmed = false
    /** @type {number | undefined} */
    let deadline
    for (;;) {
      const {duplicates, resent} = await this.#mesh.publish(declared.topic, body, delayMs)
      if (duplicates === 0) return id
      unconfirmed ||= resent
      const holder = await this.#mesh.find(declared.topic, name)
      const otherId = holder && messageOf(holder).id
      if (otherId === id) return id // An earlier try has stored it.
      if (otherId && !(declared.keepsResult && (await this.#hasEnded(otherId, holder.timestamp)))) {
        if (!unconfirmed) await this.#discard([outgoing])
        return otherId
      }
      deadline ??= performance.now() + NAME_WAIT_MS
      if (performance.now() > deadline) {
        const reason = 'the last one with these arguments has ended, but its worker has not answered yet'
        throw new RequestError(`${declared.topic} cannot take the call, because ${reason}`, {unconfirmed})
      }
      if (holder) await sleep(NAME_PAUSE_MS)
    }
  }

  /**
   * Reports whether the outcome of a queued message is stored, so that joining it would return an old result.
   * @param {string} id
   * @param {Date} publishedAt
   */
  async #hasEnded(id, publishedAt) {
    const record = await this.results.read(id)
    if (!record?.finished_at) return false
    const isSentBack = 1000 * (record.published_at ?? Infinity) < publishedAt.getTime()
    return record.status === 'SUCCESSFUL' || !isSentBack
  }

  /** @param {Outgoing[]} batch */
  async #discard(batch) {
    if (batch[0].declared.keepsResult) await Promise.all(batch.map(one => this.results.discard(one.id)))
  }
}

/** @param {Outgoing} outgoing */
function recordOf(outgoing) {
  return newRecord(outgoing.toMessage(), outgoing.declared.queue)
}

/**
 * Reports whether the mesh has certainly not stored a publish, and would take other requests.
 * @param {unknown} error
 */
function isRefusal(error) {
  return error instanceof RequestError && !error.unconfirmed && (error.status ?? 500) < 500
}

exports.Calls = Calls
