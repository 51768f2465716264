'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {setTimeout: sleep} = require('node:timers/promises')
const {isDeepStrictEqual} = require('node:util')
const {Postpone, Reject, Retry} = require('nsqmesh')
const {Rig, blockEventLoop, wait} = require('./harness.js')

const ignore = () => {}
const throwing = value => () => Promise.reject(value)

function charge() {
  throw Object.assign(new Error('no database'), {code: 'ECONNREFUSED', headers: {authorization: 'secret'}})
}

function bill() {
  try {
    charge()
  } catch (cause) {
    throw new RangeError(`${'错\ud800'.repeat(100_000)}the end`, {cause})
  }
}

function* generator() {}

test('a slow job holds up no other, and nothing is prefetched', async t => {
  const rig = await Rig.withNode(t)
  const running = []
  let isReleased = false
  await rig.put('slow', ...Array(20).fill('quick'))
  const handler = job => job.text === 'slow' && running.push(job) && wait(() => isReleased)
  await rig.client().work('t', 'c', handler, {concurrency: 2})
  await rig.awaitCount('finish', 20)
  await rig.put(...Array(5).fill('slow'))
  await wait(() => running.length === 2)
  assert.deepEqual([await rig.count('in_flight'), await rig.count('finish')], [2, 20])
  isReleased = true
  await rig.awaitCount('finish', 26)
})

test('one poll serves all handlers, and finishes share requests', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  await rig.put(...'x'.repeat(50))
  await rig.client(proxy.address).work('t', 'c', ignore, {concurrency: 50, name: 'billing-1'})
  await rig.awaitCount('finish', 50)
  assert.ok(proxy.requests('/finish').length < 25)
  const idle = {topic: 't', channel: 'c', client_id: 'billing-1', timeout: '60000ms', max: '50', wait: '5s'}
  await wait(() => isDeepStrictEqual(proxy.seen.at(-1).query, idle))
})

for (const [handler, route, delay, error] of [
  [throwing(new Retry('busy', 600_000)), '/fail', '600000ms', /^busy$/],
  [throwing(new Retry('busy', {delayMs: 600_000, cause: 'full'})), '/fail', '600000ms', /^full; then busy$/],
  [throwing(new Reject('negative total')), '/reject', undefined, /^negative total$/],
  [throwing(new Postpone(600_000)), '/postpone', '600000ms', /^$/],
  [job => job.json(), '/fail', undefined, /^SyntaxError: /],
  [() => charge(), '/fail', undefined, /no database\n +at charge/],
  [throwing(undefined), '/fail', undefined, /^undefined$/],
  [
    throwing(Object.defineProperty(new Error(), 'cause', {get: charge})),
    '/fail',
    undefined,
    /cannot be printed/,
  ],
  [throwing(new AggregateError([new TypeError('first')])), '/fail', undefined, /^TypeError: first; then/],
  [() => generator(), '/fail', undefined, /must not be a generator/],
]) {
  test(`a handler sends its job to ${route} with the error ${error}`, async t => {
    const rig = await Rig.withNode(t)
    const proxy = await rig.proxy()
    await rig.put('x')
    await rig.client(proxy.address).work('t', 'c', handler)
    const {query} = await wait(() => proxy.requests(route)[0])
    assert.equal(query.delay, delay)
    assert.match(query.error ?? '', error)
    await rig.awaitCount('in_flight', 0)
    await rig.awaitCount('deferred', route === '/reject' ? 0 : 1)
    assert.deepEqual(proxy.requests('/finish'), [])
  })
}

test('an error arrives with its cause first and its whole trace, but without its properties', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  await rig.put('x')
  await rig.client(proxy.address).work('t', 'c', bill)
  assert.match(await rig.awaitError(), /^Error \[ECONNREFUSED\]: no database; then RangeError: 错/)
  for (const text of [await rig.awaitTrace(), rig.logs[0]]) {
    assert.match(text, /the end\n +at bill.*Caused by: .*at charge/s)
    assert.doesNotMatch(text, /secret/)
  }
  assert.ok(proxy.requests('/fail')[0].url.length < 7000)
})

test('a node of the last release gets finishes and errors', async t => {
  const rig = await Rig.withNode(t, [], process.env.NSQMESH_TEST_LAST_RELEASE)
  const mesh = rig.client()
  await mesh.publishMany('t', ['good', 'bad'])
  await mesh.work('t', 'c', job => job.text === 'good' || bill())
  assert.match(await rig.awaitError(), /no database/)
  await rig.awaitCount('finish', 1)
  await mesh.close()
  assert.equal(rig.logs.length, 1)
})

test('jobs are touched while a handler waits, and between handlers that block', async t => {
  const rig = await Rig.withNode(t)
  await rig.put('waits', ...Array(20).fill('blocks'))
  const handler = job => (job.text === 'waits' ? sleep(8000) : blockEventLoop(400))
  await rig.client().work('t', 'c', handler, {concurrency: 21, msgTimeoutMs: 6000})
  await rig.awaitCount('finish', 21)
  assert.equal(await rig.count('timeout'), 0)
})

test('a failed touch is repeated before the next is due', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/touch'] = ({respond}) => respond(502)
  await rig.put('x')
  const handler = () => wait(() => proxy.requests('/touch')[1])
  await rig.client(proxy.address).work('t', 'c', handler, {msgTimeoutMs: 12_000})
  await rig.awaitCount('finish', 1)
  assert.deepEqual(rig.logs, [])
})

test('a loss by a blocked event loop names msgTimeoutMs', async t => {
  const rig = await Rig.withNode(t)
  await rig.put(...'xyz') // On a busy machine, the node's timer may be late too.
  await rig.client().work('t', 'c', () => rig.logs.length > 0 || blockEventLoop(2500), {msgTimeoutMs: 1000})
  await rig.awaitLog('raise msgTimeoutMs')
})

test('an answer is repeated, and that is no loss', async t => {
  for (const fault of [({loseResponse}) => loseResponse(), ({respond}) => respond(429)]) {
    const rig = await Rig.withNode(t)
    const proxy = await rig.proxy()
    proxy.faults['/finish'] = fault
    await rig.put('x')
    const worker = await rig.client(proxy.address).work('t', 'c', ignore)
    await rig.awaitCount('finish', 1)
    await worker.stop()
    assert.deepEqual([proxy.requests('/finish').length, rig.logs], [2, []])
  }
})

test('a started worker never gives up', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  await rig.client(proxy.address).work('t', 'c', ignore)
  for (const [i, status] of [401, 404, 503].entries()) {
    proxy.faults['/receive'] = ({respond}) => respond(status)
    await wait(() => rig.logs.filter(line => line.includes('keeps trying')).length > i)
    await rig.put('x')
    await rig.awaitCount('finish', i + 1)
  }
})

test('a handler that would not run is refused', async t => {
  const mesh = (await Rig.withNode(t)).client()
  for (const handler of [generator, undefined]) await assert.rejects(mesh.work('t', 'c', handler), TypeError)
})
