'use strict'

const {ReceivedJob} = require('../delivery.js')
const {RequestError} = require('../errors.js')
const {internals} = require('../internals.js')
const {asSearch, checkSearch, countsRequest, findRequest} = require('../queues.js')
const {Batches} = require('./batches.js')
const {ID_FIELD} = require('./message.js')

const UNUSED_ID = 'check'

// A brief try gets this share of the client's timeout.
const BRIEF = 0.4

/**
 * What calls and their results need of a mesh. A capture has the same in memory.
 * @typedef {Omit<RealMesh, 'checkRights' | 'hasChannelInstead'>} Mesh
 */

/** Makes the requests of tasks through a client. With `once`, a request tries each node once, and briefly. */
class RealMesh {
  #client
  #send
  #briefMs
  #batches
  /**
   * The topics that are known to have ids.
   * @type {Set<string>}
   */
  #checked = new Set()

  /** @param {import('../client.js').Client} client */
  constructor(client) {
    const {settings, send} = internals.get(client) ?? {}
    if (!settings || !send) throw new TypeError('the second argument must be a Client of this package')
    this.#client = client
    this.#send = send
    this.#batches = new Batches(client)
    this.#briefMs = BRIEF * settings.timeoutMs
    this.log = settings.log
    /** After this time a publish has been carried out or given up. */
    this.longestPublishMs = settings.retryForMs + settings.timeoutMs
  }

  /**
   * @param {string} topic
   * @param {string} body
   */
  publish(topic, body, delayMs = 0) {
    return this.#client.publish(topic, body, delayMs ? {delayMs} : {})
  }

  /**
   * Publishes to a topic with `replace`, perhaps in one request with others.
   * @param {string} topic
   * @param {string} body
   * @returns {Promise<unknown>}
   */
  store(topic, body) {
    return this.#batches.publish(topic, body)
  }

  /**
   * @param {string} topic
   * @param {string[]} bodies
   * @returns {Promise<unknown>}
   */
  publishMany(topic, bodies) {
    return this.#client.publishMany(topic, bodies)
  }

  /**
   * @param {string} topic
   * @param {string} id
   * @returns {Promise<import('../job.js').Job | null>}
   */
  async find(topic, id, once = false) {
    const {document} = await this.#ask(findRequest(topic, id), once)
    return document.job ? new ReceivedJob(document.job) : null
  }

  /**
   * Removes a message from a topic with ids.
   * @param {string} topic
   * @param {string} id
   * @returns {Promise<unknown>}
   */
  remove(topic, id) {
    return this.#client.cancel(topic, id)
  }

  /**
   * Searches a queue, and reports whether it has a call.
   * @param {string} topic
   * @param {string} id
   */
  async hasCall(topic, id) {
    const request = {...asSearch(findRequest(topic, id), ID_FIELD), retryForMs: 0}
    const response = await this.#send(request).catch(ignoreMissingTopic)
    return Boolean(response && checkSearch(request, response).job)
  }

  /**
   * @param {string} topic
   * @param {string} id
   */
  async cancelCall(topic, id) {
    const cancelling = this.#client.cancel(topic, id, {field: ID_FIELD, interrupt: true})
    return (await cancelling.catch(ignoreMissingTopic)) ?? 'unknown'
  }

  /**
   * Throws unless a topic with a reserved name has ids. On a node of 1.2 a publish to it would succeed, and
   * never be found or left out.
   * @param {string} topic
   */
  async checkIds(topic, once = false) {
    if (this.#checked.has(topic)) return
    await this.find(topic, UNUSED_ID, once)
      .catch(error => {
        if (error.status !== 403) throw error
        return this.remove(topic, UNUSED_ID) // It tells the same, and needs only the right to publish.
      })
      .catch(error => {
        if (error.code !== 'NO_REPLACE') throw error
        throw new RequestError(`${topic} needs nsqmesh 1.3 or later on every node`, error)
      })
    this.#checked.add(topic)
  }

  /**
   * Reports whether the policies give a topic `replace=/id`. A token that may not see them has no use for it.
   * @param {string} topic
   */
  async replacesById(topic, once = false) {
    const query = {topic}
    try {
      const asking = this.#ask(
        {method: 'GET', route: 'policy', query, resultField: 'rules', idempotent: true},
        once,
      )
      /** @type {{policy: {replace?: string}}[]} */
      const rules = (await asking).document.rules ?? []
      return rules.findLast(rule => rule.policy.replace !== undefined)?.policy.replace === ID_FIELD
    } catch (error) {
      if (error instanceof RequestError && error.status === 403) return false
      throw error
    }
  }

  /**
   * Throws unless the token may both read and write a topic with ids.
   * @param {string} topic
   */
  async checkRights(topic) {
    await this.find(topic, UNUSED_ID, true)
    await this.remove(topic, UNUSED_ID)
  }

  /**
   * Reports whether a topic is known to have the channel `other`, and to lack `own`.
   * @param {string} topic
   * @param {string} own
   * @param {string} other
   */
  async hasChannelInstead(topic, own, other) {
    // A topic without channels gives counts for any, so the second look follows only a refusal of the first.
    const look = (/** @type {string} */ channel) =>
      this.#send({...countsRequest(topic, channel), retryForMs: 0}).then(
        () => 'OK',
        error => error.code,
      )
    return (await look(own)) === 'CHANNEL_NOT_FOUND' && (await look(other)) === 'OK'
  }

  /**
   * @param {import('../request.js').Request} request
   * @param {boolean} once
   */
  #ask(request, once) {
    return this.#send(once ? {...request, retryForMs: 0, timeoutMs: this.#briefMs} : request)
  }
}

/** @param {RequestError} error */
function ignoreMissingTopic(error) {
  if (error.code !== 'TOPIC_NOT_FOUND') throw error
  return undefined
}

/**
 * Reports whether an error says that the mesh cannot serve a request for now.
 * @param {unknown} error
 */
function mayPass(error) {
  const {status = 500} = /** @type {RequestError} */ (error)
  return error instanceof RequestError && (status >= 500 || status === 408 || status === 429)
}

/** @param {unknown} error */
function isTooBig(error) {
  return error instanceof RequestError && error.status === 413
}

exports.RealMesh = RealMesh
exports.isTooBig = isTooBig
exports.mayPass = mayPass
