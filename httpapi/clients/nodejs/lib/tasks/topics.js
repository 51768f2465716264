// The names of an application's topics. Nodes have built-in rules for those with a reserved ending.
'use strict'

const {inspect} = require('node:util')
const {checkString} = require('../values.js')

const RESULTS = '-nsqmesh-results'
const UNIQUE = '.nsqmesh-unique'
const LONGEST_NAME = 64

class Topics {
  #prefix

  /** @param {string} prefix */
  constructor(prefix) {
    this.#prefix = checkName('prefix', prefix, LONGEST_NAME - RESULTS.length)
    this.results = prefix + RESULTS
    /** A Django project keeps its results here if a policy gives this topic ids. */
    this.resultsOfDjango = `${prefix}-results`
  }

  /** @param {string} queue */
  ofQueue(queue) {
    return `${this.#prefix}.${checkName('queue', queue, LONGEST_NAME - this.#prefix.length - 1)}`
  }

  /** @param {string} topic */
  queueOf(topic) {
    return topic.slice(this.#prefix.length + 1)
  }
}

/** @param {string} topic */
function isUnique(topic) {
  return topic.endsWith(UNIQUE)
}

/**
 * @param {string} what
 * @param {string} name
 * @param {number} longest
 */
function checkName(what, name, longest = LONGEST_NAME) {
  if (/^[\w.-]+$/.test(checkString(what, name)) && name.length <= longest) return name
  const rule = `1 to ${longest} letters, digits, dots, hyphens or underscores`
  throw new RangeError(`${what} must be ${rule}, not ${inspect(name)}`)
}

exports.Topics = Topics
exports.checkName = checkName
exports.isUnique = isUnique
