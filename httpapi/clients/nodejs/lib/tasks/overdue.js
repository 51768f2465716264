'use strict'

const {RequestError} = require('../errors.js')

/** @import {CallRecord} from './record.js' */

// A search reads the whole queue, and pages poll. So this time passes between two checks of a call.
const CHECK_INTERVAL_MS = 60_000
const MAX_CHECKS = 10_000

// A search for a call that is still there has read a backlog. Once such searches of a queue have taken two
// seconds, they get only a twentieth of the time.
const SEARCH_SHARE = 0.05
const SEARCH_CREDIT_MS = 2000 / SEARCH_SHARE

// The seconds that an attempt may take if its record names no time limit.
const USUAL_LIMIT = 3600

/** Finds out whether a call whose result is overdue is still in its queue. */
class Overdue {
  #mesh
  /**
   * By id, the oldest first. A finding holds only for the record of `writtenAt`.
   * @type {Map<string, {madeAt: number, writtenAt: number, hasVanished: boolean}>}
   */
  #checks = new Map()
  /**
   * By topic, the time before which it is not searched.
   * @type {Map<string, number>}
   */
  #rests = new Map()

  /** @param {import('./mesh.js').Mesh} mesh */
  constructor(mesh) {
    this.#mesh = mesh
  }

  /**
   * Reports whether an unfinished call is known to be gone.
   * @param {string} topic
   * @param {CallRecord} record
   * @param {number} writtenAt In seconds since 1970.
   */
  async hasVanished(topic, record, writtenAt) {
    if (Date.now() < 1000 * expectedUntil(record, writtenAt) + this.#mesh.longestPublishMs) return false
    const {id} = record
    const now = performance.now()
    const last = this.#checks.get(id)
    const check = {madeAt: now, writtenAt, hasVanished: last?.writtenAt === writtenAt && last.hasVanished}
    const restsUntil = this.#rests.get(topic) ?? -Infinity
    if ((last && now < last.madeAt + CHECK_INTERVAL_MS) || now < restsUntil) return check.hasVanished
    this.#remember(id, check) // Other callers need not search meanwhile.
    try {
      // One search can miss a message that moves, as from a worker back into its queue.
      check.hasVanished = !((await this.#mesh.hasCall(topic, id)) || (await this.#mesh.hasCall(topic, id)))
      if (!check.hasVanished) this.#rest(topic, now)
    } catch (error) {
      if (!(error instanceof RequestError)) throw error // An incomplete search proves nothing.
    }
    return check.hasVanished
  }

  /**
   * @param {string} topic
   * @param {number} searchedSince
   */
  #rest(topic, searchedSince) {
    const from = Math.max(this.#rests.get(topic) ?? -Infinity, searchedSince - SEARCH_CREDIT_MS)
    this.#rests.set(topic, from + (performance.now() - searchedSince) / SEARCH_SHARE)
  }

  /**
   * @param {string} id
   * @param {{madeAt: number, writtenAt: number, hasVanished: boolean}} check
   */
  #remember(id, check) {
    this.#checks.delete(id)
    this.#checks.set(id, check)
    if (this.#checks.size > MAX_CHECKS) {
      const [oldest] = this.#checks.keys()
      this.#checks.delete(oldest)
    }
  }
}

/**
 * A cancelled call that still runs is in no queue, and may yet succeed.
 * @param {CallRecord} record
 * @param {number} writtenAt
 */
function expectedUntil({status, overdue_at, run_after}, writtenAt) {
  return Math.max(writtenAt, status === 'RUNNING' ? overdue_at || writtenAt + USUAL_LIMIT : run_after || 0)
}

exports.Overdue = Overdue
