'use strict'

const assert = require('node:assert/strict')
const {readFileSync} = require('node:fs')
const {test} = require('node:test')
const {Postpone, Reject, Retry} = require('nsqmesh')
const {Rig, wait} = require('./harness.js')

test('a handler gives up sooner than its channel', async t => {
  const page = readFileSync(`${__dirname}/../../../../docs/recipes.md`, 'utf8')
  const source = page.match(/^const retrying = (.*?^})$/ms)[1]
  const retrying = new Function('Postpone', 'Reject', 'Retry', `return ${source}`)(Postpone, Reject, Retry)
  const errors = [new Postpone(0), new Error('first'), new Retry('own', 0), new Error('mail server')]
  const rig = await Rig.withNode(t)
  const proxy = await rig.proxy()
  await rig.put('x')
  const handler = retrying(3, 10, () => Promise.reject(errors.shift()))
  await rig.client(proxy.address).work('t', 'c', handler)
  assert.match((await wait(() => proxy.requests('/reject')[0])).query.error, /mail server/)
  assert.deepEqual(
    proxy.requests('/fail').map(({query}) => query.delay),
    ['10ms', '0ms'],
  )
})
