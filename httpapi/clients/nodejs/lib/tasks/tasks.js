'use strict'

const {inspect} = require('node:util')
const {ATTEMPT_OF} = require('../internals.js')
const {checkOptions} = require('../values.js')
const {Worker} = require('../worker.js')
const {Attempt, Runner} = require('./attempt.js')
const {Calls} = require('./calls.js')
const {Capture} = require('./capture.js')
const {Declaration} = require('./declaration.js')
const {RealMesh, mayPass} = require('./mesh.js')
const {Task} = require('./task.js')
const {Topics, checkName} = require('./topics.js')

/** @import {Call, Hook} from './call.js' */

const CHANNEL = 'tasks'
const CHANNEL_OF_DJANGO = 'django'

/**
 * @typedef {object} TaskOptions
 * @property {string | undefined} [queue] The default is `default`. A queue that is named `nsqmesh-unique`, or
 *   ends in `.nsqmesh-unique`, holds one unfinished call for each task and arguments.
 * @property {number | undefined} [maxAttempts] A failure in this attempt is final. The policy's own limit holds too.
 * @property {number | undefined} [retryDelayMs] The wait before a retry, unless the policy's is longer. Up to a
 *   fifth is added at random.
 * @property {number | undefined} [maxRetryDelayMs] Makes that wait double with each attempt, up to this.
 * @property {number | undefined} [timeLimitMs] How long an attempt may run before it is interrupted and fails; an
 *   hour, or the node's --max-msg-timeout if that is longer.
 * @property {boolean | undefined} [result] Whether the mesh keeps the outcome of each call for a week.
 */

/**
 * @typedef {object} TaskWorkOptions
 * @property {readonly string[] | undefined} [queues] The default is the queues of all declared tasks.
 * @property {number | undefined} [concurrency] How many calls of each queue run at a time; 1.
 * @property {number | undefined} [msgTimeoutMs] How long after a crash of this process its calls run again; 60000.
 * @property {number | undefined} [stopTimeoutMs] How long a stop lets calls run before it interrupts them; 25000.
 */

/** The tasks of one application. Each of its queues is the topic PREFIX.QUEUE. */
class Tasks {
  #client
  #mesh
  #topics
  #channel
  #calls
  /** Each Task has this object, in which a capture replaces `calls`. */
  #shared
  /** @type {Map<string, Declaration>} */
  #declared = new Map()
  /** @type {Capture | undefined} */
  #capture

  /**
   * @param {string} prefix Begins the name of each topic. Give each application on a mesh its own.
   * @param {import('../client.js').Client} mesh
   * @param {{hooks?: readonly Hook[] | undefined, channel?: string | undefined}} [options] Each hook encloses each
   *   enqueue and each attempt, the first outermost. The channel is `tasks`; to share the queues and results of a
   *   Django project, give `django`.
   * @throws {TypeError | RangeError} An argument is invalid.
   */
  constructor(prefix, mesh, options = {}) {
    this.#topics = new Topics(prefix)
    this.#mesh = new RealMesh(mesh)
    this.#client = mesh
    checkOptions(options, ['hooks', 'channel'])
    const {hooks = [], channel = CHANNEL} = options
    if (!Array.isArray(hooks) || hooks.some(hook => typeof hook !== 'function')) {
      throw new TypeError(`hooks must be a list of functions, not ${inspect(hooks)}`)
    }
    this.#channel = checkName('channel', channel)
    this.#calls = new Calls(this.#mesh, this.#topics, channel === CHANNEL_OF_DJANGO)
    this.#shared = {hooks: [...hooks], calls: this.#calls}
  }

