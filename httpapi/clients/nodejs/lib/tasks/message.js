// The message that asks for a call of a task. Python, Django and schedules publish the same.
'use strict'

const {hash, randomFillSync} = require('node:crypto')
const {inspect} = require('node:util')
const {Reject} = require('../errors.js')
const {canonical, checkJson, isPlain, parseJson} = require('./json.js')

/** @import {Call} from './call.js' */

/**
 * A message that a worker has received. Times are seconds since 1970.
 * @typedef {object} Message
 * @property {string} task
 * @property {any[]} args
 * @property {Record<string, any>} kwargs
 * @property {string} id It is the job's id if the message has none that can name a result.
 * @property {string | undefined} name A unique queue has one unfinished message with it.
 * @property {boolean} result Whether its publisher expects a result.
 * @property {number} enqueuedAt
 * @property {number | undefined} runAfter
 * @property {Record<string, string>} headers
 */

/** Where a message has the id of its call. */
const ID_FIELD = '/id'

const ID_BYTES = 16

// One request for random bytes serves many ids.
const entropy = Buffer.allocUnsafeSlow(256 * ID_BYTES)
let used = entropy.length

function newId() {
  if (used === entropy.length) {
    randomFillSync(entropy)
    used = 0
  }
  used += ID_BYTES
  return entropy.toString('hex', used - ID_BYTES, used)
}

/**
 * Only ids like those of `enqueue` name a result. Others, such as "cart-17", may be used again.
 * @param {unknown} id
 * @returns {id is string}
 */
function isCallId(id) {
  return typeof id === 'string' && /^[0-9a-f]{32}$/.test(id)
}

/** A call that is being enqueued. Its arguments are encoded at once, so the caller may go on to change them. */
class Outgoing {
  #args

  /**
   * @param {import('./declaration.js').Declaration} declared
   * @param {unknown} given
   * @param {number} delayMs
   * @throws {TypeError} JSON would change the arguments.
   */
  constructor(declared, given, delayMs) {
    if (!Array.isArray(given)) throw new TypeError('each call must be a list of arguments, such as [17]')
    const args = given.slice()
    while (args.length > 0 && args.at(-1) === undefined) args.pop() // They get their defaults all the same.
    checkJson(args)
    this.#args = JSON.stringify(args)
    this.declared = declared
    this.delayMs = delayMs
    this.id = newId()
    this.name = declared.isUnique ? hash('sha256', canonical([declared.name, args, {}])).slice(0, 32) : ''
    this.runAfter = delayMs > 0 ? (Date.now() + delayMs) / 1000 : undefined
    /** @type {Call} */
    this.call = {task: declared.name, queue: declared.queue, id: this.id, args, headers: {}, attempt: 0}
  }

  /** Returns the body, with the headers that the hooks have written. Nodes expect `task` first. */
  encode() {
    let body = `{"task":${this.declared.quotedName},"args":${this.#args},"kwargs":{},"id":"${this.id}"`
    if (this.name) body += `,"name":"${this.name}"`
    if (this.declared.keepsResult) body += ',"result":true'
    if (this.runAfter) body += `,"run_after":${this.runAfter}`
    const {headers} = this.call
    const values = Object.values(headers)
    for (const value of values) {
      if (typeof value !== 'string') throw new TypeError(`a header must be a string, not ${inspect(value)}`)
    }
    return values.length > 0 ? `${body},"headers":${JSON.stringify(headers)}}` : `${body}}`
  }

  /** Returns what a record needs of the message. */
  toMessage() {
    const {id, runAfter, declared} = this
    const args = JSON.parse(this.#args)
    return {id, task: declared.name, args, kwargs: {}, enqueuedAt: Date.now() / 1000, runAfter}
  }
}

/**
 * Returns the call that a job asks for.
 * @param {import('../job.js').Job} job
 * @returns {Message}
 * @throws {Reject}
 */
function messageOf(job) {
  let body
  try {
    body = parseJson(job.text.replace(/^\uFEFF/, ''))
  } catch (error) {
    throw refusal(`${error}`)
  }
  if (typeof body?.task !== 'string') throw refusal('it must be a JSON object with a name in "task"')
  const {task, id, name, at, run_after} = body
  const args = body.args ?? []
  const kwargs = body.kwargs ?? {}
  if (!Array.isArray(args)) throw refusal('"args" must be a list')
  if (!isPlain(kwargs)) throw refusal('"kwargs" must be an object')
  const isTick = (at ?? '') !== '' // All ticks of a schedule's entry have the same id, if any.
  const enqueuedAt = (isTick ? Date.parse(typeof at === 'string' ? at : '') : job.timestamp.getTime()) / 1000
  if (Number.isNaN(enqueuedAt)) throw refusal('"at" must be a time')
  return {
    task,
    args,
    kwargs,
    id: isCallId(id) && !isTick ? id : job.id,
    name: typeof name === 'string' ? name : undefined,
    result: body.result === true,
    enqueuedAt,
    // Another publisher may mean something else by these fields.
    runAfter: typeof run_after === 'number' && run_after > 0 && run_after < 2 ** 32 ? run_after : undefined,
    headers: isPlain(body.headers) ? textsOf(body.headers) : {},
  }
}

/** @param {Record<string, any>} object */
function textsOf(object) {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => typeof value === 'string'))
}

/** @param {string} reason */
function refusal(reason) {
  return new Reject(`this message is no task: ${reason}`)
}

exports.ID_FIELD = ID_FIELD
exports.Outgoing = Outgoing
exports.isCallId = isCallId
exports.messageOf = messageOf
