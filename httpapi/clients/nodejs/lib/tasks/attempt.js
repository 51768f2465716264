// Runs the task that a job names, and reports the outcome to its record.
'use strict'

const {setTimeout: sleep} = require('node:timers/promises')
const {types} = require('node:util')
const {FAIL_AS_LOST, GIVE_BACK} = require('../answer.js')
const {Postpone, Reject, RequestError, Retry} = require('../errors.js')
const {endsWithin} = require('../timers.js')
const {withinHooks} = require('./hooks.js')
const {checkJson, roundedIn} = require('./json.js')
const {isTooBig, mayPass} = require('./mesh.js')
const {isCallId, messageOf} = require('./message.js')
const records = require('./record.js')
const {running} = require('./running.js')

/** @import {Answer} from '../answer.js' */
/** @import {Delivery} from '../delivery.js' */
/** @import {Message} from './message.js' */
/** @import {CallRecord} from './record.js' */

// A deploy, a canary or a rollback may leave old workers beside new publishers for this long.
const DEPLOY_MS = 24 * 3_600_000

// After these times a call that could not begin comes again, and a refused success is written again.
const POSTPONEMENT_MS = 10_000
const WRITE_PAUSE_MS = 1000

// Once results have failed, calls that need them are postponed unasked for this long, so that others go on.
const OUTAGE_MS = 5000

// A stop has only five seconds to give a job back, so its record gets no more than this.
const STOP_WRITE_MS = 1500

// Each postponed call comes again and again, so an unknown task is logged only this often.
const UNKNOWN_LOG_MS = 60_000
const MAX_UNKNOWN_LOGGED = 100

/** What the attempts of one queue share. */
class Runner {
  /** Until this time of performance.now, results count as out of reach. */
  outageUntil = 0
  /** @type {Set<string>} */
  #logged = new Set()
  #loggedSince = -Infinity

  /**
   * @param {object} parts
   * @param {ReadonlyMap<string, import('./declaration.js').Declaration>} parts.declared
   * @param {readonly import('./call.js').Hook[]} parts.hooks
   * @param {import('./results.js').Results} parts.results
   * @param {import('../log.js').Log} parts.log
   * @param {string} parts.queue
   * @param {string} parts.topic
   */
  constructor({declared, hooks, results, log, queue, topic}) {
    this.declared = declared
    this.hooks = hooks
    this.results = results
    this.log = log
    this.queue = queue
    this.topic = topic
  }

  /** @param {string} quotedName */
  logUnknown(quotedName) {
    if (performance.now() > this.#loggedSince + UNKNOWN_LOG_MS) {
      this.#logged.clear()
      this.#loggedSince = performance.now()
    }
    if (this.#logged.has(quotedName) || this.#logged.size === MAX_UNKNOWN_LOGGED) return
    this.#logged.add(quotedName)
    const advice = 'if this code has it, import its module'
    this.log.warn(`the unknown task ${quotedName} in ${this.topic} waits for a newer worker; ${advice}`)
  }
}

/**
 * Its caller awaits `begin` if it `keepsResult`, then `run`, and then `settle` unless it `isDone`. Each write
 * comes before the job's answer, so a crash in between only repeats the attempt.
 */
class Attempt {
  /** Whether the call has succeeded, in this attempt or an earlier one. */
  isDone = false
  /** @type {import('./call.js').Call | undefined} */
  call
  #runner
  #delivery
  #message
  #declared
  #isLast
  #isRunning = false
  /**
   * Why the message is no task.
   * @type {unknown}
   */
  #refusal
  /**
   * The record that this attempt continues, once it has begun.
   * @type {CallRecord | undefined}
   */
  #record

  /**
   * It throws nothing, because a job needs an answer.
   * @param {Runner} runner
   * @param {Delivery} delivery
   */
  constructor(runner, delivery) {
    this.#runner = runner
    this.#delivery = delivery
    try {
      this.#message = messageOf(delivery.job)
    } catch (error) {
      this.#refusal = error
    }
    const message = this.#message
    const declared = message && runner.declared.get(message.task)
    this.#declared = declared
    this.#isLast = delivery.job.lastAttempt || Boolean(declared?.isLast(delivery.attempts))
    delivery.job.lastAttempt = this.#isLast
    this.timeLimitMs = declared?.timeLimitMs
    this.keepsResult = Boolean(message?.result || declared?.keepsResult) && isCallId(message?.id)
  }

  describe() {
    return this.#message ? `task ${quoted(this.#message.task)} with the id ${this.#message.id}` : 'no task'
  }

  /**
   * Reports whether this attempt is running a call that has a name in a unique queue.
   * @param {string} topic
   * @param {string} name
   */
  holds(topic, name) {
    return this.#isRunning && this.#runner.topic === topic && this.#message?.name === name
  }

