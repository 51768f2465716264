// A finish brings the next jobs, without holding up anything else.
'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {Socket} = require('node:net')
const {setImmediate: nextTurn} = require('node:timers/promises')
const {Rig, blockEventLoop, wait} = require('./harness.js')

async function withBacklog(t, count, program) {
  const rig = await Rig.withNode(t, [], program)
  const proxy = await rig.proxy()
  await rig.setPolicy({'max-attempts': '1'})
  await rig.put(...Array(count).fill('x'))
  await wait(async () => (await rig.stats()).depth === count)
  return {rig, proxy, mesh: rig.client(proxy.address)}
}

test('a busy worker needs one request for each job', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 20)
  const seen = []
  await mesh.work('t', 'c', async job => {
    seen.push([proxy.requests('/receive').length, await rig.count('in_flight'), job.lastAttempt])
  })
  await rig.awaitCount('finish', 20)
  assert.deepEqual(seen, Array(20).fill([1, 1, true]))
  assert.equal(proxy.seen[0].query.brief, 'true')
})

test('a finish goes alone while a poll waits', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 1)
  const handler = () => new Promise(resolve => Object.assign(proxy.faults, {'/receive': resolve}))
  await mesh.work('t', 'c', handler, {concurrency: 2})
  await rig.awaitCount('finish', 1)
  await proxy.requests('/receive').at(-1).passOn()
  assert.deepEqual(proxy.requests('/finish')[0].query, {})
})

test('a finish asks for jobs beside a poll, if the last poll came back full', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 1)
  const ends = []
  const hold = () => new Promise(resolve => Object.assign(proxy.faults, {'/receive': resolve}))
  const handler = () => new Promise(resolve => ends.push(resolve))
  await mesh.work('t', 'c', handler, {concurrency: 2})
  await rig.put('fills the poll')
  await wait(() => ends.length === 2)
  const held = hold()
  proxy.faults['/finish'] = ({respond}) => respond(200, '{"stale": []}')
  ends[0]()
  await held
  ends[1]()
  await rig.awaitCount('finish', 1)
  await (await held).passOn()
  assert.equal(proxy.requests('/finish')[1].query.next, '1')
})

test('a finish overtakes one that waits unusually long', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 2)
  const held = new Promise(resolve => Object.assign(proxy.faults, {'/finish': resolve}))
  let runs = 0
  await mesh.work('t', 'c', () => (runs++ === 0 ? nextTurn() : held), {concurrency: 2})
  await rig.awaitCount('finish', 1)
  await (await held).passOn()
  await rig.awaitCount('finish', 2)
  assert.deepEqual(
    proxy.requests('/finish').map(({query}) => query.next),
    ['1', undefined],
  )
})

test('a job whose response has lain unread is touched before it begins', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const now = performance.now.bind(performance)
  let blockedMs = 0
  t.mock.method(performance, 'now', () => now() + blockedMs)
  const touches = []
  const handler = () => touches.push(proxy.requests('/touch').at(-1)?.body.length > 0)
  await rig.client(proxy.address).work('t', 'c', handler, {msgTimeoutMs: 600_000})
  await rig.put('quiet')
  await rig.awaitCount('finish', 1)
  const poll = await new Promise(resolve => Object.assign(proxy.faults, {'/receive': resolve}))
  await rig.put('late')
  blockedMs = 200_000
  await poll.passOn()
  await rig.awaitCount('finish', 2)
  assert.deepEqual(touches, [false, true])
})

test('no handler begins until a touch that is due has been answered', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 1)
  const timers = t.mock.method(globalThis, 'setInterval')
  const events = []
  let release
  const released = new Promise(resolve => {
    release = resolve
  })
  await mesh.work('t', 'c', job => events.push(job.text) && released, {concurrency: 2, msgTimeoutMs: 600_000})
  await wait(() => events.length === 1)
  const now = performance.now.bind(performance)
  t.mock.method(performance, 'now', () => now() + 200_000)
  const held = new Promise(resolve => Object.assign(proxy.faults, {'/touch': resolve}))
  timers.mock.calls.find(call => call.arguments[1] === 5000).arguments[0]()
  const touch = await held
  await rig.put('next')
  await rig.awaitCount('in_flight', 2)
  await rig.stats() // Meanwhile the worker gets the job.
  events.push('touched')
  await touch.passOn()
  release()
  await rig.awaitCount('finish', 2)
  assert.deepEqual(events, ['x', 'touched', 'next'])
})

test('a finish goes alone during a stop', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 2)
  await mesh.work('t', 'c', () => void mesh.close())
  await mesh.run()
  assert.deepEqual([proxy.requests('/finish')[0].query, await rig.count('postpone')], [{}, 0])
})

test('a job that a finish brings after the stop goes back', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 2)
  const ran = []
  proxy.faults['/finish'] = ({passOn}) => Promise.all([mesh.close(), passOn()])
  await mesh.work('t', 'c', job => ran.push(job))
  await mesh.run()
  assert.deepEqual([ran.length, await rig.count('postpone'), await rig.nextAttempt()], [1, 1, 1])
})

test('a repeated finish asks for no jobs', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 2)
  proxy.faults['/finish'] = ({respond}) => respond(503)
  await mesh.work('t', 'c', String)
  await rig.awaitCount('finish', 2)
  assert.deepEqual(
    proxy.requests('/finish').map(({query}) => query.next),
    ['1', undefined, '1'],
  )
})

test('a finish goes alone while other jobs wait for their turn', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 20)
  await mesh.work('t', 'c', () => blockEventLoop(20), {concurrency: 10})
  await rig.awaitCount('finish', 20)
  assert.deepEqual(proxy.requests('/finish')[0].query, {})
})

test('a finish that has waited leaves before the next handler begins', async t => {
  const {rig, proxy, mesh} = await withBacklog(t, 3)
  const write = t.mock.method(Socket.prototype, 'write')
  const isOwnFinish = ({this: socket, arguments: [data]}) =>
    `${data}`.startsWith('POST /finish') && proxy.address.endsWith(`:${socket.remotePort}`)
  const finishes = []
  async function handler() {
    finishes.push(write.mock.calls.filter(isOwnFinish).length)
    if (finishes.length !== 2) return
    const first = await new Promise(resolve => Object.assign(proxy.faults, {'/finish': resolve}))
    setImmediate(first.passOn)
  }
  await mesh.work('t', 'c', handler, {concurrency: 2})
  await rig.awaitCount('finish', 3)
  assert.equal(finishes[2], 2)
})

test('a node of the last release works off a backlog', async t => {
  const {rig, mesh} = await withBacklog(t, 20, process.env.NSQMESH_TEST_LAST_RELEASE)
  await mesh.work('t', 'c', String)
  await rig.awaitCount('finish', 20)
  assert.deepEqual(rig.logs, [])
})
