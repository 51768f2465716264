// Nothing in a user's program may wedge a worker, or cost good jobs their attempts.
'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const {AsyncLocalStorage} = require('node:async_hooks')
const fs = require('node:fs')
const path = require('node:path')
const {Postpone, Reject, Retry} = require('nsqmesh')
const {Rig, wait} = require('./harness.js')

function secondCopy(rig) {
  const original = path.dirname(require.resolve('nsqmesh/package.json'))
  for (const name of ['lib', 'package.json']) {
    fs.cpSync(`${original}/${name}`, `${rig.folder}/copy/${name}`, {recursive: true})
  }
  return require(`${rig.folder}/copy`)
}

function revokedProxy() {
  const {proxy, revoke} = Proxy.revocable({}, {})
  revoke()
  return proxy
}

class Endless extends Error {
  get cause() {
    return new Endless()
  }
}

for (const [name, make, route, delay] of [
  ['a Reject of a second copy', rig => new (secondCopy(rig).Reject)('no'), '/reject'],
  ['a Postpone of a second copy', rig => new (secondCopy(rig).Postpone)(9000), '/postpone', '9000ms'],
  ['a Reject of another library', () => new (class Reject extends Error {})(), '/fail'],
  ['a group of Rejects', () => new AggregateError([new Reject('no'), new Reject('never')]), '/reject'],
  ['a mixed group', () => new AggregateError([new Reject('no'), new Error()]), '/fail'],
  ['a huge delay', () => new Postpone(Number.MAX_VALUE), '/postpone', '3153600000000ms'],
  ['an invalid delay', () => Object.assign(new Postpone(1), {delayMs: Symbol()}), '/fail'],
  ['a revoked proxy', revokedProxy, '/fail'],
  ['an error with endless causes', () => new Endless(), '/fail'],
]) {
  test(`${name} sends its job to ${route}`, async t => {
    const rig = await Rig.withNode(t)
    const proxy = await rig.proxy()
    await rig.put('x')
    await rig.client(proxy.address).work('t', 'c', job => {
      Object.freeze(job)
      throw make(rig)
    })
    assert.equal((await wait(() => proxy.requests(route)[0])).query.delay, delay)
    await rig.awaitCount('in_flight', 0)
  })
}

test('the logger may throw or reject', async t => {
  const emitWarning = t.mock.method(process, 'emitWarning', () => {})
  const rig = await Rig.withNode(t)
  const logger = {warn: () => assert.fail('no request'), error: async () => assert.fail('no request')}
  const mesh = rig.client([await rig.refusingAddress(), rig.addresses.http], {logger})
  await mesh.publishMany('t', ['bad', 'bad', '1'])
  await mesh.work('t', 'c', job => job.json())
  await rig.awaitCount('finish', 1)
  const warnings = emitWarning.mock.calls.map(call => call.arguments[0]).join('\n')
  assert.match(warnings, /failed over.*no request.*SyntaxError/s)
})

test('a number as the only argument of Retry warns', t => {
  const emitWarning = t.mock.method(process, 'emitWarning', () => {})
  assert.deepEqual([new Retry(503, 600).delayMs, emitWarning.mock.callCount()], [600, 0])
  assert.equal(new Retry(30).delayMs, undefined)
  assert.match(emitWarning.mock.calls[0].arguments[0], /30 is Retry's reason/)
})

test("a job has the context of its worker's start, and not that of an earlier job", async t => {
  const rig = await Rig.withNode(t)
  const [tenants, seen] = [new AsyncLocalStorage(), []]
  function handler(job) {
    seen.push(tenants.getStore())
    tenants.enterWith(job.text)
  }
  await rig.put(...'abcdef')
  await tenants.run('none', () => rig.client().work('t', 'c', handler, {concurrency: 2}))
  await rig.awaitCount('finish', 6)
  assert.deepEqual(seen, Array(6).fill('none'))
})

test('the longest durations work', async t => {
  const rig = await Rig.withNode(t)
  const longest = Number.MAX_SAFE_INTEGER
  const mesh = rig.client(undefined, {timeoutMs: longest, retryForMs: longest})
  async function handler({signal}) {
    void mesh.close()
    await rig.stats()
    signal.throwIfAborted()
  }
  await mesh.work('t', 'c', handler, {stopTimeoutMs: longest, timeLimitMs: longest})
  await rig.put('x')
  await rig.awaitCount('finish', 1)
})

for (const isStopped of [true, false]) {
  test(`a child that ends by SIGTERM costs ${isStopped ? 'no attempt in a stop' : 'an attempt'}`, async t => {
    const rig = await Rig.withNode(t)
    await rig.put('x')
    const child = rig.runProgram(`
      import {exec} from 'node:child_process'
      import {promisify} from 'node:util'
      import {Client} from 'nsqmesh'
      const mesh = new Client(undefined, {logger: {warn() {}, error() {}}})
      const stop = () => ${isStopped} && process.kill(process.pid)
      await mesh.work('t', 'c', () => promisify(exec)('kill $$').finally(stop))
      await mesh.run()`)
    if (!isStopped) return assert.match(await rig.awaitError(), /Command failed/)
    assert.deepEqual(
      [(await child.exited)[0], await rig.count('postpone'), await rig.nextAttempt()],
      [0, 1, 1],
    )
  })
}
