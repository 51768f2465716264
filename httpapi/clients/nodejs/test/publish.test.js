'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {Rig, blockEventLoop, wait} = require('./harness.js')

const CLEAN = {resent: false, duplicates: 0}

test('bodies arrive unchanged', async t => {
  const rig = await Rig.withNode(t)
  const mesh = rig.client()
  const bodies = [
    new Uint8Array([1, 255, 0, 10]).subarray(1),
    'Müller\n',
    {total: 17},
    '{"id": 9223372036854775809}',
  ]
  for (const body of bodies) assert.deepEqual(await mesh.publish('t', body), CLEAN)
  for (const batch of [bodies, []]) assert.deepEqual(await mesh.publishMany('t', batch), CLEAN)
  const jobs = []
  await mesh.work('t', 'c', job => jobs.push(job))
  await rig.awaitCount('finish', 8)
  const sent = [[255, 0, 10], 'Müller\n', '{"total":17}', bodies[3]].map(body => Buffer.from(body))
  assert.deepEqual(jobs.map(job => job.body).sort(Buffer.compare), [...sent, ...sent].sort(Buffer.compare))
  assert.equal(new Set(jobs.map(job => job.id)).size, 8)
  assert.ok(jobs.every(job => job.attempts === 1 && Math.abs(job.timestamp - Date.now()) < 3_600_000))
})

test('a delayed job can be cancelled', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address)
  await rig.setPolicy({replace: '/id'})
  await mesh.publish('t', {id: 'a&b'}, {delayMs: 1_800_000})
  assert.equal(proxy.seen[0].query.defer, '1800000')
  assert.deepEqual([await mesh.cancel('t', 'a&b'), await mesh.cancel('t', 'a&b')], ['cancelled', 'unknown'])
})

for (const route of ['/pub', '/mpub', '/cancel']) {
  test(`a try of ${route} that was given up cannot undo a later call`, async t => {
    for (const retryForMs of [0, 600_000]) {
      const rig = await Rig.withNode(t)
      const proxy = await rig.proxy()
      const mesh = rig.client(proxy.address, {retryForMs})
      const calls = {
        '/pub': () => mesh.publish('t', {id: 1}),
        '/mpub': () => mesh.publishMany('t', [{id: 1}]),
        '/cancel': () => mesh.cancel('t', 1),
      }
      await rig.setPolicy({replace: '/id'})
      proxy.faults[route] = ({respond}) => respond(504)
      await Promise.allSettled([calls[route]()])
      await calls[route === '/cancel' ? '/pub' : '/cancel']()
      assert.equal((await proxy.seen[0].askNode()).status, 409)
      assert.equal(await mesh.cancel('t', 1), route === '/cancel' ? 'cancelled' : 'unknown')
    }
  })
}

test('each call is a producer of its own', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address)
  for (const body of 'xy') await mesh.publish('t', body)
  assert.notEqual(...proxy.seen.map(({query}) => query.producer_epoch))
})

test('one failure does not fail the publishes that wait behind it', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address, {retryForMs: 600_000})
  // The body picks one that has waited. The first ones begin before the clock jumps, and may arrive in any order.
  proxy.faults['/pub'] = function failOne({body, passOn, respond}) {
    if (String(body) === '200') return respond(502)
    proxy.faults['/pub'] = failOne
    return passOn()
  }
  const published = Array.from({length: 300}, (_, i) => mesh.publish('t', i))
  const now = performance.now.bind(performance)
  t.mock.method(performance, 'now', () => now() + 700_000) // The import has taken longer than retryForMs.
  const results = await Promise.all(published)
  assert.equal(results.filter(result => result.resent).length, 1)
})

test('a publish that has failed frees its place for others', async t => {
  const mesh = (await Rig.withNode(t)).client()
  let failures = 0
  for (let i = 0; i < 200; i++) mesh.publish('no spaces', 'x').catch(() => failures++)
  await wait(() => failures === 200)
  assert.deepEqual(await mesh.publish('t', 'x'), CLEAN)
})

test('duplicates are counted', async t => {
  const rig = await Rig.withNode(t)
  await rig.setPolicy({dedupe: '/id'})
  assert.equal((await rig.client().publishMany('t', [{id: 1}, {id: 2}, {id: 1}])).duplicates, 1)
})

