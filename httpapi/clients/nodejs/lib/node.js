'use strict'

const http = require('node:http')
const https = require('node:https')
const {setImmediate: nextTurn} = require('node:timers/promises')
const {urlToHttpOptions} = require('node:url')
const {version} = require('../package.json')
const {failureOf, resultOf} = require('./request.js')
const {setDeadline} = require('./timers.js')

/** @import {Request, Response} from './request.js' */

// Firewalls and load balancers forget idle connections, often after a minute and without a word.
const MAX_IDLE_MS = 50_000

// For this long after a response, the node's connections are taken to be open.
const FRESH_MS = 20

/** An address of the mesh, with its pool of connections. */
class Node {
  #isSecure
  #agent
  #options
  #path
  /** Whether the node saw the last poll come from our own port, so that no proxy is in between. */
  #isDirect = false
  #respondedAt = 0

  /**
   * @param {URL} url
   * @param {import('./settings.js').Settings} settings
   */
  constructor(url, {tls, token}) {
    this.#path = url.pathname.replace(/\/+$/, '')
    this.name = url.origin + this.#path
    this.#isSecure = url.protocol === 'https:'
    const pool = {keepAlive: true, timeout: MAX_IDLE_MS}
    this.#agent = this.#isSecure ? new https.Agent({...tls, ...pool}) : new http.Agent(pool)
    const {protocol, hostname, port} = urlToHttpOptions(url)
    const headers = {
      'User-Agent': `nsqmesh-nodejs/${version}`,
      'Content-Type': 'application/octet-stream',
      'Accept-Encoding': 'identity',
      ...(token && {Authorization: `Bearer ${token}`}),
    }
    this.#options = {protocol, hostname, port, headers, method: 'POST', agent: this.#agent}
  }

  /**
   * Tries a request once, and rejects with a FailedTry.
   * @param {Request} request
   * @param {number} timeoutMs
   * @returns {Promise<Response>}
   */
  async send(request, timeoutMs) {
    if (!request.idempotent && performance.now() - this.#respondedAt > FRESH_MS)
      await noticeClosedConnections()
    const path = `${this.#path}/${request.route}?${new URLSearchParams(request.query)}`
    const outgoing = (this.#isSecure ? https : http).request({...this.#options, path})
    const expire = () => outgoing.destroy(new Error('timed out'))
    let deadline = setDeadline(expire, timeoutMs)
    let localPort = 0 // It is 0 until the request has a connection.
    this.#onceConnected(outgoing, socket => {
      localPort = socket.localPort ?? -1
      clearTimeout(deadline)
      deadline = setDeadline(expire, timeoutMs + (request.waitMs ?? 0))
    })
    // A proxy may take a half-closed connection for a lost client, and drop a response with jobs.
    // So a poll through a proxy runs to its end.
    if (request.waitMs && request.signal && this.#isDirect) closeSendingHalfOnAbort(outgoing, request.signal)

    const {incoming, body} = await exchange(outgoing, request.body)
      .catch(error => {
        this.disconnect() // The other connections are probably broken too.
        throw failureOf(error, localPort !== 0)
      })
      .finally(() => clearTimeout(deadline))
    this.#respondedAt = performance.now()
    const {statusCode = 0, headers} = incoming
    if (request.route === 'receive') this.#isDirect = Number(headers['x-nsqmesh-client-port']) === localPort
    return {result: resultOf(request, statusCode, body), headers, resent: false}
  }

  /** Closes the idle connections. */
  disconnect() {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy()
  }

  /**
   * @param {http.ClientRequest} outgoing
   * @param {(socket: import('node:net').Socket) => void} callback
   */
  #onceConnected(outgoing, callback) {
    outgoing.on('socket', socket => {
      if (!outgoing.reusedSocket)
        socket.once(this.#isSecure ? 'secureConnect' : 'connect', () => callback(socket))
      else if (socket.writable) callback(socket)
    })
  }
}

/**
 * Lets the event loop read its sockets once. If it was blocked, the pool may still have a connection that the
 * node has closed, and a publish on that one would be in doubt.
 */
async function noticeClosedConnections() {
  await nextTurn() // This one may end before the sockets are read.
  await nextTurn()
}

/**
 * Sends a request, and reads its whole response.
 * @param {http.ClientRequest} outgoing
 * @param {Buffer | string | undefined} body
 * @returns {Promise<{incoming: http.IncomingMessage, body: string}>}
 */
function exchange(outgoing, body) {
  return new Promise((resolve, reject) => {
    outgoing.on('error', reject).on('response', incoming => {
      /** @type {Buffer[]} */
      const chunks = []
      incoming.on('error', reject).on('data', chunk => chunks.push(chunk))
      incoming.on('end', () => resolve({incoming, body: Buffer.concat(chunks).toString()}))
    })
    outgoing.end(body)
  })
}

/**
 * Tells the node that a poll is over. A response that is on its way still arrives.
 * @param {http.ClientRequest} poll
 * @param {AbortSignal} signal
 */
function closeSendingHalfOnAbort(poll, signal) {
  const end = () => (poll.writableFinished ? poll.socket?.end() : poll.once('finish', end))
  const forget = () => signal.removeEventListener('abort', end)
  signal.addEventListener('abort', end)
  poll.on('response', forget).on('error', forget)
}

module.exports = {Node}
