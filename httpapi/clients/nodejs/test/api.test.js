// The names here are promised for good. A release may add to them, and must not change one.
'use strict'

const assert = require('node:assert/strict')
const {test} = require('node:test')
const fs = require('node:fs')
const nsqmesh = require('nsqmesh')

const {Client, Job, Postpone, Reject, RequestError, Retry, TaskFailed, Tasks, Worker} = nsqmesh

function members(object) {
  const names = [...Object.keys(object), ...Object.getOwnPropertyNames(Object.getPrototypeOf(object))]
  return names
    .filter(name => !(name in Error.prototype))
    .sort()
    .join(' ')
}

test('import and require have the same exports', async () => {
  assert.equal(
    Object.keys(nsqmesh).sort().join(' '),
    'Client Job Postpone Reject RequestError Retry Task TaskFailed Tasks Worker currentCall',
  )
  const imported = await import('nsqmesh')
  for (const [name, value] of Object.entries(nsqmesh)) assert.equal(imported[name], value)
  assert.throws(() => require('nsqmesh/lib/node.js'), {code: 'ERR_PACKAGE_PATH_NOT_EXPORTED'})
})

test('the classes keep their members', () => {
  assert.equal(
    members(new Client()),
    'cancel changePolicy close countLetters counts dropWaiting find jobs pause publish publishMany resume run sendBack work',
  )
  assert.equal(members(new Job('x')), 'attempts body error id json lastAttempt lost signal text timestamp')
  assert.equal(members(new Worker()), 'stop')
  assert.equal(members(new RequestError('')), 'code status unconfirmed')
  assert.deepEqual([new Retry('', 1), new Postpone(1), new Reject('')].map(members), [
    'delayMs',
    'delayMs',
    '',
  ])
})

test('tasks keep their members and options', async () => {
  const tasks = new Tasks('shop', new Client())
  const task = tasks.task('a', () => Object.keys(nsqmesh.currentCall()).sort().join(' '), {result: true})
  assert.equal(members(tasks), 'capture perform task work')
  assert.deepEqual([members(task), task.name], ['cancel enqueue enqueueMany result using', 'a'])
  assert.equal(members(new TaskFailed()), '')
  assert.throws(() => new Tasks('shop', new Client(), {x: 1}), /are hooks, channel$/)
  assert.throws(
    () => tasks.task('b', () => {}, {x: 1}),
    /are queue, maxAttempts, retryDelayMs, maxRetryDelayMs, timeLimitMs, result$/,
  )
  assert.throws(() => task.using({x: 1}), /are delayMs$/)
  await assert.rejects(task.result('', {x: 1}), /are timeoutMs$/)
  await assert.rejects(tasks.work({x: 1}), /are queues, concurrency, msgTimeoutMs, stopTimeoutMs$/)
  await assert.rejects(tasks.perform({}, {x: 1}), /are attempt$/)
  await tasks.capture(async calls => {
    const id = await task.enqueue()
    await tasks.perform(calls[0])
    assert.equal(await task.result(id, {timeoutMs: 0}), 'args attempt headers id job queue task')
  })
})

test('the options keep their names, and others are refused', async () => {
  assert.throws(() => new Client('mq1', {ca: ''}), /are token, caFile, tls, timeoutMs, retryForMs, logger$/)
  await assert.rejects(new Client().publish(null, 'x', {delay: 5}), /are delayMs$/)
  await assert.rejects(new Client().cancel('t', 1, {kill: true}), /are field, interrupt$/)
  await assert.rejects(new Client().jobs('t', 'c', {max: 5}), /are state, limit$/)
  await assert.rejects(
    new Client().work('t', 'c', null, {x: 1}),
    /are concurrency, msgTimeoutMs, stopTimeoutMs, name, timeLimitMs$/,
  )
})

test('a job for a test needs no node', () => {
  for (const job of [new Job({total: 17}, 3), new Job('{"total":17}', {attempts: 3})]) {
    assert.deepEqual([job.json(), job.attempts, job.signal.aborted], [{total: 17}, 3, false])
  }
})

test('the installed package has a licence and no dependencies', () => {
  assert.match(fs.readFileSync('node_modules/nsqmesh/LICENSE', 'utf8'), /MIT/)
  assert.equal(require('nsqmesh/package.json').dependencies, undefined)
})