  /**
   * Declares a task. Calls in the queue have only its name, so keep that when you move or rename the function.
   * @template {unknown[]} A
   * @template R
   * @param {string} name
   * @param {(...args: A) => R} run Returning ends the call, and throwing retries it; see also Retry, Reject
   *   and Postpone. A promise is awaited.
   * @param {TaskOptions} [options]
   * @returns {Task<A, R>}
   * @throws {TypeError | RangeError} An argument is invalid, or another task has the name.
   */
  task(name, run, options = {}) {
    const declared = new Declaration(this.#topics, name, run, options)
    if (this.#declared.has(name)) throw new RangeError(`two tasks are named ${name}`)
    this.#declared.set(name, declared)
    return new Task(this.#shared, declared)
  }

  /**
   * Starts to run calls in the background, and returns once a node has accepted a worker for each queue. The
   * client's `run` and `close` stop them too. Inside `capture`, none starts.
   * @param {TaskWorkOptions} [options]
   * @returns {Promise<Worker>}
   * @throws {RequestError} No node has accepted a worker, or the mesh refuses to keep results.
   * @throws {TypeError | RangeError} An option is invalid, or Django's workers would run each call too.
   */
  async work(options = {}) {
    checkOptions(options, ['queues', 'concurrency', 'msgTimeoutMs', 'stopTimeoutMs'])
    const declared = [...this.#declared.values()]
    if (declared.length === 0) throw new RangeError('no task is declared; import their modules first')
    const {queues = declared.map(task => task.queue), ...rest} = options
    if (!Array.isArray(queues) || queues.length === 0) {
      throw new TypeError(`queues must be a list of one or more names, not ${inspect(queues)}`)
    }
    const runners = [...new Set(queues)].map(queue => this.#runnerOf(queue, this.#calls))
    if (this.#capture) return new Worker(async () => {})

    if (declared.some(task => task.keepsResult && queues.includes(task.queue))) await this.#checkResults()
    await Promise.all(runners.map(runner => this.#checkQueue(runner)))
    const starts = await Promise.allSettled(runners.map(runner => this.#start(runner, rest)))
    const workers = starts.filter(start => start.status === 'fulfilled').map(start => start.value)
    const failed = starts.find(start => start.status === 'rejected')
    if (!failed) return new Worker(() => stopAll(workers))
    await Promise.allSettled([stopAll(workers)])
    throw failed.reason
  }

  /**
   * For tests: lists the calls that are enqueued while `test` runs, instead of publishing them. No node is needed.
   * @template T
   * @param {(calls: Call[]) => T} test
   * @returns {Promise<Awaited<T>>}
   */
  async capture(test) {
    if (this.#capture) throw new Error('another test is capturing these tasks; run such tests one at a time')
    this.#capture = new Capture(this.#topics, this.#mesh.log)
    this.#shared.calls = new Calls(this.#capture, this.#topics, false)
    try {
      return await test(this.#capture.calls)
    } finally {
      this.#capture = undefined
      this.#shared.calls = this.#calls
    }
  }

  /**
   * Runs one attempt of a captured call as a worker would, with JSON, hooks and results but no time limit. It
   * throws what the task or a hook does.
   * @param {Call} call
   * @param {{attempt?: number | undefined}} [options] The number of the attempt; 1.
   * @returns {Promise<void>}
   */
  async perform(call, options = {}) {
    checkOptions(options, ['attempt'])
    const {attempt = 1} = options
    if (!Number.isInteger(attempt) || attempt < 1) {
      throw new RangeError(`attempt must be a whole number of at least 1, not ${inspect(attempt)}`)
    }
    if (!this.#capture) throw new RangeError('perform works only inside capture')
    await this.#capture.perform(call?.id, attempt, queue => this.#runnerOf(queue, this.#shared.calls))
  }

  /**
   * @param {string} queue
   * @param {Calls} calls
   */
  #runnerOf(queue, {results}) {
    const topic = this.#topics.ofQueue(queue)
    const {hooks} = this.#shared
    return new Runner({declared: this.#declared, hooks, results, log: this.#mesh.log, queue, topic})
  }

  /** A worker must start during an outage too, since tasks without results can run. */
  async #checkResults() {
    try {
      await this.#mesh.checkRights(await this.#calls.results.topic(true))
    } catch (error) {
      if (!mayPass(error)) throw error
    }
  }

  /**
   * Each channel gets every call, so a second one would run each twice.
   * @param {Runner} runner
   */
  async #checkQueue({queue, topic}) {
    const own = this.#channel
    const other = own === CHANNEL_OF_DJANGO ? CHANNEL : CHANNEL_OF_DJANGO
    if (await this.#mesh.hasChannelInstead(topic, own, other)) {
      const advice = `give Tasks the channel '${other}', or another prefix`
      throw new RangeError(`the workers of ${topic}/${other} would run each call too; ${advice}`)
    }
    // It is no error, since a queue must be emptied after its tasks have moved to another.
    if (!this.#declared.values().some(task => task.queue === queue)) {
      this.#mesh.log.warn(`no declared task has the queue ${queue}`)
    }
  }

  /**
   * @param {Runner} runner
   * @param {import('../client.js').WorkOptions} options
   */
  #start(runner, options) {
    /** @param {import('../delivery.js').Delivery} delivery */
    const attemptOf = delivery => new Attempt(runner, delivery)
    const handler = Object.assign(() => {}, {[ATTEMPT_OF]: attemptOf})
    return this.#client.work(runner.topic, this.#channel, handler, options)
  }
}

/**
 * Waits for all, also if one has abandoned its jobs.
 * @param {Worker[]} workers
 */
async function stopAll(workers) {
  const stops = workers.map(worker => worker.stop())
  await Promise.allSettled(stops)
  await Promise.all(stops)
}

exports.Tasks = Tasks
