// Runs a step inside hooks, the first outermost. Each may fail the step, but none can hide its failure.
'use strict'

/** @import {Call, Hook} from './call.js' */

const ignore = () => {}

/**
 * Runs `step` once, and waits for it even if a hook does not.
 * @param {readonly Hook[]} hooks
 * @param {Call} call
 * @param {() => Promise<void>} step
 * @returns {Promise<void>}
 */
function withinHooks(hooks, call, step, index = 0) {
  if (index === hooks.length) return step()
  return withinHook(hooks[index], call, () => withinHooks(hooks, call, step, index + 1))
}

/**
 * @param {Hook} hook
 * @param {Call} call
 * @param {() => Promise<void>} step
 */
async function withinHook(hook, call, step) {
  /** @type {Promise<void> | undefined} */
  let inner
  /** @type {Promise<void> | undefined} */
  let ended
  let hasReturned = false
  const next = () => {
    // The caller has been told that the step has not happened, so it must not happen later.
    if (!inner && hasReturned) return Promise.resolve()
    inner ??= step()
    ended ??= inner.catch(ignore)
    return inner
  }
  try {
    await hook(call, next)
  } finally {
    hasReturned = true
    await ended
  }
  if (!inner) throw new TypeError('a hook has returned without calling next')
  return inner
}

/**
 * Runs one `step` for all calls, once the hooks of each have reached it.
 * @param {readonly Hook[]} hooks
 * @param {Call[]} calls
 * @param {() => Promise<void>} step
 */
async function allWithinHooks(hooks, calls, step) {
  if (hooks.length === 0) return step()
  /** @type {PromiseWithResolvers<void>} */
  const all = Promise.withResolvers()
  const done = all.promise.then(step)
  let missing = calls.length
  const arrive = () => {
    if (--missing === 0) all.resolve()
    return done
  }
  const ends = calls.map(call => withinHooks(hooks, call, arrive))
  for (const end of ends) end.catch(all.reject)
  await Promise.allSettled([done, ...ends])
  await Promise.all(ends)
}

exports.allWithinHooks = allWithinHooks
exports.withinHooks = withinHooks
