// The requests about a whole queue or its policy. A node gives the whole truth for the mesh, or an error.
'use strict'

const {inspect} = require('node:util')
const {RequestError} = require('./errors.js')
const {checkString, idText} = require('./values.js')

/** @import {Request, Response} from './request.js' */

// The time that a node may need beyond the client's timeout, because it asks all the others.
const READ_WAIT_MS = 10_000
const CHANGE_WAIT_MS = 30_000

const LARGEST_PAGE = 1000
const MAX_RESTARTS = 3

/**
 * @param {string} topic
 * @param {unknown} id
 * @returns {Request}
 */
function findRequest(topic, id) {
  const query = {topic: checkString('topic', topic), id: idText(id)}
  return {route: 'find', query, resultField: 'job', idempotent: true}
}

/**
 * Makes a cancel or a find go by a field of the body, whatever the topic's policy is.
 * @param {Request} request
 * @param {string} field
 * @returns {Request}
 */
function asSearch(request, field) {
  return {...request, query: {...request.query, field: checkString('field', field)}, waitMs: READ_WAIT_MS}
}

/**
 * Returns the JSON of a response. A node of 1.2 ignores a search's field, and answers by the topic's policy.
 * @param {Request} request
 * @param {Response} response
 */
function checkSearch({route, query}, {document, resent}) {
  if (!query.field || document.field) return document
  const details = {status: 200, unconfirmed: resent || (document.result ?? 'unknown') !== 'unknown'}
  throw new RequestError(`/${route} has ignored the field ${query.field}; upgrade the nodes to 1.3`, details)
}

/**
 * @param {string} topic
 * @param {string | null | undefined} channel
 */
function countsRequest(topic, channel) {
  return readRequest('counts', names(topic, channel), 'waiting')
}

/**
 * @param {string} topic
 * @param {string | null | undefined} channel
 */
function lettersRequest(topic, channel) {
  return readRequest('count-letters', names(topic, channel), 'count')
}

/**
 * Collects the pages that make up one list, and begins again if jobs have moved between two of them.
 * @param {(request: Request) => Promise<Response>} send
 * @param {string} topic
 * @param {string | null | undefined} channel
 * @param {string} state
 * @param {number} limit
 */
async function listJobs(send, topic, channel, state, limit) {
  if (!(Number.isInteger(limit) || limit === Infinity) || limit < 0) {
    throw new RangeError(`limit must be a whole number that is not negative, not ${inspect(limit)}`)
  }
  const query = {...names(topic, channel), state: checkString('state', state)}
  let found = []
  for (let next = '', restarts = 0; next !== undefined && found.length < limit;) {
    const max = `${Math.min(limit - found.length, LARGEST_PAGE)}`
    try {
      const {document} = await send(readRequest('jobs', {...query, max, ...(next && {next})}, 'jobs'))
      found.push(...document.jobs)
      next = document.next || undefined
    } catch (error) {
      const haveMoved = next && error instanceof RequestError && error.code === 'INCOMPLETE'
      if (!haveMoved || ++restarts > MAX_RESTARTS) throw error
      found = []
      next = ''
    }
  }
  return found.slice(0, limit)
}

/**
 * @param {string} verb
 * @param {string} topic
 * @param {string | null | undefined} channel
 * @returns {Request}
 */
function changeRequest(verb, topic, channel) {
  const query = names(topic, channel)
  return {route: `api/v1/queue/${verb}`, query, resultField: 'count', waitMs: CHANGE_WAIT_MS, once: true}
}

/**
 * @param {string} pattern
 * @param {Record<string, unknown>} settings
 * @returns {Request}
 */
function policyRequest(pattern, settings) {
  if (Object.prototype.toString.call(settings) !== '[object Object]') {
    throw new TypeError(`settings must be a plain object, not ${inspect(settings)}`)
  }
  for (const [name, value] of Object.entries(settings)) {
    // JSON would make null of these, which removes the setting.
    if (typeof value === 'number' && !Number.isFinite(value)) {
      throw new RangeError(`the setting ${name} must be finite, not ${value}`)
    }
  }
  return {
    route: 'policy/change',
    query: {pattern: checkString('pattern', pattern)},
    body: JSON.stringify(settings),
    resultField: 'after',
    waitMs: CHANGE_WAIT_MS,
    once: true,
  }
}

/**
 * Returns what the command would have shown before it asked whether to go on.
 * @param {{losses?: {text: string}[], ends?: string[], doubts?: string[]}} report
 */
function policyWarnings({losses = [], ends = [], doubts = []}) {
  return [...losses.map(loss => loss.text), ...ends, ...doubts]
}

/**
 * @param {string} topic
 * @param {string | null | undefined} channel
 * @returns {Record<string, string>}
 */
function names(topic, channel) {
  const query = {topic: checkString('topic', topic)}
  return channel === undefined || channel === null
    ? query
    : {...query, channel: checkString('channel', channel)}
}

/**
 * @param {string} verb
 * @param {Record<string, string>} query
 * @param {string} resultField
 * @returns {Request}
 */
function readRequest(verb, query, resultField) {
  const route = `api/v1/queue/${verb}`
  return {method: 'GET', route, query, resultField, waitMs: READ_WAIT_MS, idempotent: true}
}

exports.asSearch = asSearch
exports.changeRequest = changeRequest
exports.checkSearch = checkSearch
exports.countsRequest = countsRequest
exports.findRequest = findRequest
exports.lettersRequest = lettersRequest
exports.listJobs = listJobs
exports.policyRequest = policyRequest
exports.policyWarnings = policyWarnings
