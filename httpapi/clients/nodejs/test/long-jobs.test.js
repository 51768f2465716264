// A job stays with its worker through an outage, until its time limit or a cancel ends it.
'use strict'

const assert = require('node:assert/strict')
const {once} = require('node:events')
const {test} = require('node:test')
const {Postpone, Reject} = require('nsqmesh')
const {Rig, keepFailing, wait} = require('./harness.js')

const LAST_RELEASE = process.env.NSQMESH_TEST_LAST_RELEASE

/** Returns a client behind a proxy, whose queue has a job. */
async function withJob(t, program) {
  const rig = await Rig.withNode(t, [], program)
  const proxy = await rig.proxy()
  await rig.setPolicy({'retry-delay': '1h'})
  await rig.put('{"id": 7}')
  return {rig, proxy, mesh: rig.client(proxy.address)}
}

function callGone({query, body, respond}) {
  const receipts = (query.receipt ?? `${body}`).split('\n')
  respond(410, JSON.stringify({stale: receipts.map(receipt => ({receipt, cause: 'node_gone'}))}))
}

/** The node still has the job, and so counts whatever answer follows. */
function callCancelled({body, respond}) {
  respond(200, JSON.stringify({stale: [], cancelled: [`${body}`]}))
}

for (const error of [undefined, new Error('cut off'), new Reject('no'), new Postpone(0)]) {
  test(`a cancelled job just ends, after ${error?.name ?? 'a return'}`, async t => {
    const {rig, proxy, mesh} = await withJob(t)
    proxy.faults['/touch'] = callCancelled
    const handler = job => once(job.signal, 'abort').then(() => error && Promise.reject(error))
    await mesh.work('t', 'c', handler, {msgTimeoutMs: 6000})
    await rig.awaitCount('finish', 1)
    assert.deepEqual([await rig.count('requeue'), await rig.count('postpone')], [0, 0])
    assert.match(rig.logs.join('\n'), /^nsqmesh: job \w+ of t\/c was cancelled, and has ended$/)
  })
}

test('a cancel with interrupt aborts the signal within seconds', async t => {
  const {rig, proxy, mesh} = await withJob(t)
  const jobs = []
  await mesh.work('t', 'c', job => jobs.push(job) && once(job.signal, 'abort'), {msgTimeoutMs: 600_000})
  await wait(() => jobs[0])
  assert.equal(await mesh.cancel('t', 7, {field: '/id', interrupt: true}), 'running')
  await rig.awaitLog('was cancelled')
  await rig.awaitCount('in_flight', 0)
  assert.deepEqual([jobs.length, jobs[0].signal.reason.name], [1, 'AbortError'])
  assert.deepEqual(proxy.requests('/touch')[0].query, {renew: 'true'})
})

test('a handler that ignores a cancel is stuck only after its limit', async t => {
  const {rig, proxy, mesh} = await withJob(t)
  keepFailing(proxy, '/touch', exchange => exchange.askNode().then(() => callCancelled(exchange)))
  const began = performance.now()
  await mesh.work('t', 'c', () => new Promise(() => {}), {msgTimeoutMs: 6000, timeLimitMs: 4000})
  await rig.awaitLog('is cancelled, but its handler is stuck')
  assert.ok(performance.now() - began > 8000)
  await rig.awaitCount('finish', 1)
})

test('a cancel by a field needs a node that knows it', async t => {
  const rig = await Rig.withNode(t, [], LAST_RELEASE)
  await rig.setPolicy({unique: '/name', durability: 'fsync'})
  assert.equal(await rig.client().cancel('t', 7, {interrupt: true}), 'unknown')
  await assert.rejects(rig.client().cancel('t', 7, {field: '/id'}), /ignored the field \/id/)
  await assert.rejects(rig.client().cancel('t', 7, {field: ''}), /JSON pointer/)
})

