// JSON by which a value arrives as it left, or is refused. Otherwise the types of tasks would lie.
'use strict'

const {inspect} = require('node:util')

// Python's parser gives up at about a thousand levels. This also ends the walk through a cycle.
const MAX_DEPTH = 200

const LONG_NUMBER = /[[:,\s-]\d{16}/

// TypeScript does not know the methods for raw JSON yet.
const {isRawJSON, rawJSON} = /** @type {any} */ (JSON)

/**
 * Reports whether a value is an object of no class. Test runners such as Jest have several Object.prototype.
 * @param {unknown} value
 * @returns {value is Record<string, any>}
 */
function isPlain(value) {
  if (typeof value !== 'object' || value === null) return false
  const prototype = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null || prototype.constructor?.name === 'Object'
}

/**
 * Throws TypeError unless JSON brings a value back as it is. Properties may be undefined, and are then missing.
 * @param {unknown} value
 */
function checkJson(value, depth = 0) {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null || Number.isFinite(value))
    return
  if (depth === MAX_DEPTH) throw new TypeError('the value contains itself, or is nested too deeply for JSON')
  if (Array.isArray(value)) {
    for (const item of value) checkJson(item, depth + 1)
  } else if (isPlain(value)) {
    for (const key in value) {
      if (!Object.hasOwn(value, key)) throw changeOf(value)
      if (value[key] !== undefined) checkJson(value[key], depth + 1)
    }
  } else {
    throw changeOf(value)
  }
}

/** @param {unknown} value */
function changeOf(value) {
  const advice = 'use text, finite numbers, booleans, null, arrays and plain objects'
  return new TypeError(`JSON would change ${inspect(value, {depth: -1}).split('\n')[0]}; ${advice}`)
}

/**
 * Is like JSON.parse, but keeps the digits of whole numbers that it would round, such as Python's ids of 64 bits.
 * JSON.stringify writes those again, and `roundedIn` finds them.
 * @param {string} text
 * @returns {any}
 */
function parseJson(text) {
  return LONG_NUMBER.test(text) ? JSON.parse(text, keepDigits) : JSON.parse(text)
}

/**
 * @param {string} _key
 * @param {unknown} value
 * @param {{source?: string}} [context]
 */
function keepDigits(_key, value, {source = ''} = {}) {
  if (typeof value !== 'number' || `${value}` === source || !/^-?\d+$/.test(source)) return value
  return Number.isFinite(value) && BigInt(value) === BigInt(source) ? value : rawJSON(source)
}

/**
 * Returns the digits of a number that `parseJson` has kept, if there is one.
 * @param {any} value
 * @returns {string | undefined}
 */
function roundedIn(value) {
  if (typeof value !== 'object' || value === null) return undefined
  if (isRawJSON(value)) return value.rawJSON
  for (const item of Array.isArray(value) ? value : Object.values(value)) {
    const digits = roundedIn(item)
    if (digits) return digits
  }
  return undefined
}

/**
 * Returns a text that equal values share, whatever the order of their keys. The package for Python makes the same.
 * @param {any} value
 * @returns {string}
 */
function canonical(value) {
  if (Number.isInteger(value)) return `${BigInt(value)}`
  if (typeof value === 'number') {
    const bytes = Buffer.alloc(8) // The two languages print fractions differently.
    bytes.writeDoubleBE(value)
    return `~${bytes.toString('hex')}`
  }
  if (Array.isArray(value)) return `[${value.map(canonical).join(',')}]`
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  const keys = Object.keys(value).filter(key => value[key] !== undefined)
  return `{${keys.sort().map(key => `${JSON.stringify(key)}:${canonical(value[key])}`)}}`
}

exports.canonical = canonical
exports.checkJson = checkJson
exports.isPlain = isPlain
exports.parseJson = parseJson
exports.roundedIn = roundedIn
