// One call of a task, as hooks, tests and the task itself see it.
'use strict'

const {running} = require('./running.js')

/**
 * One call of a task. Only a hook of an enqueue may change anything, and only the headers.
 * @typedef {object} Call
 * @property {string} task The task's name.
 * @property {string} queue
 * @property {string} id The id that `enqueue` returns. It stays the same in all attempts.
 * @property {unknown[]} args
 * @property {Record<string, string>} headers Texts that travel with the call, such as a trace's id.
 * @property {number} attempt The number of this attempt, from 1. During an enqueue it is 0.
 * @property {import('../job.js').Job} [job] The delivery, with `signal` and `lastAttempt`. An enqueue has none.
 */

/**
 * Encloses each enqueue and each attempt, which `next` carries out. A hook can fail a call by throwing, but it
 * cannot hide a failure.
 * @typedef {(call: Call, next: () => Promise<void>) => unknown} Hook
 */

/**
 * Returns the call that this code is running for, or undefined outside a task.
 * @returns {Call | undefined}
 */
function currentCall() {
  return running.getStore()?.call
}

exports.currentCall = currentCall
