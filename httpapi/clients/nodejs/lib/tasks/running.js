'use strict'

const {AsyncLocalStorage} = require('node:async_hooks')

/**
 * The attempt of a task to which the present code belongs.
 * @type {AsyncLocalStorage<import('./attempt.js').Attempt>}
 */
exports.running = new AsyncLocalStorage()
