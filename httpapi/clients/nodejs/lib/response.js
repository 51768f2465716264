// Reads HTTP/1.1 responses. It replaces node:http, whose streams and agent took half of a worker's CPU.
'use strict'

const MAX_HEAD_BYTES = 65_536

/** @typedef {{status: number, headers: ReadonlyMap<string, string>, keepAlive: boolean}} Head */
/** @typedef {Head & {body: string}} HttpResponse */

/**
 * A part of the parser, which yields while it lacks bytes. Async functions would cost a promise for each part.
 * @template T
 * @typedef {Generator<undefined, T>} Parsing
 */

const NO_BYTES = Buffer.alloc(0)
const END_OF_LINE = Buffer.from('\r\n')
const END_OF_HEAD = Buffer.from('\r\n\r\n')

/** Collects the bytes of a connection, and parses them. */
class ResponseReader {
  /**
   * The unread bytes are those of `#first` from `#offset` on, and then those of `#later`.
   * @type {Buffer}
   */
  #first = NO_BYTES
  #offset = 0
  /** @type {Buffer[]} */
  #later = []
  #size = 0
  #hasEnded = false
  /** @type {Error | undefined} */
  #error
  /** @type {(() => void) | undefined} */
  #resume

  /** Whether the connection is open, and has sent nothing that is unread. */
  get isQuiet() {
    return !this.#hasEnded && this.#size === 0
  }

  /** @param {Buffer} chunk It may be overwritten after the call. */
  push(chunk) {
    const isFirst = this.#size === 0
    if (isFirst) this.#setFirst(chunk)
    else this.#later.push(Buffer.from(chunk))
    this.#size += chunk.length
    this.#resume?.()
    if (this.#size === 0) this.#setFirst(NO_BYTES)
    else if (isFirst) this.#setFirst(Buffer.from(chunk.subarray(this.#offset)))
  }

  /** @param {Error} [error] */
  end(error) {
    this.#hasEnded = true
    this.#error ??= error
    this.#resume?.()
  }

  /**
   * Returns the next response, with the names of its headers in lower case.
   * @returns {Promise<HttpResponse>}
   */
  read() {
    return new Promise((resolve, reject) => {
      const parsing = this.#response()
      this.#resume = () => {
        try {
          const step = parsing.next()
          if (!step.done) return
          resolve(step.value)
        } catch (error) {
          reject(error)
        }
        this.#resume = undefined
      }
      if (!this.isQuiet) this.#resume()
    })
  }

  /** @returns {Parsing<HttpResponse>} */
  *#response() {
    for (;;) {
      while (this.#size === 0) yield this.#demandMore()
      if (this.#joined()[this.#offset] === 0) throw new Error('E_BAD_PROTOCOL') // NSQ's frames begin with their size.
      const {status, headers, keepAlive} = headOf(yield* this.#until(END_OF_HEAD))
      if (status < 200) continue
      const body = status === 204 || status === 304 ? '' : yield* this.#body(headers)
      return {status, headers, body, keepAlive}
    }
  }

  /**
   * @param {Head['headers']} headers
   * @returns {Parsing<string>}
   */
  *#body(headers) {
    if (headers.has('transfer-encoding')) return yield* this.#chunked()
    const length = headers.get('content-length')
    if (length === undefined) while (!this.#hasEnded || this.#error) yield this.#demandMore()
    const size = length === undefined ? this.#size : numberIn(length, /^(\d{1,10})$/, 10)
    while (this.#size < size) yield this.#demandMore()
    const start = this.#take(size)
    return this.#first.toString('utf8', start, start + size)
  }

  /** @returns {Parsing<string>} */
  *#chunked() {
    const parts = []
    for (;;) {
      const size = numberIn(yield* this.#until(END_OF_LINE), /^([\da-f]{1,16})\b/i, 16)
      if (size === 0) break
      while (this.#size < size + 2) yield this.#demandMore()
      const start = this.#take(size + 2)
      parts.push(Buffer.from(this.#first.subarray(start, start + size)))
    }
    while (yield* this.#until(END_OF_LINE)) {} // These lines are trailers.
    return Buffer.concat(parts).toString()
  }

  /**
   * @param {Buffer} delimiter
   * @returns {Parsing<string>}
   */
  *#until(delimiter) {
    for (;;) {
      const end = this.#joined().indexOf(delimiter, this.#offset)
      if (end >= 0)
        return this.#first.toString('latin1', this.#take(end + delimiter.length - this.#offset), end)
      if (this.#size > MAX_HEAD_BYTES) throw new Error('the head of the response is too long')
      yield this.#demandMore()
    }
  }

  /**
   * Marks bytes as read, and returns where they begin in `#first`.
   * @param {number} size
   */
  #take(size) {
    this.#joined()
    this.#size -= size
    this.#offset += size
    return this.#offset - size
  }

  #joined() {
    if (this.#later.length > 0) {
      this.#setFirst(Buffer.concat([this.#first.subarray(this.#offset), ...this.#later.splice(0)]))
    }
    return this.#first
  }

  /** @param {Buffer} bytes */
  #setFirst(bytes) {
    this.#first = bytes
    this.#offset = 0
  }

  /** @returns {undefined} */
  #demandMore() {
    if (this.#hasEnded) throw this.#error ?? new Error('the connection ended before the response did')
  }
}

/**
 * Within a second, most responses have the same head.
 * @type {{text: string, head: Head} | undefined}
 */
let last

/** @param {string} text */
function headOf(text) {
  if (text === last?.text) return last.head
  const [first, ...lines] = text.split('\r\n')
  const status = numberIn(first, /^HTTP\/1\.[01] (\d{3})\b/, 10)
  const headers = new Map()
  for (const line of lines) {
    const colon = line.indexOf(':')
    headers.set(line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim())
  }
  const keepAlive = first.startsWith('HTTP/1.1') && !/close/i.test(headers.get('connection') ?? '')
  last = {text, head: {status, headers, keepAlive}}
  return last.head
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

exports.ResponseReader = ResponseReader
