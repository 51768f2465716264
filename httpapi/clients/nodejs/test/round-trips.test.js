// A finish brings the next jobs, without holding up anything else.
'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {Socket} = require('node:net')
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