test('mistakes are refused before a request', async t => {
  const mesh = (await Rig.withNode(t)).client()
  for (const mistake of [
    () => mesh.publish(undefined, 'x'),
    () => mesh.publish('t', undefined),
    () => mesh.publish('t', Promise.resolve('not awaited')),
    () => mesh.publish('t', 'x', 5000),
    () => mesh.publish('t', 'x', {delayMs: '30s'}),
    () => mesh.publishMany('t', 'text'),
    () => mesh.publishMany('t', {a: 1}),
    () => mesh.publishMany('t', ['x'], {delayMs: 5000}),
    () => mesh.cancel('t', undefined),
  ]) {
    await assert.rejects(mistake, TypeError)
  }
})

test('a body that is too large is refused', async t => {
  const mesh = (await Rig.withNode(t)).client()
  for (const size of [2 ** 20 + 1, 30 * 2 ** 20]) {
    await assert.rejects(mesh.publish('t', Buffer.alloc(size)), {code: 'MSG_TOO_BIG', status: 413})
  }
})

test('a refused connection leaves no doubt', async t => {
  const rig = await Rig.withNode(t)
  const mesh = rig.client([await rig.refusingAddress(), rig.addresses.http], {retryForMs: 0})
  for (const body of 'xyz') assert.deepEqual(await mesh.publish('t', body), CLEAN)
  assert.equal(rig.logs.filter(line => line.includes('failed over')).length, 1)
})

test('an idle connection that was closed leaves no doubt, even if the event loop was blocked', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address)
  await mesh.publish('t', 'x')
  await rig.stats() // The connection returns to the pool meanwhile.
  proxy.seen[0].socket.destroy()
  blockEventLoop(200)
  assert.deepEqual(await mesh.publish('t', 'x'), CLEAN)
})

test('neither does one that was closed before its last response was read', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/pub'] = ({respond, socket}) => {
    respond(200, 'OK')
    socket.destroy()
    blockEventLoop(200)
  }
  const mesh = rig.client(proxy.address)
  for (const body of 'xy') assert.deepEqual(await mesh.publish('t', body), CLEAN)
})

test('a script ends without close, also if its host has an address that refuses', async t => {
  const child = (await Rig.withNode(t)).runProgram(`
    import dns from 'node:dns'
    import {Client} from 'nsqmesh'
    const addresses = ['127.0.0.2', '127.0.0.1'].map(address => ({address, family: 4}))
    dns.lookup = (_host, _options, done) => process.nextTick(done, null, addresses)
    await new Client(process.env.NSQMESH_ADDRESS.replace('127.0.0.1', 'localhost')).publish('t', 'x')`)
  await wait(() => child.exitCode === 0)
})

test('a publish that may be stored twice says so', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address)
  for (const fault of [({loseResponse}) => loseResponse(), ({respond}) => respond(502, '<html>')]) {
    proxy.faults['/pub'] = fault
    assert.ok((await mesh.publish('t', 'x')).resent)
    proxy.faults['/pub'] = fault
    await assert.rejects(mesh.publish('no spaces', 'x'), {code: 'INVALID_TOPIC', unconfirmed: true})
  }
})

test('each request has a deadline', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const trickle = ({response}) => setInterval(() => response.write('x'), 20).unref()
  for (const fault of [() => {}, trickle]) {
    proxy.faults['/pub'] = fault
    const mesh = rig.client([proxy.address, rig.addresses.http], {timeoutMs: 500, retryForMs: 0})
    await assert.rejects(mesh.publish('t', 'x'), {
      message: /timed out.*may have taken effect/,
      unconfirmed: true,
    })
  }
  assert.equal(await rig.count('message'), 0)
})

test('a blocked event loop does not make a request time out', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/pub'] = ({respond}) => {
    respond(200, 'OK')
    blockEventLoop(1200)
  }
  assert.deepEqual(await rig.client(proxy.address, {timeoutMs: 1000}).publish('t', 'x'), CLEAN)
})

test('many publishes share few connections, and close waits for them', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address, {retryForMs: 0})
  for (let i = 0; i < 500; i++) mesh.publish('t', i)
  await mesh.close()
  assert.equal(proxy.seen.length, 500)
  assert.ok(new Set(proxy.seen.map(({socket}) => socket)).size < 200)
})

test('publishes do not pile up during an outage', async t => {
  const rig = await Rig.withNode(t)
  const mesh = rig.client(await rig.refusingAddress(), {retryForMs: 0})
  const results = await Promise.allSettled(Array.from({length: 500}, () => mesh.publish('t', 'x')))
  assert.match(results.at(-1).reason.message, /was not sent/)
})
