'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {once} = require('node:events')
const {setTimeout: sleep} = require('node:timers/promises')
const {Postpone} = require('nsqmesh')
const {Rig, blockEventLoop, wait} = require('./harness.js')

const LIMIT_ERROR = /^TimeoutError: the job ran longer than its time limit of 200 ms/
const LIMITED = {timeLimitMs: 200}

const interruption = job => once(job.signal, 'abort')

for (const thrown of [new Error('aborted'), new Postpone(0)]) {
  test(`${thrown.name} after the limit fails the job`, async t => {
    const rig = await Rig.withNode(t)
    await rig.put('x')
    await rig.client().work('t', 'c', job => interruption(job).then(() => Promise.reject(thrown)), LIMITED)
    assert.match(await rig.awaitError(), LIMIT_ERROR)
    assert.match(await rig.awaitTrace(), new RegExp(`then threw ${thrown.name}`))
    assert.equal(await rig.count('postpone'), 0)
  })
}

test('returning after the limit fails the job if the handler has its signal', async t => {
  const rig = await Rig.withNode(t)
  await rig.put('x')
  await rig.client().work('t', 'c', interruption, LIMITED)
  assert.match(await rig.awaitError(), LIMIT_ERROR)
  assert.match(await rig.awaitTrace(), /returned after its job.signal was aborted/)
  assert.equal(await rig.count('finish'), 0)
})

test('returning after the limit finishes the job if the handler has never asked', async t => {
  const rig = await Rig.withNode(t)
  await rig.put('x')
  await rig.client().work('t', 'c', () => sleep(3 * LIMITED.timeLimitMs), LIMITED)
  await rig.awaitCount('finish', 1)
})

test('a stuck handler keeps its place, and its result is ignored', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const jobs = []
  let isReleased = false
  await rig.put('stuck')
  await rig.client(proxy.address).work('t', 'c', job => jobs.push(job) && wait(() => isReleased), LIMITED)
  assert.match(await rig.awaitError(), LIMIT_ERROR)
  await rig.awaitLog('runs no job until one returns')
  assert.equal(jobs[0].lost, true)

  await rig.put('next')
  assert.equal(await rig.nextAttempt(), 1) // The worker has not taken it.
  isReleased = true
  await rig.put('last')
  await rig.awaitCount('finish', 1)
  assert.deepEqual([jobs.map(job => job.text), proxy.requests('/finish').length], [['stuck', 'last'], 1])
})

test('the limit goes on during a stop', async t => {
  const rig = await Rig.withNode(t)
  const jobs = []
  await rig.put('x')
  const worker = await rig.client().work('t', 'c', job => new Promise(() => jobs.push(job)), LIMITED)
  await wait(() => jobs[0])
  await worker.stop()
  assert.match(await rig.awaitError(), LIMIT_ERROR)
})

test('a stop that comes first gives the job back', async t => {
  const rig = await Rig.withNode(t)
  async function handler(job) {
    void worker.stop()
    await interruption(job)
    await sleep(2 * LIMITED.timeLimitMs)
    throw new Error('interrupted')
  }
  const worker = await rig.client().work('t', 'c', handler, {...LIMITED, stopTimeoutMs: 0})
  await rig.put('x')
  await rig.awaitCount('postpone', 1)
  assert.equal(await rig.nextAttempt(), 1)
})

test('a job is not to blame for an event loop that another has blocked', async t => {
  const rig = await Rig.withNode(t)
  await rig.put('good', 'blocks')
  await wait(async () => (await rig.stats()).depth === 2)
  async function handler({text, signal}) {
    if (text === 'blocks') return blockEventLoop(2500)
    for (let i = 0; i < 2; i++) await sleep(10, undefined, {signal})
  }
  await rig.client().work('t', 'c', handler, {timeLimitMs: 2000, concurrency: 2})
  await rig.awaitCount('finish', 2)
})

test('run throws if all handlers are stuck, and then ends the process', async t => {
  const rig = await Rig.withNode(t)
  await rig.put('x')
  const child = rig.runProgram(`
    import {setTimeout as sleep} from 'node:timers/promises'
    import {Client} from 'nsqmesh'
    const mesh = new Client(undefined, {logger: {warn() {}, error() {}}})
    await mesh.work('t', 'c', () => sleep(600_000), {timeLimitMs: 200})
    await mesh.run().catch(error => console.log(error.message))`)
  assert.match(await child.nextLine(), /are stuck/)
  await wait(() => child.exitCode === 1)
  assert.match(await rig.awaitError(), LIMIT_ERROR)
})

test('a signal ends a process that one stuck handler would keep alive', async t => {
  const rig = await Rig.withNode(t)
  await rig.put('x')
  const child = rig.runProgram(`
    import {setTimeout as sleep} from 'node:timers/promises'
    import {Client} from 'nsqmesh'
    const mesh = new Client(undefined, {logger: {warn() {}, error() {}}})
    await mesh.work('t', 'c', () => sleep(600_000), {timeLimitMs: 200, concurrency: 2})
    await mesh.run()`)
  await rig.awaitError()
  child.kill()
  await wait(() => child.exitCode === 1)
})

test('a job beyond the limit of a node of the last release is told, but not interrupted', async t => {
  const rig = await Rig.withNode(
    t,
    ['--msg-timeout=1s', '--max-msg-timeout=3s'],
    process.env.NSQMESH_TEST_LAST_RELEASE,
  )
  const jobs = []
  await rig.put('x') // On a busy machine, its first attempt may be lost by late touches.
  await rig.client().work('t', 'c', job => jobs.push(job) && wait(() => job.lost), {msgTimeoutMs: 2000})
  assert.match(await rig.awaitLog('--max-msg-timeout'), /job\.lost.*timeLimitMs/)
  assert.deepEqual([jobs[0].lost, jobs[0].signal.aborted], [true, false])
})

test('a job that is known to be lost is not begun', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const began = []
  proxy.faults['/touch'] = ({body, respond}) => {
    const stale = `${body}`.split('\n').map(receipt => ({receipt, cause: 'ended'}))
    respond(410, JSON.stringify({stale}))
  }
  await rig.put('first', 'second')
  await wait(async () => (await rig.stats()).depth === 2)
  const handler = job => began.push(job) === 1 && blockEventLoop(1100)
  await rig.client(proxy.address).work('t', 'c', handler, {concurrency: 2, msgTimeoutMs: 4000})
  await rig.awaitCount('finish', 2)
  assert.deepEqual([began[1].text, began[1].lost, proxy.requests('/postpone').length], ['second', false, 1])
})

test('an invalid limit is refused', async t => {
  const mesh = (await Rig.withNode(t)).client()
  for (const timeLimitMs of [0, -1, '60', Infinity, null]) {
    await assert.rejects(mesh.work('t', 'c', String, {timeLimitMs}), /timeLimitMs/)
  }
})
