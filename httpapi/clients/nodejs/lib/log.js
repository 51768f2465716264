'use strict'

const {describe} = require('./traces.js')

/** Passes the package's lines to a program's logger, whose failure must not end a loop or hide a result. */
class Log {
  #logger

  /** @param {{warn(message: string): unknown, error(message: string): unknown}} logger */
  constructor(logger) {
    if (typeof logger?.warn !== 'function' || typeof logger.error !== 'function') {
      throw new TypeError('logger must have the methods warn and error')
    }
    this.#logger = logger
  }

  /** @param {string} text */
  warn(text) {
    void this.#write('warn', `nsqmesh: ${text}`)
  }

  /** @param {string} text */
  error(text) {
    void this.#write('error', `nsqmesh: ${text}`)
  }

  /**
   * @param {'warn' | 'error'} level
   * @param {string} line
   */
  async #write(level, line) {
    try {
      await this.#logger[level](line)
    } catch (failure) {
      process.emitWarning(`${line} (the logger has thrown ${describe(failure).error.split('\n')[0]})`)
    }
  }
}

exports.Log = Log