  /** Marks the call as running, unless it has already succeeded. */
  async begin() {
    const runner = this.#runner
    const message = this.#admit()
    if (performance.now() < runner.outageUntil) throw new Postpone(POSTPONEMENT_MS)
    try {
      await this.#markRunning(message)
    } catch (error) {
      if (!(error instanceof RequestError)) throw error
      if (!isTooBig(error)) {
        const isNews = performance.now() >= runner.outageUntil
        if (mayPass(error)) runner.outageUntil = performance.now() + OUTAGE_MS
        if (isNews) runner.log.error(`${this.describe()} waits until its result can be stored: ${error}`)
        throw new Postpone(POSTPONEMENT_MS)
      }
    }
    if (!this.isDone && (this.#delivery.interruptedBy || this.#delivery.isLost)) throw new Postpone(0)
  }

  /** Throws what the task or a hook has thrown. */
  async run() {
    if (this.isDone) return
    const message = this.#admit()
    const {task, id, headers} = message
    const declared = this.#declared
    if (!declared) throw new RangeError(`no task is named ${quoted(task)}`)
    const args = Object.keys(message.kwargs).length > 0 ? [...message.args, message.kwargs] : message.args
    const digits = roundedIn(args)
    if (digits) throw new Reject(`JavaScript would round the argument ${digits}; send it as text`)
    const {job, attempts} = this.#delivery
    const call = {task, queue: this.#runner.queue, id, args, headers, attempt: attempts, job}
    const {run} = declared
    /** @type {unknown} */
    let value
    this.call = call
    this.#isRunning = true
    try {
      await running.run(this, withinHooks, this.#runner.hooks, call, async () => {
        value = await run(...args)
        this.#checkReturn(value)
      })
    } finally {
      this.#isRunning = false
    }
    if (this.#record) await this.#succeed(this.#record, value)
    this.isDone = true
  }

  /**
   * Returns the answer to a failure under the task's own retries, once that is recorded. It never rejects.
   * @param {Answer} asked
   * @returns {Promise<Answer>}
   */
  async settle(asked) {
    const {attempts, isCancelled, isLost} = this.#delivery
    const answer = this.#declared?.answerTo(asked, attempts) ?? asked
    if (isCancelled && this.keepsResult) {
      await this.#noteCancel()
    } else if (this.#record && !isLost) {
      // The next run of a lost job writes its record.
      const isFinal = answer.route === 'reject' || (answer.route === 'fail' && this.#isLast)
      const error = answer.trace ? records.errorOf(answer.trace) : undefined
      const writing = this.#tryWriting((isFinal ? records.asFailed : records.asReady)(this.#record, error))
      await (answer === GIVE_BACK ? endsWithin(writing, STOP_WRITE_MS) : writing)
    }
    if (!answer.trace || !this.#message) return answer
    return {...answer, trace: `${answer.trace}\nThe job was ${this.describe()}.`}
  }

  /** Returns the message, unless it is no task, or must wait for a worker that knows its task. */
  #admit() {
    const message = this.#message
    if (!message) throw this.#refusal
    if (this.#declared) return message
    const dueAt = Math.max(this.#delivery.job.timestamp.getTime(), 1000 * (message.runAfter ?? 0))
    if (Date.now() >= dueAt + DEPLOY_MS) return message
    this.#runner.logUnknown(quoted(message.task))
    throw new Postpone(POSTPONEMENT_MS)
  }

  /** @param {Message} message */
  async #markRunning({id}) {
    const {results, queue, log} = this.#runner
    const {job, attempts} = this.#delivery
    const asked = records.newRecord(messageOf(job), queue) // It is a copy, since the task may change its arguments.
    const stored = (await results.readForAttempt(id)) ?? asked
    if (!records.isSameCall(stored, asked)) {
      log.warn(`${this.describe()} keeps no result, because another call has its id`)
      this.keepsResult = false
    } else if (stored.status === 'SUCCESSFUL') {
      this.isDone = true
    } else {
      const continued = {...stored, queue, args: asked.args, kwargs: asked.kwargs}
      this.#record = records.asRunning(continued, attempts, job.timestamp, this.timeLimitMs)
      await results.write(this.#record).catch(error => {
        if (!isTooBig(error)) this.#record = undefined // So that the postponement waits for no other write.
        throw error
      })
    }
  }

  /**
   * A task that has returned after it may have seen its interruption may have done only half its work.
   * @param {unknown} value
   */
  #checkReturn(value) {
    const {hasToldLoss, hasToldSignal, interruptedBy} = this.#delivery
    if (hasToldLoss) throw new Retry(FAIL_AS_LOST.error, FAIL_AS_LOST.delayMs)
    if (hasToldSignal && interruptedBy) throw interruptedBy
    if (value && types.isGeneratorObject(value)) throw new TypeError('a task must not return a generator')
  }

  /**
   * Holds the job while the mesh refuses its success, since giving it back would run the task again. A retry
   * would most likely return the same, so a value that cannot be kept is a Reject.
   * @param {CallRecord} record
   * @param {unknown} value
   */
  async #succeed(record, value) {
    const success = records.asSuccessful(record, value)
    for (let tries = 1; ; tries++) {
      try {
        if (value !== undefined) checkJson(value)
        return await this.#runner.results.write(success)
      } catch (error) {
        if (!(error instanceof RequestError) || isTooBig(error)) {
          throw new Reject(`the task has run, but its return value cannot be kept: ${error}`)
        }
        if (this.#delivery.interruptedBy || this.#delivery.isLost) throw error
        if (tries === 1) {
          this.#runner.log.error(`${this.describe()} has run, and waits until its result is stored: ${error}`)
        }
        await sleep(WRITE_PAUSE_MS)
      }
    }
  }

  #noteCancel() {
    if (this.#record) return this.#tryWriting(records.asFailed(this.#record, records.CANCELLED))
    return this.#message && this.#runner.results.noteCancel(this.#message.id)
  }

  /**
   * If the write fails, the next attempt or the search for an overdue call will tell.
   * @param {CallRecord} record
   */
  async #tryWriting(record) {
    await this.#runner.results.write(record).catch(error => {
      this.#runner.log.error(`the failure of ${this.describe()} is not stored: ${error}`)
    })
  }
}

/**
 * Any publisher can choose a task's name, so it is cut and quoted.
 * @param {string} name
 */
function quoted(name) {
  return JSON.stringify(name.slice(0, 200))
}

exports.Attempt = Attempt
exports.Runner = Runner
