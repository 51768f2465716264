'use strict'

const dns = require('node:dns')

// An address that has failed comes last for this long. Then DNS may spread clients over it again.
const AVOID_MS = 60_000

/** Chooses among the addresses of a host name, which may belong to several nodes. */
class Addresses {
  areSeveral = false
  /** @type {Map<string, number>} */
  #failedAt = new Map()
  #ownLookup

  /** @param {import('node:net').LookupFunction | undefined} ownLookup It replaces dns.lookup. */
  constructor(ownLookup) {
    this.#ownLookup = ownLookup
  }

  /**
   * Resolves the name for a new connection.
   * @type {import('node:net').LookupFunction}
   */
  lookup = (host, options, done) => {
    const lookup = this.#ownLookup ?? /** @type {import('node:net').LookupFunction} */ (dns.lookup)
    lookup(host, {...options, all: true}, (error, found, family) => {
      if (error || !Array.isArray(found) || found.length === 0) return done(error, found, family)
      this.areSeveral = found.length > 1
      this.#forgetOldFailures()
      const sorted = found.toSorted((a, b) => this.#rankOf(a) - this.#rankOf(b))
      return options.all ? done(null, sorted) : done(null, sorted[0].address, sorted[0].family)
    })
  }

  /**
   * Tries the others first. A frozen node still accepts connections, so that alone would not pass it.
   * @param {string | undefined} address
   */
  avoid(address) {
    if (address) this.#failedAt.set(address, performance.now())
  }

  /** @param {dns.LookupAddress} found */
  #rankOf({address}) {
    return this.#failedAt.get(address) ?? 0
  }

  #forgetOldFailures() {
    for (const [address, at] of this.#failedAt) {
      if (performance.now() > at + AVOID_MS) this.#failedAt.delete(address)
    }
  }
}

exports.Addresses = Addresses
