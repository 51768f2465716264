'use strict'

const {once} = require('node:events')
const {constants} = require('node:os')
const {endsWithin} = require('./timers.js')

const STOP_SIGNALS = /** @type {const} */ (['SIGTERM', 'SIGINT'])

// A signal to a process group arrives twice if a wrapper, such as npm, passes its own copy on.
// So signals within this time count as one.
const ECHO_MS = 250

/**
 * For each `run` that listens, a promise of its first signal.
 * @type {Set<Promise<unknown>>}
 */
const awaited = new Set()

/**
 * Calls `stop` at the first SIGTERM or SIGINT, and ends the process at the second. Until the returned
 * function is called, it also keeps the process alive, which a listener for signals does not.
 * @param {() => void} stop
 */
function listenForStop(stop) {
  let receivedAt = Infinity
  const received = new AbortController()
  const first = once(received.signal, 'abort')
  awaited.add(first)
  /** @param {NodeJS.Signals} signal */
  const listener = signal => {
    if (performance.now() > receivedAt + ECHO_MS) process.exit(128 + constants.signals[signal])
    receivedAt = Math.min(receivedAt, performance.now())
    received.abort()
    stop()
  }
  const keepAlive = setInterval(() => {}, 3_600_000)
  for (const signal of STOP_SIGNALS) process.on(signal, listener)
  return () => {
    awaited.delete(first)
    clearInterval(keepAlive)
    for (const signal of STOP_SIGNALS) process.off(signal, listener)
  }
}

/**
 * Reports whether a `run` has got a signal, or gets one in time.
 * @param {number} ms
 */
async function stopSignalWithin(ms) {
  return awaited.size > 0 && endsWithin(Promise.race(awaited), ms)
}

exports.STOP_SIGNALS = STOP_SIGNALS
exports.listenForStop = listenForStop
exports.stopSignalWithin = stopSignalWithin