for (const [maximum, limitMs] of [
  ['15m', 3_600_000],
  ['2h', 7_200_000],
  ['8760h', 2 ** 31 - 1],
]) {
  test(`the default limit under a maximum of ${maximum}`, async t => {
    const rig = await Rig.withNode(t, [`--max-msg-timeout=${maximum}`])
    const {setTimeout} = globalThis
    // A deadline counts its time in four steps.
    t.mock.method(globalThis, 'setTimeout', (call, ms, ...rest) =>
      setTimeout(call, ms === limitMs / 4 ? 1 : ms, ...rest),
    )
    await rig.setPolicy({'retry-delay': '1h'})
    await rig.put('x')
    await rig.client().work('t', 'c', job => once(job.signal, 'abort'))
    assert.match(await rig.awaitError(), new RegExp(`time limit of ${limitMs} ms`))
  })
}

for (const [timeLimitMs, query] of [
  [undefined, {}],
  [600_000, {renew: 'true'}],
]) {
  test(`with a node of the last release, the limit ${timeLimitMs} decides on renew`, async t => {
    const {rig, proxy, mesh} = await withJob(t, LAST_RELEASE)
    const lastTouch = () => proxy.requests('/touch').at(-1)
    await mesh.work('t', 'c', () => wait(lastTouch), {msgTimeoutMs: 6000, timeLimitMs})
    await rig.awaitCount('finish', 1)
    assert.deepEqual(lastTouch().query, query)
  })
}

for (const [name, fault] of Object.entries({gone: callGone, refused: ({respond}) => respond(400, '')})) {
  test(`a touch that is ${name} is repeated sooner, and loses no job`, async t => {
    const {rig, proxy, mesh} = await withJob(t)
    const times = []
    keepFailing(proxy, '/touch', exchange => times.push(performance.now()) && fault(exchange))
    await mesh.work('t', 'c', job => wait(() => times.length > 3).then(() => assert.ok(!job.lost)))
    await rig.awaitCount('finish', 1)
    assert.ok(times[3] - times[0] < 14_000 && rig.logs.length <= 1, `${times} ${rig.logs}`)
  })
}

test('a job whose node stays gone is lost after its timeout', async t => {
  const {rig, proxy, mesh} = await withJob(t)
  keepFailing(proxy, '/touch', callGone)
  await mesh.work('t', 'c', job => wait(() => job.lost), {msgTimeoutMs: 1000})
  await rig.awaitLog('its node is gone')
})

for (const route of ['/finish', '/fail']) {
  test(`a ${route} that no node can take frees its place, and is repeated`, async t => {
    const {rig, proxy, mesh} = await withJob(t)
    const comeBack = keepFailing(proxy, route, callGone)
    const jobs = []
    await rig.put('next')
    await mesh.work('t', 'c', job => jobs.push(job) && assert.equal(route, '/finish'))
    await wait(() => proxy.requests(route).length > 3 && jobs.length === 2)
    comeBack()
    await rig.awaitCount(route === '/finish' ? 'finish' : 'requeue', 2)
    assert.deepEqual([jobs.length, rig.logs.filter(line => line.includes('lost job'))], [2, []])
  })
}

test('an answer is repeated beyond the timeout of its job', async t => {
  const {rig, proxy, mesh} = await withJob(t)
  await rig.setPolicy({'max-attempts': '1'})
  for (const route of ['/touch', '/finish']) keepFailing(proxy, route, ({respond}) => respond(503, ''))
  await mesh.work('t', 'c', () => {}, {msgTimeoutMs: 1000})
  await rig.awaitLog('lost job')
  const tries = proxy.requests('/finish').length
  await wait(() => proxy.requests('/finish').length > tries + 1)
})

test('a stop ends the repeats', async t => {
  const {rig, proxy, mesh} = await withJob(t)
  keepFailing(proxy, '/finish', callGone)
  const worker = await mesh.work('t', 'c', () => {})
  await rig.awaitLog('waits for its node')
  await worker.stop()
  await rig.awaitLog('no node has taken its answer')
})
