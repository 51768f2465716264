// Reads HTTP/1.1 responses. It replaces node:http, whose streams and agent took half of a worker's CPU.
'use strict'

const MAX_HEAD_BYTES = 65_536

/** @typedef {{status: number, headers: Map<string, string>, body: string, keepAlive: boolean}} HttpResponse */

/** Collects the bytes of a connection, and parses them. */
class ResponseReader {
  /** @type {Buffer[]} */
  #chunks = []
  #size = 0
  #hasEnded = false
  /** @type {Error | undefined} */
  #error
  /** @type {(value?: unknown) => void} */
  #wake = () => {}

  /** Whether the connection is open, and has sent nothing that is unread. */
  get isQuiet() {
    return !this.#hasEnded && this.#size === 0
  }

  /** @param {Buffer} chunk */
  push(chunk) {
    this.#chunks.push(chunk)
    this.#size += chunk.length
    this.#wake()
  }

  /** @param {Error} [error] */
  end(error) {
    this.#hasEnded = true
    this.#error ??= error
    this.#wake()
  }

  /**
   * Returns the next response, with the names of its headers in lower case.
   * @returns {Promise<HttpResponse>}
   */
  async read() {
    while (this.#size === 0) await this.#more()
    if (this.#joined()[0] === 0) throw new Error('E_BAD_PROTOCOL') // NSQ's frames begin with their size.
    const [first, ...lines] = (await this.#until('\r\n\r\n')).split('\r\n')
    const status = numberIn(first, /^HTTP\/1\.[01] (\d{3})\b/, 10)
    if (status < 200) return this.read()
    const headers = new Map()
    for (const line of lines) {
      const colon = line.indexOf(':')
      headers.set(line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim())
    }
    const body = status === 204 || status === 304 ? '' : `${await this.#body(headers)}`
    const keepAlive = first.startsWith('HTTP/1.1') && !/close/i.test(headers.get('connection') ?? '')
    return {status, headers, body, keepAlive}
  }

  /** @param {Map<string, string>} headers */
  #body(headers) {
    if (headers.has('transfer-encoding')) return this.#chunked()
    const length = headers.get('content-length')
    return length === undefined ? this.#rest() : this.#take(numberIn(length, /^(\d{1,10})$/, 10))
  }

  async #chunked() {
    const parts = []
    for (;;) {
      const size = numberIn(await this.#until('\r\n'), /^([\da-f]{1,16})\b/i, 16)
      if (size === 0) break
      parts.push((await this.#take(size + 2)).subarray(0, size))
    }
    while (await this.#until('\r\n')) {} // These lines are trailers.
    return Buffer.concat(parts)
  }

  async #rest() {
    while (!this.#hasEnded || this.#error) await this.#more()
    return this.#take(this.#size)
  }

  /** @param {string} delimiter */
  async #until(delimiter) {
    for (;;) {
      const end = this.#joined().indexOf(delimiter)
      if (end >= 0) return (await this.#take(end + delimiter.length)).toString('latin1', 0, end)
      if (this.#size > MAX_HEAD_BYTES) throw new Error('the head of the response is too long')
      await this.#more()
    }
  }

  /** @param {number} size */
  async #take(size) {
    while (this.#size < size) await this.#more()
    const all = this.#joined()
    this.#size -= size
    this.#chunks = this.#size > 0 ? [all.subarray(size)] : []
    return all.subarray(0, size)
  }

  #joined() {
    if (this.#chunks.length !== 1) this.#chunks = [Buffer.concat(this.#chunks)]
    return this.#chunks[0]
  }

  #more() {
    if (this.#hasEnded) throw this.#error ?? new Error('the connection ended before the response did')
    return new Promise(resolve => {
      this.#wake = resolve
    })
  }
}

/**
 * @param {string} text
 * @param {RegExp} pattern Its first group has the digits.
 * @param {number} base
 */
function numberIn(text, pattern, base) {
  const match = pattern.exec(text)
  if (!match) throw new Error(`the response is not HTTP: ${JSON.stringify(text.slice(0, 40))}`)
  return Number.parseInt(match[1], base)
}

module.exports = {ResponseReader}
