// What becomes of a job that its worker takes for lost, although the mesh would still accept its finish.
'use strict'

const assert = require('node:assert/strict')
const {readFileSync} = require('node:fs')
const {test} = require('node:test')
const {inspect} = require('node:util')
const {Postpone} = require('nsqmesh')
const {Rig, wait} = require('./harness.js')

const SKIPPED = 'the handler returned after it had read job.lost as true'

/** Calls a handler for one job until that is finished. In its first run, a touch hears that it has ended. */
async function workWithFalseAlarm(t, handler, policy = {'max-attempts': '5'}) {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/touch'] = ({body, respond}) =>
    respond(410, JSON.stringify({stale: [{receipt: `${body}`, cause: 'ended'}]}))
  await rig.setPolicy(policy)
  await rig.put('x')
  const alarmed = job => rig.awaitLog('has taken it back').then(() => handler(job))
  await rig.client(proxy.address).work('t', 'c', alarmed, {msgTimeoutMs: 6000})
  await rig.awaitCount('finish', 1)
  return rig
}

test('a return after reading the flag fails the attempt', async t => {
  const runs = []
  const rig = await workWithFalseAlarm(t, job => runs.push([job.attempts, job.lost]))
  assert.deepEqual(runs, [
    [1, true],
    [2, false],
  ])
  assert.equal(await rig.awaitError(), SKIPPED)
  await rig.awaitLog(SKIPPED)
})

test('a handler that logs the whole job finishes it', async t => {
  const logged = []
  await workWithFalseAlarm(t, job => logged.push([JSON.stringify(job), inspect(job), {...job}]))
  assert.equal(logged.length, 1)
})

test('the handler of the README does its work even on the last attempt', async t => {
  const readme = readFileSync(
    require.resolve('nsqmesh/package.json').replace('package.json', 'README.md'),
    'utf8',
  )
  const source = readme.match(/^async function exportPage.*?^}$/ms)[0]
  const saved = []
  const define = new Function('Postpone', 'render', 'save', `return ${source}`)
  const handler = define(Postpone, () => 'page', saved.push.bind(saved))
  const rig = await workWithFalseAlarm(t, handler, {'max-attempts': '1'})
  assert.deepEqual([saved, await rig.count('postpone')], [['page'], 1])
})

test('a job that a stop has abandoned fails if its handler skips it', async t => {
  const rig = await Rig.withNode(t)
  const jobs = []
  await rig.put('x')
  const worker = await rig
    .client()
    .work('t', 'c', job => jobs.push(job) && wait(() => job.lost), {stopTimeoutMs: 0})
  await wait(() => jobs[0])
  await assert.rejects(worker.stop(), /abandoned/)
  assert.deepEqual([await rig.awaitError(), await rig.nextAttempt()], [SKIPPED, 2])
})
