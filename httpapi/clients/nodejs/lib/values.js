// Checks and converts the values that callers pass.
'use strict'

const {inspect, types} = require('node:util')

// A timer with a longer delay would fire at once.
const LONGEST_TIMER_MS = 2 ** 31 - 1

/**
 * Returns a duration in whole milliseconds, rounded up so that no job is due early.
 * @param {string} name
 * @param {unknown} value
 */
function milliseconds(name, value, least = 0) {
  if (typeof value !== 'number') {
    throw new TypeError(`${name} must be a number of milliseconds, not ${inspect(value)}`)
  }
  if (!Number.isFinite(value) || value < least) {
    throw new RangeError(`${name} must be finite and at least ${least} ms, not ${value}`)
  }
  return Math.ceil(value)
}

/**
 * Is like `milliseconds`, for a duration that a timer measures.
 * @param {string} name
 * @param {unknown} value
 */
function timerMilliseconds(name, value, least = 0) {
  return Math.min(milliseconds(name, value, least), LONGEST_TIMER_MS)
}

/**
 * Refuses unknown options. Otherwise `delay` instead of `delayMs` would run a job at once.
 * @param {unknown} options
 * @param {string[]} known
 */
function checkOptions(options, known) {
  if (typeof options !== 'object' || options === null) {
    throw new TypeError(`the options must be an object, not of the type ${typeof options}`)
  }
  const unknown = Object.keys(options).find(name => !known.includes(name))
  if (unknown) throw new TypeError(`unknown option ${unknown}; the options are ${known.join(', ')}`)
}

/**
 * Returns a string. A node checks the spelling of names, but would accept "undefined".
 * @param {string} name
 * @param {unknown} value
 */
function checkString(name, value) {
  if (typeof value !== 'string') throw new TypeError(`${name} must be a string, not ${inspect(value)}`)
  return value
}

/**
 * Spells a job's id as `encode` does inside JSON.
 * @param {unknown} id
 */
function idText(id) {
  if (types.isDate(id)) return id.toISOString()
  return typeof id === 'number' || typeof id === 'bigint' ? `${id}` : checkString('id', id)
}

/**
 * Returns bytes as they are, text as UTF-8, and anything else as JSON.
 * @param {unknown} body
 * @returns {Buffer}
 */
function encode(body) {
  const encoded = textOrBytesOf(body)
  return typeof encoded === 'string' ? Buffer.from(encoded) : encoded
}

/**
 * Is like `encode`, but leaves text as it is, which a socket takes without a buffer.
 * @param {unknown} body
 * @returns {string | Buffer}
 */
function textOrBytesOf(body) {
  if (typeof body === 'string') return body
  if (ArrayBuffer.isView(body)) return Buffer.from(body.buffer, body.byteOffset, body.byteLength)
  if (types.isAnyArrayBuffer(body)) return Buffer.from(body)
  const becomesEmpty = types.isPromise(body) || types.isMap(body) || types.isSet(body) || body instanceof Blob
  const json = becomesEmpty && !('toJSON' in body) ? undefined : JSON.stringify(body)
  if (json === undefined) {
    throw new TypeError(`a body must be bytes, text or a JSON value, not ${inspect(body, {depth: -1})}`)
  }
  return json
}

/**
 * Returns the binary format of /mpub: a count, and then each body after its size.
 * @param {Buffer[]} bodies
 */
function encodeBatch(bodies) {
  const batch = Buffer.allocUnsafe(bodies.reduce((size, body) => size + 4 + body.length, 4))
  let offset = batch.writeUInt32BE(bodies.length)
  for (const body of bodies) {
    offset = batch.writeUInt32BE(body.length, offset)
    offset += body.copy(batch, offset)
  }
  return batch
}

exports.checkOptions = checkOptions
exports.checkString = checkString
exports.encode = encode
exports.encodeBatch = encodeBatch
exports.idText = idText
exports.milliseconds = milliseconds
exports.textOrBytesOf = textOrBytesOf
exports.timerMilliseconds = timerMilliseconds
