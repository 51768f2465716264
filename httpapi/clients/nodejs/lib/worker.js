'use strict'

/** A running worker, which a client's `work` returns. */
class Worker {
  #stop

  /** @param {() => Promise<void>} stop */
  constructor(stop) {
    this.#stop = stop
  }

  /**
   * Takes no more jobs, and waits for the running ones. Jobs that outlast `stopTimeoutMs` are interrupted.
   * A handler may call this, but would wait for itself if it awaited it.
   * @throws {Error} Some jobs were still not answered five seconds after that, and will run again.
   */
  stop() {
    return this.#stop()
  }
}

exports.Worker = Worker
