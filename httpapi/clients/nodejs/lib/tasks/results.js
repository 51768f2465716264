'use strict'

const {isDeepStrictEqual} = require('node:util')
const {isTooBig, mayPass} = require('./mesh.js')
const {Overdue} = require('./overdue.js')
const {CANCELLED, VANISHED, asFailed, recordIn, shortened} = require('./record.js')

/** @import {CallRecord} from './record.js' */

// A success has an id of its own, so that no late write of another attempt can undo it.
const SUCCESS = '.ok'

// Django's policy is read this often, so that all processes agree on the topic soon after an admin has set it.
const CHOICE_MS = 10_000

/**
 * Keeps records in a topic with `replace` and no channel, where each write replaces the one before. With
 * `once`, a request tries each node once, and briefly. Reads and writes throw RequestError.
 */
class Results {
  #mesh
  #topics
  #isForDjango
  #overdue
  /** Whether the results are in the topic that a Django project has given a policy. */
  #usesPolicy = false
  #chosenAt = -Infinity

  /**
   * @param {import('./mesh.js').Mesh} mesh
   * @param {import('./topics.js').Topics} topics
   * @param {boolean} isForDjango
   */
  constructor(mesh, topics, isForDjango) {
    this.#mesh = mesh
    this.#topics = topics
    this.#isForDjango = isForDjango
    this.#overdue = new Overdue(mesh)
  }

  /** Returns the topic, once it is known to have ids. */
  async topic(once = false) {
    if (this.#isForDjango && performance.now() > this.#chosenAt + CHOICE_MS) await this.#choose(once)
    if (this.#usesPolicy) return this.#topics.resultsOfDjango
    await this.#mesh.checkIds(this.#topics.results, once)
    return this.#topics.results
  }

  /** @param {CallRecord} record */
  async write(record) {
    if (record.status !== 'SUCCESSFUL') return this.#publish(record)
    await this.#publish({...record, id: record.id + SUCCESS}).catch(error => {
      // A full topic refuses new ids, but lets the success replace the record of its start.
      if (error.status !== 429) throw error
      return this.#publish(record)
    })
  }

  /**
   * Writes the first records of some calls in one request.
   * @param {CallRecord[]} records
   */
  async writeMany(records) {
    const topic = await this.topic()
    /** @param {CallRecord[]} all */
    const publish = all =>
      this.#mesh.publishMany(
        topic,
        all.map(record => JSON.stringify(record)),
      )
    await publish(records).catch(error => {
      if (!isTooBig(error)) throw error
      return publish(records.map(shortened))
    })
  }

  /**
   * Removes the record of a call that was never published. If that fails, it expires.
   * @param {string} id
   */
  async discard(id) {
    await this.#mesh.remove(await this.topic(), id).catch(() => {})
  }

  /**
   * Ends the result of a call that will never run. The cancel holds even if this fails.
   * @param {string} id
   */
  async noteCancel(id) {
    try {
      const record = await this.read(id)
      if (record && record.status !== 'SUCCESSFUL') await this.write(asFailed(record, CANCELLED))
    } catch (error) {
      this.#mesh.log.error(`the cancel of the call ${id} is not stored: ${error}`)
    }
  }

  /**
   * Returns what was last written, or a success if there ever was one. A joined call gives the other's record.
   * @param {string} id
   */
  async read(id) {
    return (await this.#readWithTime(id))?.record
  }

  /**
   * Is like `read`, for a worker. It asks each node once, and spares a request before a first attempt.
   * @param {string} id
   */
  async readForAttempt(id) {
    const record = (await this.#find(id, '', true))?.record
    if (record?.status === 'READY' && record.attempts === 0) return record
    return (await this.#find(id, SUCCESS, true))?.record ?? record
  }

  /**
   * Is like `read`, but knows that a call has failed although no worker could write that.
   * @param {string} id
   */
  async readOutcome(id) {
    const {record, writtenAt = 0} = (await this.#readWithTime(id)) ?? {}
    if (!record || record.finished_at) return record
    if (!(await this.#overdue.hasVanished(this.topicOf(record), record, writtenAt))) return record
    const latest = await this.read(record.id) // A worker may have written its outcome just before its job went.
    return isDeepStrictEqual(latest, record) ? asFailed(record, VANISHED) : latest
  }

  /**
   * Returns the topic of a record's queue.
   * @param {CallRecord} record
   */
  topicOf(record) {
    return this.#topics.ofQueue(record.queue)
  }

  /** @param {boolean} once */
  async #choose(once) {
    const isFirst = this.#chosenAt === -Infinity
    if (!isFirst) this.#chosenAt = performance.now() // Other calls need not ask meanwhile.
    try {
      this.#usesPolicy = await this.#mesh.replacesById(this.#topics.resultsOfDjango, once || !isFirst)
      this.#chosenAt = performance.now()
    } catch (error) {
      if (isFirst) throw error
    }
  }

  /** @param {string} id */
  async #readWithTime(id) {
    /** @param {string} one */
    const read = async one => (await this.#find(one, SUCCESS)) ?? this.#find(one)
    const found = await read(id)
    return found?.record.joined ? read(found.record.joined) : found
  }

  /** @param {string} id */
  async #find(id, suffix = '', once = false) {
    let topic = await this.topic(once)
    let job = await this.#mesh.find(topic, id + suffix, once)
    if (!job && topic !== this.#topics.results) {
      topic = this.#topics.results // It has the records from before the policy.
      job = await this.#mesh.find(topic, id + suffix, once).catch(error => {
        if (mayPass(error)) throw error
        return null
      })
    }
    if (!job) return undefined
    const record = recordIn(job, id)
    if (record) return {record, writtenAt: job.timestamp.getTime() / 1000}
    this.#mesh.log.warn(`the message with the id ${id + suffix} in ${topic} is no task's result`)
    return undefined
  }

  /** @param {CallRecord} record */
  async #publish(record) {
    const topic = await this.topic()
    try {
      await this.#mesh.store(topic, JSON.stringify(record))
    } catch (error) {
      if (!isTooBig(error)) throw error
      await this.#mesh.store(topic, JSON.stringify(shortened(record)))
    }
  }
}

exports.Results = Results
