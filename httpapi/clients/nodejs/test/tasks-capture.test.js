// What tasks do without a node: their checks, their hooks, and capture.
'use strict'

const assert = require('node:assert/strict')
const {AsyncLocalStorage} = require('node:async_hooks')
const {test} = require('node:test')
const {setImmediate: nextTurn} = require('node:timers/promises')
const {runInNewContext} = require('node:vm')
const {Client, Postpone, Reject, TaskFailed, Tasks, currentCall} = require('nsqmesh')

const NOW = {timeoutMs: 0}
const UNFINISHED = {name: 'TimeoutError'}

const newTasks = options => new Tasks('shop', new Client(), options)

test('a captured call runs with its JSON, its id and its result', async () => {
  const tasks = newTasks()
  const mail = tasks.task('mail', () => {}, {queue: 'mail'})
  const sum = async (numbers, more = 1) => {
    await mail.enqueue(currentCall().id, currentCall().attempt)
    return numbers.reduce((a, b) => a + b, more)
  }
  const add = tasks.task('add', sum, {result: true})
  await tasks.capture(async calls => {
    await (await tasks.work()).stop()
    const numbers = [1, 2]
    const enqueuing = add.enqueue(numbers, undefined)
    numbers.push(100)
    const id = await enqueuing
    assert.deepEqual(calls, [{task: 'add', queue: 'default', id, args: [[1, 2]], headers: {}, attempt: 0}])
    await assert.rejects(add.result(id, NOW), UNFINISHED)
    await tasks.perform(calls[0], {attempt: 3})
    await tasks.perform(calls[0]) // It has succeeded, and so is skipped.
    assert.equal(await add.result(id, NOW), 4)
    assert.deepEqual([calls.length, calls[1].queue, calls[1].args], [2, 'mail', [id, 3]])
    await assert.rejects(
      tasks.capture(() => {}),
      /one at a time/,
    )
  })
  assert.equal(currentCall(), undefined)
  await assert.rejects(tasks.perform({id: 'x'}), /only inside capture/)
})

test('only a final failure ends a result', async () => {
  const tasks = newTasks()
  const errors = [new Postpone(0), new URIError('first'), new URIError('second')]
  const last = []
  const fail = () => last.push(currentCall().job.lastAttempt) && Promise.reject(errors.shift())
  const task = tasks.task('fail', fail, {maxAttempts: 2, result: true})
  await tasks.capture(async calls => {
    const id = await task.enqueue()
    await assert.rejects(tasks.perform(calls[0], {attempt: 2}), Postpone)
    await assert.rejects(tasks.perform(calls[0]), URIError)
    await assert.rejects(task.result(id, NOW), UNFINISHED)
    await assert.rejects(tasks.perform(calls[0], {attempt: 2}), URIError)
    await assert.rejects(task.result(id, NOW), {name: 'TaskFailed', message: /URIError: second\n +at /})
    assert.deepEqual(last, [true, false, true])
  })
})

test("a result is never another task's", async () => {
  const tasks = newTasks()
  const [one, other] = ['one', 'other'].map(name => tasks.task(name, () => name, {result: true}))
  const quiet = tasks.task('quiet', () => new Date())
  await tasks.capture(async calls => {
    const id = await one.enqueue()
    assert.equal(await other.cancel(id), 'unknown')
    await tasks.perform(calls[0])
    await assert.rejects(other.result(id, NOW), RangeError)
    for (const unknown of ['f'.repeat(32), `${id}.ok`, ''])
      await assert.rejects(one.result(unknown, NOW), RangeError)
    await assert.rejects(one.result(id), /timeoutMs must be a number/)
    await assert.rejects(quiet.result(await quiet.enqueue(), NOW), /keeps no results/)
    await tasks.perform(calls[1]) // Its value does not matter.
  })
})

test('a value arrives as it left, or is refused', async () => {
  const tasks = newTasks()
  const echo = tasks.task('echo', value => value, {result: true})
  const dated = tasks.task('dated', () => ({at: new Date()}), {result: true})
  const cycle = {}
  cycle.self = [cycle]
  const changed = [
    new Date(),
    new Map(),
    Buffer.of(1),
    NaN,
    Infinity,
    1n,
    Symbol(),
    undefined,
    () => {},
    cycle,
  ]
  changed.push(
    new (class Order {})(),
    {toJSON: () => 1},
    Object.create({inherited: 1}),
    Array(1),
    Promise.resolve(),
  )
  const kept = [
    null,
    '\ud800é',
    2 ** 60,
    0.1,
    [[]],
    {a: {b: [true]}},
    JSON.parse('{"__proto__": 1}'),
    undefined,
  ]
  await tasks.capture(async calls => {
    for (const value of changed) await assert.rejects(echo.enqueue([value]), TypeError)
    await assert.rejects(echo.enqueueMany([[1], [NaN]]), TypeError)
    await assert.rejects(echo.enqueueMany([1]), /list of arguments/)
    assert.equal(calls.length, 0)
    for (const value of kept) {
      const id = await echo.enqueue(value)
      await tasks.perform(calls.pop())
      assert.deepEqual(await echo.result(id, NOW), value)
    }
    await echo.enqueue({missing: undefined, fromJest: runInNewContext('({a: [1]})')})
    assert.deepEqual(calls.pop().args, [{fromJest: {a: [1]}}])

    const id = await dated.enqueue()
    await assert.rejects(tasks.perform(calls.pop()), Reject)
    await assert.rejects(dated.result(id, NOW), /has run, but its return value cannot be kept/)
  })
})

