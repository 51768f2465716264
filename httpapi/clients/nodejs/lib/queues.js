// The requests about a whole queue or its policy. A node gives the whole truth for the mesh, or an error.
'use strict'

const {inspect} = require('node:util')
const {checkString} = require('./values.js')

/** @import {Request} from './request.js' */

// The time that a node may need beyond the client's timeout, because it asks all the others.
const READ_WAIT_MS = 10_000
const CHANGE_WAIT_MS = 30_000

const LARGEST_PAGE = 1000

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
 * @param {{state: string, wanted: number, next: string}} page The first page has an empty `next`.
 */
function jobsRequest(topic, channel, {state, wanted, next}) {
  const page = {state: checkString('state', state), max: `${Math.min(wanted, LARGEST_PAGE)}`}
  return readRequest('jobs', {...names(topic, channel), ...page, ...(next && {next})}, 'jobs')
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

module.exports = {changeRequest, countsRequest, jobsRequest, policyRequest, policyWarnings}
