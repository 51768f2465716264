'use strict'

const assert = require('node:assert/strict')
const {createRequire} = require('node:module')
const {test} = require('node:test')
const {setImmediate: nextTurn} = require('node:timers/promises')

const {ResponseReader} = createRequire(require.resolve('nsqmesh'))('./response.js')

const DELIMITED = [
  'HTTP/1.1 200 OK\r\nContent-Length: 12\r\n\r\nhé!o\r\nworld',
  'HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200\r\ncontent-length:12\r\n\r\nhé!o\r\nworld',
  'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;x=y\r\nh\r\nB\r\né!o\r\nworld\r\n0\r\nTrailer: z\r\n\r\n',
]

function readWhole(text, error) {
  const reader = new ResponseReader()
  reader.push(Buffer.from(text))
  reader.end(error)
  return reader.read()
}

test('a response is read to its end however it is split, and a part of it is an error', async () => {
  for (const data of DELIMITED.map(text => Buffer.from(text))) {
    for (let size = 1; size < data.length; size++) {
      const reader = new ResponseReader()
      const response = reader.read()
      for (let at = 0; at < data.length; at += size) await nextTurn(reader.push(data.subarray(at, at + size)))
      const {status, body, keepAlive} = await response
      assert.deepEqual([status, body, keepAlive, reader.isQuiet], [200, 'hé!o\r\nworld', true, true])
      await assert.rejects(readWhole(data.subarray(0, size)), /ended before/)
    }
  }
})

test('the buffer of a read may be overwritten, and later responses wait for their turn', async () => {
  const data = Buffer.from(DELIMITED.join(''))
  for (let size = 1; size <= data.length; size++) {
    const [reader, shared] = [new ResponseReader(), Buffer.alloc(size)]
    const first = reader.read()
    for (let at = 0; at < data.length; at += size) {
      reader.push(shared.subarray(0, data.copy(shared, 0, at)))
      shared.fill('x')
    }
    reader.end()
    for (const {body} of [await first, await reader.read(), await reader.read()]) {
      assert.equal(body, 'hé!o\r\nworld')
    }
  }
  for (let size = 1; size < DELIMITED[2].length; size++) {
    const [reader, chunked] = [new ResponseReader(), Buffer.from(DELIMITED[2])]
    const response = reader.read()
    for (const part of [chunked.subarray(0, size), chunked.subarray(size)]) {
      reader.push(part)
      part.fill('x')
    }
    assert.equal((await response).body, 'hé!o\r\nworld')
  }
})

test('a response can end its connection', async () => {
  for (const head of ['1.0 200', '1.1 200\r\nContent-Length: 2\r\nConnection: Close']) {
    const {body, keepAlive} = await readWhole(`HTTP/${head}\r\n\r\nOK`)
    assert.deepEqual([body, keepAlive], ['OK', false])
  }
  await assert.rejects(readWhole('HTTP/1.0 200\r\n\r\nOK', new Error('reset')), /reset/)
})

test('an endless head is refused', () => assert.rejects(readWhole('x'.repeat(70_000)), /too long/))

test('fuzzed responses are read or refused', async () => {
  let seed = 1
  const below = limit => {
    seed = (seed * 48271) % 2147483647
    return seed % limit
  }
  for (let i = 0; i < 10_000; i++) {
    let text = DELIMITED[below(3)]
    for (let changes = 1 + below(3); changes > 0; changes--) {
      const at = below(text.length)
      const insert = ['\r\n', '-', '9'.repeat(15), String.fromCharCode(below(256))][below(4)]
      text = text.slice(0, at) + insert + text.slice(at + below(3))
    }
    await readWhole(text).then(
      ({body}) => assert.ok(body.length < text.length),
      ({message}) => assert.match(message, /not HTTP|ended before|E_BAD_PROTOCOL/),
    )
  }
})