test('a declaration is checked at once', async () => {
  const tasks = newTasks()
  const declare =
    (options, run = () => {}, name = 'a') =>
    () =>
      tasks.task(name, run, options)
  await assert.rejects(tasks.work(), /no task is declared/)
  assert.throws(() => new Tasks('x'.repeat(49), new Client()), /1 to 48 letters/)
  assert.throws(() => new Tasks('shop'), /must be a Client/)
  assert.throws(() => newTasks({hooks: () => {}}), /list of functions/)
  assert.throws(declare({queue: 'x'.repeat(60)}), /queue must be 1 to 59/)
  assert.throws(declare({queue: 'a b'}), RangeError)
  assert.throws(declare({maxAttempts: 0}), RangeError)
  assert.throws(declare({timeLimitMs: 0}), RangeError)
  assert.throws(declare({result: 'false'}), TypeError)
  assert.throws(declare({maxRetryDelayMs: 5}), /needs a retryDelayMs/)
  assert.throws(declare({retryDelayMs: 6, maxRetryDelayMs: 5}), RangeError)
  assert.throws(
    declare({}, function* () {}),
    /generator/,
  )
  assert.throws(declare({}, undefined, ''), /empty/)
  const task = declare({})()
  assert.throws(declare({}), /two tasks are named a/)
  assert.throws(() => task.using({delayMs: -1}), RangeError)
  await assert.rejects(task.using({delayMs: 1}).enqueueMany([[]]), /cannot be delayed/)
  await assert.rejects(tasks.work({queues: 'mail'}), /list of one or more/)
  assert.deepEqual(await task.enqueueMany([]), [])
})

test('a unique queue joins only an unfinished call of the same task and arguments', async () => {
  const tasks = newTasks()
  const options = {queue: 'scans.nsqmesh-unique', result: true}
  const scan = tasks.task('scan', ({a}) => (a === 1 ? scan.enqueue({a: 2}) : scan.enqueue({a})), options)
  const other = tasks.task('other', () => {}, options)
  await tasks.capture(async calls => {
    const id = await scan.enqueue({a: 1, b: 2})
    const ids = await scan.enqueueMany([[{b: 2, c: undefined, a: 1}], [{a: 2}], [{a: 2}]])
    await other.enqueue({a: 1, b: 2})
    assert.deepEqual(ids, [id, calls[1].id, calls[1].id])
    await tasks.perform(calls[0])
    assert.deepEqual([await scan.result(id, NOW), calls.length], [calls[1].id, 3])
    await assert.rejects(tasks.perform(calls[1]), /would join itself/)
    assert.notEqual(await scan.enqueue({a: 1, b: 2}), id)
  })
})

test('a captured call can be cancelled', async () => {
  const tasks = newTasks()
  const task = tasks.task('task', () => {}, {result: true})
  await tasks.capture(async calls => {
    const id = await task.enqueue()
    assert.deepEqual([await task.cancel(id), await task.cancel(id)], ['cancelled', 'unknown'])
    await assert.rejects(task.result(id, NOW), TaskFailed)
    await assert.rejects(tasks.perform(calls[0]), /was cancelled/)
  })
})

test('hooks enclose each call of a batch and each attempt, and carry headers', async () => {
  const request = new AsyncLocalStorage()
  const events = []
  const outer = async (call, next) => {
    events.push(`begin ${call.args} ${call.attempt}`)
    await nextTurn()
    await next()
    events.push(`end ${call.args}`)
  }
  const inner = (call, next) => {
    if (call.attempt === 0) call.headers.request = `${request.getStore()}-${call.args}`
    return request.run(call.headers.request, next)
  }
  const tasks = newTasks({hooks: [outer, inner]})
  const task = tasks.task('task', () => events.push(request.getStore()))
  await tasks.capture(async calls => {
    await request.run('r7', () => task.enqueueMany([['a'], ['b']]))
    await tasks.perform(calls[1])
  })
  assert.deepEqual(events, ['begin a 0', 'begin b 0', 'end a', 'end b', 'begin b 1', 'r7-b', 'end b'])
})

test('a hook can fail a call, but never hide a failure or repeat it', async () => {
  let hook = (_, next) => next()
  let runs = 0
  const tasks = newTasks({hooks: [(call, next) => hook(call, next)]})
  const run = async fails => {
    runs++
    await nextTurn()
    if (fails) throw new URIError('bad')
  }
  const task = tasks.task('task', run, {maxAttempts: 1, result: true})
  await tasks.capture(async calls => {
    const ids = await task.enqueueMany([[true], [false]])
    hook = (_, next) =>
      void next()
        .catch(next)
        ?.catch(() => {})
    await assert.rejects(tasks.perform(calls[0]), URIError)
    hook = (_, next) => next().then(() => Promise.reject(new Error('no commit')))
    await assert.rejects(tasks.perform(calls[1]), /no commit/)
    for (const id of ids) await assert.rejects(task.result(id, NOW), TaskFailed)
    assert.equal(runs, 2)

    let late
    hook = (_, next) => {
      late = next
    }
    await assert.rejects(task.enqueue(), /without calling next/)
    await late()
    hook = (call, next) => (call.args[0] ? Promise.reject(new Error('refused')) : next())
    await assert.rejects(task.enqueueMany([[false], [true], [false]]), /refused/)
    hook = (call, next) => Object.assign(call.headers, {user: 17}) && next()
    await assert.rejects(task.enqueue(), /a header must be a string/)
    assert.equal(calls.length, 2)
  })
})
