// These tests need no node, so make test runs them too.
'use strict'

const assert = require('node:assert/strict')
const {once} = require('node:events')
const http = require('node:http')
const {test} = require('node:test')
const {Client} = require('nsqmesh')

/** Makes one publish for each topic and status, and returns the producer and the number of each. */
async function epochsOf(t, calls) {
  const epochs = []
  const server = http.createServer((request, response) => {
    const [, status] = calls[epochs.length]
    epochs.push(new URL(request.url, 'http://node').searchParams.get('producer_epoch').split('.'))
    response.writeHead(status).end('OK')
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  const mesh = new Client(`127.0.0.1:${server.address().port}`, {timeoutMs: 600_000, retryForMs: 0})
  for (const [topic] of calls) await Promise.allSettled([mesh.publish(topic, 'x')])
  return epochs
}

test('only the next call for its topic gets the epoch of one that has failed in doubt', async t => {
  const calls = [504, 200, 200, 200].map((status, i) => [i === 1 ? 'other' : 't', status])
  const [failed, other, next, later] = await epochsOf(t, calls)
  assert.deepEqual([failed[1], next], ['0', [failed[0], '1']])
  assert.deepEqual([other[1], later[1]], ['0', '0'])
  assert.equal(new Set([failed[0], other[0], later[0]]).size, 3)
})

test('a call that was refused passes nothing on', async t => {
  const calls = [400, 200].map(status => ['t', status])
  const [refused, next] = await epochsOf(t, calls)
  assert.notEqual(refused[0], next[0])
})
