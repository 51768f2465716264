/// <reference types="node" preserve="true" />
'use strict'

const {Client} = require('./client.js')
const {Postpone, Reject, RequestError, Retry} = require('./errors.js')
const {Job} = require('./job.js')
const {Worker} = require('./worker.js')

/** @typedef {import('./client.js').Counts} Counts */
/** @typedef {import('./client.js').Published} Published */

// Node.js recognizes this form, so `import` gets the same named exports as `require`.
module.exports = {Client, Job, Postpone, Reject, RequestError, Retry, Worker}
