'use strict'

const {once} = require('node:events')
const net = require('node:net')
const tls = require('node:tls')
const {ResponseReader} = require('./response.js')
const {setDeadline} = require('./timers.js')

// Firewalls and load balancers forget idle connections, often after a minute and without a word.
const MAX_IDLE_MS = 50_000

// Node.js 20 gives each address of a name this long, unless it is the last.
const USUAL_ATTEMPT_MS = 250

/** A connection that carries one request at a time. Only a request's deadline keeps the process alive. */
class Connection {
  localPort = ''
  /**
   * The address that has accepted the connection.
   * @type {string | undefined}
   */
  address
  #socket
  #reader = new ResponseReader()
  #reusableUntil = 0
  #expire = () => this.#socket.destroy(new Error('timed out'))

  /**
   * @param {URL} url
   * @param {tls.ConnectionOptions | undefined} tlsOptions
   * @param {import('./addresses.js').Addresses} addresses
   * @param {number} timeoutMs The time that the connection has to open.
   */
  constructor({protocol, hostname, port}, tlsOptions, addresses, timeoutMs) {
    const host = hostname.replace(/^\[|\]$/g, '')
    const servername = net.isIP(host) ? undefined : host
    const {lookup} = addresses
    const eachInTurn = tryingEachAddress(timeoutMs)
    this.#socket =
      protocol === 'https:'
        ? tls.connect({servername, ...eachInTurn, ...tlsOptions, host, port: Number(port || 443), lookup})
        : net.connect({...eachInTurn, host, port: Number(port || 80), lookup})
    this.#socket.on('connectionAttemptTimeout', address => addresses.avoid(address))
    this.#socket.once('connect', () => {
      this.address = this.#socket.remoteAddress
    })
    this.#socket.on('data', chunk => this.#reader.push(chunk))
    this.#socket.on('error', error => this.#reader.end(error))
    for (const event of ['end', 'close']) this.#socket.on(event, () => this.#reader.end())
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
      this.#reusableUntil = response.keepAlive ? performance.now() + MAX_IDLE_MS : 0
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
 * Returns the options by which a connection goes through the addresses of a name, whatever flags the program
 * has. Programs turn that off, or allow each address more time, for the sake of slow networks. So an address
 * then gets as much as the timeout can spare.
 * @param {number} timeoutMs
 */
function tryingEachAddress(timeoutMs) {
  const chosenMs = net.getDefaultAutoSelectFamily?.()
    ? net.getDefaultAutoSelectFamilyAttemptTimeout()
    : Infinity
  const sparedMs = Math.max(Math.ceil(timeoutMs / 4), USUAL_ATTEMPT_MS)
  return {autoSelectFamily: true, autoSelectFamilyAttemptTimeout: Math.min(chosenMs, sparedMs)}
}

module.exports = {Connection}
