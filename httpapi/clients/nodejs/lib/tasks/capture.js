'use strict'

const {Delivery} = require('../delivery.js')
const {failureOf} = require('../failures.js')
const {Job} = require('../job.js')
const {Attempt} = require('./attempt.js')
const {messageOf} = require('./message.js')

/** @import {Call} from './call.js' */
/** @import {Mesh} from './mesh.js' */

/**
 * Takes the place of a mesh in a test. All that leads up to a request is the real code.
 * @implements {Mesh}
 */
class Capture {
  /** @type {Call[]} */
  calls = []
  /** No result is ever overdue, because no call can vanish. */
  longestPublishMs = Infinity
  #topics
  /** @type {Map<string, Job>} */
  #records = new Map()
  /**
   * By id, the calls that were not cancelled.
   * @type {Map<string, {topic: string, name: string | undefined, job: Job, hasEnded: boolean}>}
   */
  #messages = new Map()

  /**
   * @param {import('./topics.js').Topics} topics
   * @param {import('../log.js').Log} log
   */
  constructor(topics, log) {
    this.#topics = topics
    this.log = log
  }

  /**
   * Runs one attempt as a worker would, and throws what that does.
   * @param {string} id
   * @param {number} attempts
   * @param {(queue: string) => import('./attempt.js').Runner} runnerOf
   */
  async perform(id, attempts, runnerOf) {
    const message = this.#messages.get(id)
    if (!message) throw new RangeError('the call is not of the present capture, or was cancelled')
    const {job, topic} = message
    const timestamp = job.timestamp.toISOString()
    const delivery = new Delivery({id: job.id, receipt: '', attempts, timestamp, body: job.text}, 0, 0)
    const attempt = new Attempt(runnerOf(this.#topics.queueOf(topic)), delivery)
    try {
      if (attempt.keepsResult) await attempt.begin()
      await attempt.run()
      message.hasEnded = true
    } catch (error) {
      message.hasEnded = (await attempt.settle(failureOf(error).answer)).route === 'reject'
      throw error
    }
  }

  /** @type {Mesh['publish']} */
  async publish(topic, body) {
    const job = new Job(body)
    if (topic === this.#topics.results) {
      this.#records.set(job.json().id, job)
    } else {
      const {task, id, name, args, headers} = messageOf(job)
      if (name && this.#holderOf(topic, name)) return {resent: false, duplicates: 1}
      this.#messages.set(id, {topic, name, job, hasEnded: false})
      this.calls.push({task, queue: this.#topics.queueOf(topic), id, args, headers, attempt: 0})
    }
    return {resent: false, duplicates: 0}
  }

  /** @type {Mesh['store']} */
  store(topic, body) {
    return this.publish(topic, body)
  }

  /** @type {Mesh['publishMany']} */
  publishMany(topic, bodies) {
    return Promise.all(bodies.map(body => this.publish(topic, body)))
  }

  /** @type {Mesh['find']} */
  async find(topic, id) {
    return (topic === this.#topics.results ? this.#records.get(id) : this.#holderOf(topic, id)) ?? null
  }

  /** @type {Mesh['remove']} */
  async remove(_topic, id) {
    return this.#records.delete(id)
  }

  /** @type {Mesh['hasCall']} */
  async hasCall(topic, id) {
    const message = this.#messages.get(id)
    return message?.topic === topic && !message.hasEnded
  }

  /** @type {Mesh['cancelCall']} */
  async cancelCall(topic, id) {
    return (await this.hasCall(topic, id)) && this.#messages.delete(id) ? 'cancelled' : 'unknown'
  }

  async checkIds() {}

  async replacesById() {
    return false
  }

  /**
   * @param {string} topic
   * @param {string} name
   */
  #holderOf(topic, name) {
    return this.#messages.values().find(one => one.name === name && one.topic === topic && !one.hasEnded)?.job
  }
}

exports.Capture = Capture
