/// <reference types="node" preserve="true" />
'use strict'

const {Client} = require('./client.js')
const {Postpone, Reject, RequestError, Retry} = require('./errors.js')
const {Job} = require('./job.js')
const {currentCall} = require('./tasks/call.js')
const {Task, TaskFailed} = require('./tasks/task.js')
const {Tasks} = require('./tasks/tasks.js')
const {Worker} = require('./worker.js')

/** @typedef {import('./tasks/call.js').Call} Call */
/** @typedef {import('./client.js').Counts} Counts */
/** @typedef {import('./tasks/call.js').Hook} Hook */
/** @typedef {import('./client.js').Published} Published */

// Node.js recognizes this form, so `import` gets the same named exports as `require`.
exports.Client = Client
exports.Job = Job
exports.Postpone = Postpone
exports.Reject = Reject
exports.RequestError = RequestError
exports.Retry = Retry
exports.Task = Task
exports.TaskFailed = TaskFailed
exports.Tasks = Tasks
exports.Worker = Worker
exports.currentCall = currentCall
