'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {once} = require('node:events')
const {Socket} = require('node:net')
const {constants} = require('node:os')
const {setTimeout: sleep} = require('node:timers/promises')
const {Reject} = require('nsqmesh')
const {Rig, wait} = require('./harness.js')

for (const scheme of ['http', 'https']) {
  test(`an idle worker does not wait for its poll over ${scheme}`, async t => {
    const rig = await (scheme === 'https' ? Rig.withSecuredNode(t) : Rig.withNode(t))
    const {write} = Socket.prototype
    let polls = 0
    t.mock.method(Socket.prototype, 'write', function (data, ...more) {
      const isPoll = typeof data === 'string' && data.startsWith('POST /receive')
      if (isPoll) polls++
      return write.call(this, isPoll ? data.replace('wait=5s', 'wait=5m') : data, ...more)
    })
    const worker = await rig.client(rig.addresses[scheme], rig.login).work('t', 'c', String)
    await wait(() => polls === 2)
    let hasStopped = false
    worker.stop().then(() => {
      hasStopped = true
    })
    await wait(() => hasStopped)
    assert.deepEqual([polls, rig.logs], [2, []])
  })
}

for (const isDirect of [true, false]) {
  test(`jobs that cross the stop go back unrun, ${isDirect ? 'without' : 'behind'} a proxy`, async t => {
    const rig = await Rig.withNode(t)
    const proxy = await rig.proxy()
    proxy.posesAsNode = isDirect
    const ran = []
    const worker = await rig.client(proxy.address).work('t', 'c', job => ran.push(job))
    const poll = await new Promise(resolve => Object.assign(proxy.faults, {'/receive': resolve}))
    const stopped = worker.stop()
    await rig.put('x')
    await (isDirect ? wait(() => poll.socket.readableEnded) : sleep(200))
    const hasHungUp = poll.socket.readableEnded
    await poll.passOn()
    await stopped
    assert.deepEqual(
      [hasHungUp, ran, await rig.count('postpone'), await rig.nextAttempt()],
      [isDirect, [], 1, 1],
    )
  })
}

test('an interrupted job goes back, and keeps its attempt', async t => {
  const rig = await Rig.withNode(t)
  const jobs = []
  async function handler(job) {
    jobs.push(job)
    await once(job.signal, 'abort')
    throw new Reject('only because of the interruption')
  }
  await rig.put('x')
  const worker = await rig.client().work('t', 'c', handler, {stopTimeoutMs: 0})
  await wait(() => jobs[0])
  await worker.stop()
  assert.equal(await rig.nextAttempt(), 1)
})

test('a job goes back if its handler leaves its loop for the signal, and only then', async t => {
  const rig = await Rig.withNode(t)
  const jobs = {}
  async function handler(job) {
    jobs[job.text] = job
    if (job.text === 'done in time') job.signal.throwIfAborted()
    else await wait(() => jobs.looping?.signal.aborted)
  }
  await rig.put('done in time', 'looping', 'never asking')
  const worker = await rig.client().work('t', 'c', handler, {stopTimeoutMs: 0, concurrency: 2})
  await wait(() => Object.keys(jobs).length === 3)
  await worker.stop()
  assert.deepEqual(
    [await rig.count('finish'), await rig.count('postpone'), await rig.nextAttempt()],
    [2, 1, 1],
  )
  assert.equal(rig.logs.length, 1)
  await rig.awaitLog(`${jobs.looping.id} of t/c was interrupted, and goes back`)
})

test('a job goes back although the first try meets a frozen node', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/postpone'] = () => {}
  await rig.put('x')
  const worker = await rig.client(proxy.address).work('t', 'c', String)
  await worker.stop() // The job of the first poll has not begun yet.
  assert.deepEqual([await rig.count('postpone'), await rig.nextAttempt()], [1, 1])
})

test('a hung job is abandoned, and not finished', async t => {
  const rig = await Rig.withNode(t)
  const [mesh, jobs] = [rig.client(), []]
  await rig.put('x')
  await mesh.work('t', 'c', job => new Promise(() => jobs.push(job)), {stopTimeoutMs: 0})
  const {id} = await wait(() => jobs[0])
  await assert.rejects(mesh.close(), new RegExp(`abandoned.*${id}`))
  assert.deepEqual([await rig.count('finish'), await rig.count('in_flight')], [0, 1])
})

test('a handler can end run, only run takes signals, and the client can start again', async t => {
  const rig = await Rig.withNode(t)
  const mesh = rig.client()
  const listeners = process.listenerCount('SIGTERM')
  await rig.put(...'xyz')
  for (const finished of [1, 2]) {
    await mesh.work('t', 'c', () => void mesh.close())
    assert.equal(process.listenerCount('SIGTERM'), listeners)
    await mesh.run()
    assert.deepEqual([await rig.count('finish'), await rig.count('in_flight')], [finished, 0])
  }
})

test('a signal that a wrapper repeats counts once', async t => {
  const child = (await Rig.withNode(t)).runProgram(`
    import {Client} from 'nsqmesh'
    performance.now = () => 1
    new Client().run()
    process.emit('SIGTERM', 'SIGTERM')
    process.emit('SIGTERM', 'SIGTERM')`)
  assert.equal((await child.exited)[0], 0)
})

// Its job says when it runs, and when a signal has come. It ends with its input.
const PROGRAM = `
  import {text} from 'node:stream/consumers'
  import {Client} from 'nsqmesh'
  const mesh = new Client()
  await mesh.work('t', 'c', async () => {
    for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => console.log('stopping'))
    console.log('running')
    await text(process.stdin)
  })
  await mesh.run()`

for (const signal of ['SIGTERM', 'SIGINT']) {
  test(`${signal} lets the job end, and a second one ends the process`, async t => {
    for (const twice of [false, true]) {
      const rig = await Rig.withNode(t)
      await rig.put('x', 'y')
      const child = rig.runProgram(PROGRAM)
      assert.equal(await child.nextLine(), 'running')
      child.kill(signal)
      assert.equal(await child.nextLine(), 'stopping')
      if (twice) await wait(() => !child.kill(signal))
      else child.stdin.end()
      const [status] = await child.exited
      assert.deepEqual(
        [status ?? 128 + constants.signals[signal], await rig.count('finish')],
        twice ? [128 + constants.signals[signal], 0] : [0, 1],
      )
    }
  })
}
