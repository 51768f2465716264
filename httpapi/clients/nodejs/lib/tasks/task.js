'use strict'

const {setTimeout: sleep} = require('node:timers/promises')
const {checkOptions, checkString, milliseconds} = require('../values.js')
const {allWithinHooks, withinHooks} = require('./hooks.js')
const {roundedIn} = require('./json.js')
const {mayPass} = require('./mesh.js')
const {Outgoing, isCallId} = require('./message.js')

// The pauses between two looks at a result grow from the first of these to the second.
const FIRST_PAUSE_MS = 10
const LONGEST_PAUSE_MS = 500

/**
 * Is T where JSON brings a value back as it is, and `never` elsewhere. Lists have a branch of their own, by
 * which tsc can follow a type that contains itself.
 * @template T
 * @typedef {unknown extends T ? T : T extends string | number | boolean | null | undefined ? T
 *   : T extends Function | bigint | symbol ? never
 *   : T extends readonly (infer Item)[] ? (Item[] extends T ? readonly Json<Item>[] : {[K in keyof T]: Json<T[K]>})
 *   : {[K in keyof T]: Json<T[K]>}} Json
 */

/** A call was rejected or cancelled, or has used up its attempts. The message ends with its last trace. */
class TaskFailed extends Error {}
TaskFailed.prototype.name = 'TaskFailed'

/**
 * A function that workers run, with its arguments A and its return value R. Only `Tasks.task` makes one.
 * @template {unknown[]} A
 * @template R
 */
class Task {
  /** @type {{hooks: readonly import('./call.js').Hook[], calls: import('./calls.js').Calls}} */
  #shared
  /** @type {import('./declaration.js').Declaration} */
  #declared
  #delayMs

  /**
   * @param {any} shared
   * @param {any} declared
   */
  constructor(shared, declared, delayMs = 0) {
    this.#shared = shared
    this.#declared = declared
    this.#delayMs = delayMs
  }

  /** @returns {string} */
  get name() {
    return this.#declared.name
  }

  /**
   * Returns a copy whose calls are due after `delayMs`.
   * @param {{delayMs?: number | undefined}} options
   * @returns {Task<A, R>}
   * @throws {TypeError | RangeError} An option is invalid.
   */
  using(options) {
    checkOptions(options, ['delayMs'])
    const {delayMs = this.#delayMs} = options
    return new Task(this.#shared, this.#declared, milliseconds('delayMs', delayMs))
  }

  /**
   * Publishes a call, and returns its id. If a unique queue has an unfinished call with these arguments, it
   * only returns the id of that one.
   * @param {{[K in keyof A]: Json<A[K]>}} args
   * @returns {Promise<string>}
   * @throws {RequestError} The mesh has not accepted the call. If `unconfirmed` is set, it may still run.
   * @throws {TypeError} JSON would change the arguments.
   * @throws {RangeError} A running call of a unique queue would join itself.
   */
  async enqueue(...args) {
    const {hooks, calls} = this.#shared
    const outgoing = new Outgoing(this.#declared, args, this.#delayMs)
    if (hooks.length === 0) return calls.send(outgoing)
    let id = ''
    await withinHooks(hooks, outgoing.call, async () => {
      id = await calls.send(outgoing)
      outgoing.call.id = id
    })
    return id
  }

  /**
   * Publishes a call for each list of arguments, and returns their ids. That takes one request, but in a unique
   * queue one for each call. It throws what `enqueue` does, and RangeError if this task has a delay.
   * @param {Iterable<{[K in keyof A]: Json<A[K]>}>} lists
   * @returns {Promise<string[]>}
   */
  async enqueueMany(lists) {
    if (this.#delayMs > 0) throw new RangeError('a batch cannot be delayed; enqueue each call')
    if (typeof lists?.[Symbol.iterator] !== 'function') {
      throw new TypeError('enqueueMany takes a list of calls, such as [[17], [18]]')
    }
    const {hooks, calls} = this.#shared
    const batch = Array.from(lists, args => new Outgoing(this.#declared, args, 0))
    /** @type {string[]} */
    let ids = []
    if (batch.length === 0) return ids
    const all = batch.map(one => one.call)
    await allWithinHooks(hooks, all, async () => {
      ids = await calls.sendMany(batch)
      for (let i = 0; i < ids.length; i++) all[i].id = ids[i]
    })
    return ids
  }

  /**
   * Waits for a call that any process has enqueued, and returns its value. A timeout of 0 only looks.
   * @param {string} id
   * @param {{timeoutMs: number}} options
   * @returns {Promise<Awaited<R>>}
   * @throws {TaskFailed} The call has failed for good.
   * @throws {Error} One named TimeoutError, if the call has not ended yet. It goes on.
   * @throws {RangeError} This task has no call with that id, or its result has expired.
   * @throws {TypeError} The task was declared without `result`, or JavaScript would round its value.
   * @throws {RequestError} The mesh cannot tell.
   */
  async result(id, options) {
    const {name, keepsResult} = this.#declared
    if (!keepsResult) throw new TypeError(`${name} keeps no results; declare it with {result: true}`)
    checkString('id', id)
    checkOptions(options ?? {}, ['timeoutMs'])
    const deadline = performance.now() + milliseconds('timeoutMs', options?.timeoutMs)
    const {results} = this.#shared.calls
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(1.5 * pauseMs, LONGEST_PAUSE_MS)) {
      try {
        const record = isCallId(id) ? await results.readOutcome(id) : undefined
        if (record?.task !== name)
          throw new RangeError(`${name} has no call ${id}, or its result has expired`)
        if (record.status === 'SUCCESSFUL') return exactly(record.return_value)
        if (record.status === 'FAILED') {
          throw new TaskFailed(`the call ${id} of ${name} has failed:\n${record.errors.at(-1)?.[1] ?? ''}`)
        }
      } catch (error) {
        if (!mayPass(error) || performance.now() >= deadline) throw error
      }
      const leftMs = deadline - performance.now()
      if (leftMs <= 0) {
        throw Object.assign(new Error(`the call ${id} of ${name} has not ended yet`), {name: 'TimeoutError'})
      }
      await sleep(Math.min(pauseMs, leftMs))
    }
  }

  /**
   * Keeps a call from running, or interrupts it. Its result is then a failure, unless it still succeeds. The
   * nodes search the whole queue for it, which needs the rights to publish and consume.
   * @param {string} id
   * @returns {Promise<'cancelled' | 'running' | 'unknown'>} `running` means that a worker has the call, and
   *   `unknown` that no unfinished call has the id.
   * @throws {RequestError} The mesh has not confirmed the cancel, as while a node is missing.
   */
  async cancel(id) {
    return this.#shared.calls.cancel(this.#declared, checkString('id', id))
  }
}

/**
 * @param {unknown} value
 * @returns {any}
 */
function exactly(value) {
  const digits = roundedIn(value)
  if (digits) throw new TypeError(`JavaScript would round the result's ${digits}; return it as text`)
  return value
}

exports.Task = Task
exports.TaskFailed = TaskFailed
