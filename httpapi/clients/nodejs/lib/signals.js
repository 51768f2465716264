'use strict'

const {constants} = require('node:os')

const STOP_SIGNALS = /** @type {const} */ (['SIGTERM', 'SIGINT'])

/**
 * Calls `stop` at the first SIGTERM or SIGINT, and ends the process at the second. Until the returned
 * function is called, it also keeps the process alive, which a listener for signals does not.
 * @param {() => void} stop
 */
function listenForStop(stop) {
  let received = false
  /** @param {NodeJS.Signals} signal */
  const listener = signal => {
    if (received) process.exit(128 + constants.signals[signal])
    received = true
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
