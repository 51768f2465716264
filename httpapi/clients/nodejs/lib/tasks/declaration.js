'use strict'

const {inspect, types} = require('node:util')
const {LONGEST_DELAY_MS} = require('../failures.js')
const {checkOptions, checkString, milliseconds, timerMilliseconds} = require('../values.js')
const {isUnique} = require('./topics.js')

/** @import {Answer} from '../answer.js' */

const OPTIONS = ['queue', 'maxAttempts', 'retryDelayMs', 'maxRetryDelayMs', 'timeLimitMs', 'result']

// Delays vary by this share, so that calls which have failed together do not all return together.
const JITTER = 0.2

/** A task's function and its checked options. */
class Declaration {
  #maxAttempts
  #retryDelayMs
  #maxRetryDelayMs

  /**
   * @param {import('./topics.js').Topics} topics
   * @param {string} name
   * @param {(...args: any) => unknown} run
   * @param {import('./tasks.js').TaskOptions} options
   */
  constructor(topics, name, run, options) {
    if (!checkString('name', name)) throw new RangeError("a task's name must not be empty")
    if (typeof run !== 'function') throw new TypeError(`a task must be a function, not ${inspect(run)}`)
    if (types.isGeneratorFunction(run)) {
      throw new TypeError('a task must not be a generator, because calling it would not run its code')
    }
    checkOptions(options, OPTIONS)
    const {
      queue = 'default',
      maxAttempts,
      retryDelayMs,
      maxRetryDelayMs,
      timeLimitMs,
      result = false,
    } = options
    if (maxAttempts !== undefined && !(Number.isInteger(maxAttempts) && maxAttempts >= 1)) {
      throw new RangeError(`maxAttempts must be a whole number of at least 1, not ${inspect(maxAttempts)}`)
    }
    if (maxRetryDelayMs !== undefined && !retryDelayMs) {
      throw new RangeError('maxRetryDelayMs needs a retryDelayMs to begin with')
    }
    if (typeof result !== 'boolean') throw new TypeError(`result must be a boolean, not ${inspect(result)}`)
    this.name = name
    this.quotedName = JSON.stringify(name)
    this.run = run
    this.queue = queue
    this.topic = topics.ofQueue(queue)
    this.isUnique = isUnique(this.topic)
    this.keepsResult = result
    this.timeLimitMs =
      timeLimitMs === undefined ? undefined : timerMilliseconds('timeLimitMs', timeLimitMs, 1)
    this.#maxAttempts = maxAttempts ?? Infinity
    this.#retryDelayMs = retryDelayMs === undefined ? undefined : milliseconds('retryDelayMs', retryDelayMs)
    this.#maxRetryDelayMs = milliseconds(
      'maxRetryDelayMs',
      maxRetryDelayMs ?? retryDelayMs ?? 0,
      retryDelayMs,
    )
  }

  /** @param {number} attempt */
  isLast(attempt) {
    return attempt >= this.#maxAttempts
  }

  /**
   * Returns the answer to an attempt under the task's own retries. A delay that a Retry has asked for holds.
   * @param {Answer} asked
   * @param {number} attempt
   * @returns {Answer}
   */
  answerTo(asked, attempt) {
    if (asked.route !== 'fail') return asked
    if (this.isLast(attempt)) return {...asked, route: 'reject', delayMs: undefined}
    if (asked.delayMs !== undefined || this.#retryDelayMs === undefined) return asked
    const doubled = this.#retryDelayMs * 2 ** Math.min(attempt - 1, 64)
    const least = Math.min(doubled, this.#maxRetryDelayMs, LONGEST_DELAY_MS)
    return {...asked, delayMs: Math.ceil(least * (1 + JITTER * Math.random()))}
  }
}

exports.Declaration = Declaration
