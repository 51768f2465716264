'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {Reject} = require('nsqmesh')
const {Rig, wait} = require('./harness.js')

const CHANGES = {
  '/api/v1/queue/pause': mesh => mesh.pause('t', 'c'),
  '/api/v1/queue/resume': mesh => mesh.resume('t', 'c'),
  '/api/v1/queue/drop-waiting': mesh => mesh.dropWaiting('t', 'c'),
  '/api/v1/queue/send-back': mesh => mesh.sendBack('t'),
  '/policy/change': mesh => mesh.changePolicy('t', {'max-attempts': 1}),
}

function incomplete(status) {
  return ({respond}) => respond(status, '{"message":"INCOMPLETE: a node is silent"}')
}

async function policyOf(rig) {
  return Object.assign({}, ...(await rig.call('GET', '/policy')).rules.map(rule => rule.policy))
}

test('jobs are counted, listed and dropped by their state', async t => {
  const rig = await Rig.withNode(t)
  const mesh = rig.client()
  const texts = async state => (await mesh.jobs('t', 'c', {state})).map(job => job.text).sort()
  await rig.put('running')
  await rig.nextAttempt()
  await rig.put('first', 'second')
  await mesh.publish('t', 'later', {delayMs: 3_000_000})
  assert.deepEqual(await mesh.counts('t', 'c'), {waiting: 2, delayed: 1, running: 1, paused: false})
  const lists = await Promise.all([undefined, 'delayed', 'running'].map(texts))
  assert.deepEqual(lists, [['first', 'second'], ['later'], ['running']])
  assert.equal(await mesh.dropWaiting('t', 'c'), 2)
  await mesh.pause('t', 'c')
  assert.deepEqual(await mesh.counts('t', 'c'), {waiting: 0, delayed: 1, running: 1, paused: true})
  await mesh.resume('t', 'c')
  assert.equal((await rig.stats()).paused, false)
})

test('dead letters are sent back', async t => {
  const rig = await Rig.withNode(t)
  const mesh = rig.client()
  await mesh.changePolicy('t', {'dead-letter-topic': 'dead'})
  await rig.put('a', 'b')
  const worker = await mesh.work('t', 'c', () => Promise.reject(new Reject('no')))
  await wait(async () => (await mesh.counts('dead')).waiting === 2)
  await worker.stop()
  assert.equal(await mesh.sendBack('dead'), 2)
  assert.deepEqual([(await mesh.counts('dead', null)).waiting, (await mesh.counts('t', 'c')).waiting], [0, 2])
})

test('a queue counts, lists and sends back its letters without a policy', async t => {
  const rig = await Rig.withNode(t)
  const mesh = rig.client()
  await rig.put('a', 'b')
  const worker = await mesh.work('t', 'c', () => Promise.reject(new Reject('no such order')))
  await wait(async () => (await mesh.countLetters('t', 'c')) === 2)
  await worker.stop()
  const [letter] = await mesh.jobs('t', 'c', {state: 'dead'})
  assert.match(letter.error, /no such order/)
  assert.equal(letter.attempts, 1)
  assert.equal(await mesh.sendBack('t', 'c'), 2)
  assert.deepEqual([await mesh.countLetters('t', 'c'), (await mesh.jobs('t', 'c'))[0].error], [0, ''])
})

test('a list takes as many pages as it needs', async t => {
  const rig = await Rig.withNode(t)
  await rig.put(...Array(1500).keys())
  for (const limit of [0, 7, 1200, Infinity]) {
    const texts = (await rig.client().jobs('t', 'c', {limit})).map(job => job.text)
    assert.deepEqual([texts.length, new Set(texts).size], Array(2).fill(Math.min(limit, 1500)))
  }
})

test('a list begins again if its jobs have moved, but not for ever', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const route = '/api/v1/queue/jobs'
  let moves = 3
  proxy.faults[route] = function serve(exchange) {
    proxy.faults[route] = serve
    return exchange.query.next && moves-- > 0 ? incomplete(503)(exchange) : exchange.passOn()
  }
  await rig.put(...Array(1001).keys())
  const list = () => rig.client(proxy.address).jobs('t', 'c', {limit: 2000})
  const texts = (await list()).map(job => job.text)
  assert.deepEqual([texts.length, new Set(texts).size], [1001, 1001])
  assert.equal(proxy.requests(route).filter(({query}) => !query.next).length, 4)
  moves = 4
  await assert.rejects(list(), {code: 'INCOMPLETE'})
})

