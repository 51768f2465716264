// What tasks need of a client and its workers beyond their public methods.
'use strict'

/**
 * @typedef {object} Internals
 * @property {import('./settings.js').Settings} settings
 * @property {(request: import('./request.js').Request) => Promise<import('./request.js').Response>} send
 */

/**
 * By client.
 * @type {WeakMap<object, Internals>}
 */
const internals = new WeakMap()

/** A handler with this method is never called. The method returns the Attempt that runs a delivery instead. */
const ATTEMPT_OF = Symbol('nsqmesh.attemptOf')

exports.ATTEMPT_OF = ATTEMPT_OF
exports.internals = internals
