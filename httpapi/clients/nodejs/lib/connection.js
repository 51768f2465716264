'use strict'

const {once} = require('node:events')
const net = require('node:net')
const tls = require('node:tls')
const {ResponseReader} = require('./response.js')
const {setDeadline} = require('./timers.js')

// Firewalls and load balancers forget idle connections, often after a minute and without a word.
const MAX_IDLE_MS = 50_000

const LONGEST_TIMER_MS = 2 ** 31 - 1

// All plain connections read into this buffer, which spares each read an allocation and a stream.
const READ_BUFFER = Buffer.allocUnsafeSlow(65_536)

/** A connection that carries one request at a time. Only a request's deadline keeps the process alive. */
class Connection {
  localPort = ''
  /** @type {string | undefined} */
  #acceptedBy
  #socket
  #reader = new ResponseReader()
  #reusableUntil = 0
  #expire = () => this.#socket.destroy(new Error('timed out'))

  /**
   * @param {URL} url
   * @param {tls.ConnectionOptions | undefined} tlsOptions
   * @param {net.LookupFunction} lookup
   */
  constructor({protocol, hostname, port}, tlsOptions, lookup) {
    const host = hostname.replace(/^\[|\]$/g, '')
    const servername = net.isIP(host) ? undefined : host
    const eachInTurn = tryingEachAddress()
    const callback = (/** @type {number} */ size, /** @type {Uint8Array} */ filled) => {
      this.#reader.push(/** @type {Buffer} */ (filled).subarray(0, size)) // Bun passes a buffer of its own.
      return true
    }
    this.#socket =
      protocol === 'https:'
        ? tls.connect({servername, ...eachInTurn, ...tlsOptions, host, port: Number(port || 443), lookup})
        : net.connect({
            ...eachInTurn,
            host,
            port: Number(port || 80),
            lookup,
            onread: {buffer: READ_BUFFER, callback},
          })
    this.#socket.once('connect', () => {
      this.#acceptedBy = this.#socket.remoteAddress
    })
    // The data comes here with TLS, and in runtimes that ignore `onread`.
    this.#socket.on('data', (/** @type {Buffer} */ chunk) => this.#reader.push(chunk))
    this.#socket.on('error', error => this.#reader.end(error))
    for (const event of ['end', 'close']) this.#socket.on(event, () => this.#reader.end())
  }

  /** The address that has accepted the connection, or else the last of a name's that was tried. */
  get address() {
    return this.#acceptedBy ?? this.#socket.autoSelectFamilyAttemptedAddresses?.at(-1)?.replace(/:\d+$/, '')
  }

  /** Whether an idle connection is still open. A request on a closed one would be in doubt. */
  get isReusable() {
    return this.#socket.writable && this.#reader.isQuiet && performance.now() < this.#reusableUntil
  }

  /** @param {number} timeoutMs */
  async awaitOpen(timeoutMs) {
    const opened = once(this.#socket, this.#socket instanceof tls.TLSSocket ? 'secureConnect' : 'connect')
    const deadline = setDeadline(this.#expire, timeoutMs)
    await opened.finally(() => clearTimeout(deadline))
    this.#socket.setNoDelay().unref() // Not earlier, because each address of a host gets a new handle.
    this.localPort = `${this.#socket.localPort}`
  }

  /**
   * Sends a request, and reads its response.
   * @param {string | Buffer} request
   * @param {number} timeoutMs
   * @param {AbortSignal} [signal] It closes the sending half, which tells the node that a poll is over.
   *   A response that is on its way still arrives.
   */
  async exchange(request, timeoutMs, signal) {
    this.#socket.write(request)
    const closeSendingHalf = () => this.#socket.end()
    if (signal?.aborted) closeSendingHalf()
    signal?.addEventListener('abort', closeSendingHalf)
    const deadline = setDeadline(this.#expire, timeoutMs)
    try {
      const response = await this.#reader.read()
      this.#reusableUntil = response.keepAlive ? performance.now() + maxIdleMsAfter(response) : 0
      return response
    } finally {
      clearTimeout(deadline)
      signal?.removeEventListener('abort', closeSendingHalf)
    }
  }

  close() {
    this.#socket.destroy()
  }
}

/**
 * A proxy may say when it will hang up. A request that crosses that would be in doubt, so this stays clear.
 * @param {import('./response.js').HttpResponse} response
 */
function maxIdleMsAfter({headers}) {
  const match = /\btimeout\s*=\s*(\d{1,9})/i.exec(headers.get('keep-alive') ?? '')
  if (!match) return MAX_IDLE_MS
  const timeoutMs = 1000 * Number(match[1])
  return Math.min(Math.max(timeoutMs - 1000, timeoutMs / 2), MAX_IDLE_MS)
}

/**
 * Returns the options by which a connection goes on to the next address of a name, whatever flags the program
 * has. Programs turn that off so that a slow address keeps its time. So a silent one then takes the whole
 * timeout, and the next try avoids it.
 */
function tryingEachAddress() {
  if (net.getDefaultAutoSelectFamily?.()) return {}
  return {autoSelectFamily: true, autoSelectFamilyAttemptTimeout: LONGEST_TIMER_MS}
}

exports.Connection = Connection
