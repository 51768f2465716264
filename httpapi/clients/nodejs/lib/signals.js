'use strict'

const {constants} = require('node:os')

const STOP_SIGNALS = /** @type {const} */ (['SIGTERM', 'SIGINT'])

// A signal to a process group arrives twice if a wrapper, such as npm, passes its own copy on.
// So signals within this time count as one.
const ECHO_MS = 250

/**
 * Calls `stop` at the first SIGTERM or SIGINT, and ends the process at the second. Until the returned
 * function is called, it also keeps the process alive, which a listener for signals does not.
 * @param {() => void} stop
 */
function listenForStop(stop) {
  let receivedAt = Infinity
  /** @param {NodeJS.Signals} signal */
  const listener = signal => {
    if (performance.now() > receivedAt + ECHO_MS) process.exit(128 + constants.signals[signal])
    receivedAt = Math.min(receivedAt, performance.now())
    stop()
  }
  const keepAlive = setInterval(() => {}, 3_600_000)
  for (const signal of STOP_SIGNALS) process.on(signal, listener)
  return () => {
    clearInterval(keepAlive)
    for (const signal of STOP_SIGNALS) process.off(signal, listener)
  }
}

module.exports = {listenForStop}
