'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {Job} = require('nsqmesh')
const {Rig, wait} = require('./harness.js')

test('find gives the latest job with an id, which is spelt as by publish and cancel', async t => {
  const rig = await Rig.withNode(t)
  const mesh = rig.client()
  await rig.setPolicy({replace: '/id'})
  for (const id of ['a&b', 17, new Date()]) {
    assert.equal(await mesh.find('t', id), null)
    for (const percent of [40, 100]) {
      await mesh.publish('t', {id, percent})
      const job = await mesh.find('t', id)
      assert.deepEqual([job instanceof Job, job.json().percent, job.signal.aborted], [true, percent, false])
    }
    assert.equal(await mesh.cancel('t', id), 'cancelled')
  }
  await assert.rejects(mesh.find('t', {}), TypeError)
})

test('find at a node of the first release says to upgrade', async t => {
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  proxy.faults['/find'] = ({respond}) => respond(404, '{"message":"NOT_FOUND"}')
  await assert.rejects(rig.client(proxy.address).find('t', 'a'), /does not serve/)
})

test('a handler can tell its last attempt', async t => {
  const rig = await Rig.withNode(t)
  const seen = []
  await rig.client().work('t', 'c', job => {
    seen.push(job.lastAttempt)
    if (job.text === 'bad') throw new Error('again')
  })
  await rig.put('without a limit')
  await rig.awaitCount('finish', 1)
  await rig.setPolicy({'max-attempts': '2', 'retry-delay': '1ms'})
  await rig.put('bad')
  await wait(() => seen.length === 3)
  assert.deepEqual(seen, [false, false, true])
})