test('mistakes are refused at once', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address)
  await assert.rejects(mesh.counts('t', 'misspelt'), {code: 'CHANNEL_NOT_FOUND', message: /^(?!.*upgrade)/})
  await assert.rejects(mesh.jobs('t', 'c', {limit: -1}), RangeError)
  await assert.rejects(mesh.changePolicy('t', new Map([['max-attempts', 1]])), TypeError)
  await assert.rejects(mesh.changePolicy('t', {'max-attempts': Number.NaN}), RangeError)
  assert.equal(proxy.seen.length, 1)
})

test('a policy keeps its other settings, and one that costs jobs is logged', async t => {
  const rig = await Rig.withNode(t)
  await rig.setPolicy({'max-attempts': '5', 'max-defer': '48h'})
  await rig.put('a', 'b', 'c')
  await rig.client().changePolicy('t', {'max-depth': 1, 'when-full': 'drop-oldest', 'max-defer': null})
  assert.deepEqual(await policyOf(rig), {'max-attempts': '5', 'max-depth': '1', 'when-full': 'drop-oldest'})
  await rig.awaitLog('the policy for t has changed: ')
})

test('a missing policy is not taken for a wrong port', async t => {
  const rig = await Rig.withNode(t)
  const refusal = {code: 'POLICY_NOT_FOUND', unconfirmed: false, message: /no such policy/}
  await assert.rejects(rig.client().changePolicy('none', {unique: null}), refusal)
})

test('a change is sent again only if it has not begun', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address)
  for (const [route, change] of Object.entries(CHANGES)) {
    for (const fault of [incomplete(502), ({loseResponse}) => loseResponse()]) {
      proxy.faults[route] = fault
      await assert.rejects(change(mesh), {unconfirmed: true, message: /may have taken effect/})
    }
    assert.equal(proxy.requests(route).length, 2)
  }
  await rig.put('a')
  proxy.faults['/api/v1/queue/drop-waiting'] = incomplete(503)
  assert.equal(await mesh.dropWaiting('t', 'c'), 1)
})

test('a change goes to a node that works', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/info'] = proxy.faults['/api/v1/queue/pause'] = ({respond}) => respond(504, '')
  await rig.client([proxy.address, rig.addresses.http]).pause('t', 'c')
  assert.equal((await rig.stats()).paused, true)
})

test('neither a read nor an unsent change is in doubt', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/info'] = proxy.faults['/api/v1/queue/counts'] = ({loseResponse}) => loseResponse()
  const client = () => rig.client(proxy.address, {retryForMs: 0})
  await assert.rejects(client().counts('t', 'c'), {unconfirmed: false})
  await assert.rejects(client().pause('t', 'c'), {unconfirmed: false, message: /pause was not sent/})
})

test('a node without these routes is to be upgraded', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  const mesh = rig.client(proxy.address)
  for (const verb of ['counts', 'jobs', 'pause', 'resume', 'drop-waiting', 'send-back']) {
    proxy.faults[`/api/v1/queue/${verb}`] = ({respond}) => respond(404, '{"message":"NOT_FOUND"}')
  }
  for (const name of ['counts', 'jobs', 'pause', 'resume', 'dropWaiting', 'sendBack']) {
    await assert.rejects(mesh[name]('t', 'c'), {unconfirmed: false, message: /does not serve/})
  }
})

test('a node of the last release manages a queue', async t => {
  const rig = await Rig.withNode(t, [], process.env.NSQMESH_TEST_LAST_RELEASE)
  const mesh = rig.client()
  await rig.put('a', 'b')
  await mesh.pause('t', 'c')
  assert.deepEqual(await mesh.counts('t', 'c'), {waiting: 2, delayed: 0, running: 0, paused: true})
  assert.equal(await mesh.dropWaiting('t', 'c'), 2)
})
