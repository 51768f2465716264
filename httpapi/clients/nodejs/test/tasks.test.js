// Tasks with a real node. Their queue is the topic shop.default.
'use strict'

const assert = require('node:assert/strict')
const {once} = require('node:events')
const {test} = require('node:test')
const {Postpone, Reject, RequestError, Retry, TaskFailed, Tasks, currentCall} = require('nsqmesh')
const {Rig, keepFailing, wait} = require('./harness.js')

const LAST_RELEASE = process.env.NSQMESH_TEST_LAST_RELEASE

const QUEUE = 'shop.default'
const UNIQUE = 'shop.nsqmesh-unique'
const RESULTS = 'shop-nsqmesh-results'
const ID = 'a'.repeat(32)
const DAY_MS = 86_400_000

const NOW = {timeoutMs: 0}
const PATIENT = {timeoutMs: 50_000}
const UNFINISHED = {name: 'TimeoutError'}
const CANCELLED = {name: 'TaskFailed', message: /the task was cancelled/}

/** The tasks reach the node through a proxy, and `mesh` reaches it directly. */
async function withTasks(t, {flags, program, channel, ...options} = {}) {
  const rig = await Rig.withNode(t, flags, program)
  const proxy = await rig.proxy()
  const mesh = rig.client()
  const tasks = new Tasks('shop', rig.client(proxy.address, options), {channel})
  const awaitRequest = (route, index = 0) => wait(() => proxy.requests(route)[index])
  const recordOf = async id => (await mesh.find(RESULTS, id))?.json()
  return {rig, proxy, mesh, tasks, awaitRequest, recordOf}
}

/** Moves the clock of this process, but not that of the node. */
function setClockAhead(t, ms) {
  const now = Date.now
  return t.mock.method(Date, 'now', () => now() + ms).mock
}

const forever = () => new Promise(() => {})
const refuse = (status, code) => exchange => exchange.respond(status, JSON.stringify({message: code}))

test('calls run once, singly, in a batch and in several queues, and store nothing', async t => {
  const {proxy, mesh, tasks} = await withTasks(t)
  const seen = []
  const note = word => seen.push([word, currentCall().id, currentCall().attempt, currentCall().queue])
  const [plain, mail] = [tasks.task('plain', note), tasks.task('mail', note, {queue: 'mail'})]
  const ids = [await plain.enqueue('a'), ...(await mail.enqueueMany([['b'], ['c']]))]
  await plain.using({delayMs: DAY_MS}).enqueue('late')
  const worker = await tasks.work({concurrency: 2})
  await wait(() => seen.length === 3)
  await worker.stop()
  const expected = ['a', 'b', 'c'].map((word, i) => [word, ids[i], 1, i ? 'mail' : 'default'])
  assert.deepEqual(seen.sort(), expected)
  assert.equal(`${proxy.seen[0].body}`, `{"task":"plain","args":["a"],"kwargs":{},"id":"${ids[0]}"}`)
  const [late] = await mesh.jobs(QUEUE, 'tasks', {state: 'delayed'})
  assert.ok(late.json().run_after * 1000 > late.timestamp.getTime() + DAY_MS / 2)
  assert.deepEqual(
    ['/pub', '/mpub', '/find'].map(route => proxy.requests(route).length),
    [2, 1, 0],
  )
})

test('a result takes three requests of the worker, and needs no policy', async t => {
  const {rig, proxy, tasks, awaitRequest} = await withTasks(t)
  const pop = numbers => numbers.pop()
  const task = new Tasks('shop', rig.client()).task('pop', pop, {result: true})
  tasks.task('pop', pop) // The message asks for the result.
  const [id] = await task.enqueueMany([[[1, 2]]])
  await assert.rejects(task.result(id, {timeoutMs: 30}), UNFINISHED)
  await tasks.work()
  assert.equal(await task.result(id, PATIENT), 2)
  await awaitRequest('/finish')
  const requests = proxy.seen.filter(({query}) => query.topic === RESULTS && query.id !== 'check')
  assert.deepEqual(
    requests.map(({route}) => route),
    ['/find', '/pub', '/pub'],
  )
  assert.deepEqual(JSON.parse(requests[2].body).args, [[1, 2]])
})

test('each task has its own attempts and delays, and its letter can be sent back', async t => {
  const {rig, proxy, mesh, tasks, awaitRequest, recordOf} = await withTasks(t)
  const errors = [
    new Error('1'),
    new Postpone(0),
    new Retry('2', 1),
    new Error('3'),
    new Error('mail server'),
  ]
  const options = {maxAttempts: 4, retryDelayMs: 100, maxRetryDelayMs: 300, result: true}
  const task = tasks.task('send', () => (errors.length ? Promise.reject(errors.shift()) : 'sent'), options)
  const id = await task.enqueue()
  await tasks.work()
  await assert.rejects(task.result(id, PATIENT), {name: 'TaskFailed', message: /mail server/})
  assert.match(
    `${(await awaitRequest('/reject')).body}`,
    RegExp(`The job was task "send" with the id ${id}.$`),
  )
  const [first, own, third] = proxy.requests('/fail').map(({query}) => Number.parseInt(query.delay, 10))
  assert.ok(
    first >= 100 && first <= 120 && own === 1 && third >= 300 && third <= 360,
    `${[first, own, third]}`,
  )
  const record = await recordOf(id)
  assert.deepEqual([record.attempts, record.workers.length, record.errors.length], [4, 4, 4])
  assert.ok(rig.logs.some(line => line.includes(`(task "send" with the id ${id}) failed in attempt 4`)))

  await wait(async () => (await mesh.countLetters(QUEUE, 'tasks')) === 1)
  await mesh.sendBack(QUEUE, 'tasks')
  assert.equal(await wait(() => task.result(id, NOW).catch(() => {})), 'sent')
})

test("the policy's last attempt ends a result too", async t => {
  const {mesh, tasks} = await withTasks(t)
  await mesh.changePolicy(QUEUE, {'max-attempts': 1})
  const task = tasks.task('fail', () => Promise.reject(new Error('bad')), {maxAttempts: 5, result: true})
  await tasks.work()
  await assert.rejects(task.result(await task.enqueue(), PATIENT), /Error: bad/)
})

test('each task has its own time limit, and one that hangs fails', async t => {
  const {tasks} = await withTasks(t)
  const limited = {timeLimitMs: 100, maxAttempts: 1, result: true}
  const release = Promise.withResolvers()
  const slow = tasks.task('slow', () => release.promise, {result: true})
  const heeding = tasks.task(
    'heeding',
    () => once(currentCall().job.signal, 'abort').then(() => 'half'),
    limited,
  )
  const hanging = tasks.task('hanging', forever, limited)
  const id = await slow.enqueue()
  await tasks.work({concurrency: 3})
  for (const task of [heeding, hanging]) {
    await assert.rejects(task.result(await task.enqueue(), PATIENT), /its time limit of 100 ms/)
  }
  release.resolve('whole')
  assert.equal(await slow.result(id, PATIENT), 'whole')
})

test('a task that returns after a stop has interrupted it runs again, in the same attempt', async t => {
  const {tasks, recordOf} = await withTasks(t)
  const runs = []
  const run = async () => {
    if (runs.push(currentCall().attempt) > 1) return 'whole'
    await once(currentCall().job.signal, 'abort')
    return 'half'
  }
  const task = tasks.task('task', run, {maxAttempts: 1, result: true})
  const id = await task.enqueue()
  const worker = await tasks.work({stopTimeoutMs: 0})
  await wait(() => runs.length)
  await worker.stop()
  await wait(async () => (await recordOf(id)).status === 'READY')
  await tasks.work()
  assert.deepEqual([await task.result(id, PATIENT), runs], ['whole', [1, 1]])
})

test('a task that returns after it has seen its loss has no result, and writes none', async t => {
  const {proxy, tasks, awaitRequest, recordOf} = await withTasks(t)
  const run = async () => {
    const {job} = currentCall()
    keepFailing(proxy, '/fail', exchange => exchange.respond(200, '{"stale": []}'))
    proxy.faults['/touch'] = ({body, respond}) =>
      respond(410, JSON.stringify({stale: [{receipt: `${body}`, cause: 'ended'}]}))
    await wait(() => job.lost)
  }
  const task = tasks.task('task', run, {result: true})
  const id = await task.enqueue()
  await tasks.work({msgTimeoutMs: 8000})
  assert.match((await awaitRequest('/fail')).query.error, /job.lost/)
  assert.deepEqual([(await recordOf(id)).status, await recordOf(`${id}.ok`)], ['RUNNING', undefined])
})

test('an unknown task waits for a day after it is due, without using an attempt', async t => {
  const {rig, proxy, mesh, tasks, awaitRequest} = await withTasks(t)
  const fresh = new Tasks('shop', mesh).task('fresh', () => {}, {result: true})
  tasks.task('old', () => {})
  await mesh.changePolicy(QUEUE, {'max-attempts': 1})
  const clock = setClockAhead(t, DAY_MS - 3_600_000)
  await fresh.enqueueMany([[], []])
  const worker = await tasks.work()
  await awaitRequest('/postpone', 1)
  await worker.stop()
  assert.equal(rig.logs.filter(line => line.includes('the unknown task "fresh"')).length, 1)
  assert.equal(proxy.requests('/fail').length + proxy.requests('/pub').length, 0)

  clock.restore()
  setClockAhead(t, DAY_MS + 3_600_000)
  await mesh.publish(QUEUE, {task: 'later', run_after: Date.now() / 1000 - 60})
  const id = await fresh.enqueue()
  await tasks.work()
  await wait(() =>
    fresh.result(id, NOW).catch(error => error instanceof TaskFailed && /no task is named/.test(error)),
  )
  await rig.awaitLog('the unknown task "later"')
})

test('messages of other programs run if they are calls, and are rejected if not', async t => {
  const {proxy, mesh, tasks, awaitRequest, recordOf} = await withTasks(t)
  const calls = []
  tasks.task('a', (...args) => void calls.push({...currentCall(), args}), {result: true})
  const bad = [
    'x',
    'null',
    '[]',
    '{"task":1}',
    '{"task":"a","args":{}}',
    '{"task":"a","kwargs":[]}',
    Buffer.of(255),
  ]
  await mesh.publishMany(QUEUE, [...bad, '{"task":"a","at":5}'])
  await mesh.publish(QUEUE, {task: 'a', args: [1], kwargs: {b: 2}, id: 'cart-17', headers: {a: 'b', c: 1}})
  await mesh.publish(QUEUE, {
    task: 'a',
    args: null,
    id: ID,
    at: '2027-01-01T00:00:00Z',
    headers: 1,
    run_after: 'x',
  })
  await tasks.work()
  await awaitRequest('/reject', bad.length)
  await wait(() => calls.length === 2)
  for (const {query} of proxy.requests('/reject')) assert.match(query.error, /^this message is no task/)
  assert.deepEqual(
    calls.map(call => [call.args, call.headers]),
    [
      [[1, {b: 2}], {a: 'b'}],
      [[], {}],
    ],
  )
  for (const call of calls) assert.equal(call.id, call.job.id)
  assert.deepEqual([proxy.requests('/pub'), await recordOf(ID)], [[], undefined])
})

test('a number that JavaScript would round is refused', async t => {
  const {mesh, tasks} = await withTasks(t)
  const task = tasks.task('a', assert.fail, {result: true})
  await mesh.publish(QUEUE, `{"task":"a","args":[{"user": 9007199254740993}],"id":"${ID}"}`)
  await tasks.work()
  await wait(() =>
    task.result(ID, NOW).catch(error => /would round the argument 9007199254740993/.test(error)),
  )
  const {text} = await mesh.find(RESULTS, ID)
  assert.match(text, /"user":9007199254740993/)
  const success = text
    .replace(ID, `${ID}.ok`)
    .replace('"FAILED"', '"SUCCESSFUL","return_value":[-9007199254740993]')
  await mesh.publish(RESULTS, success)
  await assert.rejects(task.result(ID, NOW), {name: 'TypeError', message: /would round/})
})

test('a repeated message is skipped after a success, and one that reuses an id stores nothing', async t => {
  const {rig, mesh, tasks} = await withTasks(t)
  const seen = []
  const task = tasks.task('a', word => seen.push(word) && word, {result: true})
  await mesh.publish(RESULTS, {id: ID, task: 'a', errors: 'of another kind'})
  for (const word of ['first', 'first', 'other']) await mesh.publish(QUEUE, {task: 'a', args: [word], id: ID})
  const worker = await tasks.work()
  await wait(() => seen.includes('other'))
  await worker.stop()
  assert.deepEqual([seen, await task.result(ID, NOW)], [['first', 'other'], 'first'])
  assert.match(rig.logs.join(), /is no task's result.*another call has its id/)
})

test('large arguments stay out of a record, and a large value is a failure', async t => {
  const {proxy, tasks, recordOf} = await withTasks(t, {flags: ['--max-msg-size=2000']})
  const task = tasks.task('a', (text, times) => text.repeat(times), {result: true})
  const text = 'x'.repeat(1880)
  const [small] = await task.enqueueMany([[text, 0]])
  const large = await task.enqueue(text, 2)
  await assert.rejects(task.enqueue(text + text, 1), {status: 413})
  assert.equal(await recordOf(proxy.requests('/cancel')[0].query.id), undefined)
  await tasks.work()
  assert.equal(await task.result(small, PATIENT), '')
  await assert.rejects(task.result(large, PATIENT), /its return value cannot be kept/)
})

test('records of one turn share a request, and none is refused because of another', async t => {
  const {proxy, tasks, recordOf} = await withTasks(t, {flags: ['--max-msg-size=2000']})
  const task = tasks.task('a', () => {}, {result: true})
  const enqueueAll = texts => Promise.all(texts.map(text => task.enqueue(text)))
  await task.enqueue('checks the topic')
  await enqueueAll(['a', 'b', 'c'])
  const writes = proxy.seen.filter(({route, query}) => query.topic === RESULTS && route !== '/find')
  assert.deepEqual(
    writes.map(({route}) => route),
    ['/pub', '/mpub'],
  )
  const records = await Promise.all((await enqueueAll(['small', 'x'.repeat(1880)])).map(recordOf))
  assert.deepEqual(
    records.map(record => record.args),
    [['small'], null],
  )
})

test('records gather behind a request, but do not wait for one that hangs', async t => {
  const {proxy, tasks} = await withTasks(t, {timeoutMs: 600_000})
  const task = tasks.task('a', () => {}, {result: true})
  await task.enqueue('checks the topic')
  const held = new Promise(resolve => Object.assign(proxy.faults, {'/pub': resolve}))
  const first = task.enqueue('first')
  await held
  t.mock.timers.enable({apis: ['setTimeout']})
  const later = []
  for (const text of ['a', 'b']) {
    later.push(task.enqueue(text))
    for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate)
  }
  t.mock.timers.tick(1000)
  t.mock.timers.reset()
  await Promise.all(later)
  assert.equal(proxy.requests('/mpub').length, 1)
  await (await held).passOn()
  await first
})

test('while results are out of reach, their tasks are postponed and others run', async t => {
  const {proxy, tasks, awaitRequest} = await withTasks(t, {retryForMs: 600_000})
  const kept = tasks.task('kept', assert.fail, {result: true})
  const ran = Promise.withResolvers()
  await kept.enqueueMany([[], [], []])
  await tasks.task('plain', ran.resolve).enqueue()
  keepFailing(proxy, '/find', refuse(503, 'NO_QUORUM'))
  t.mock.method(performance, 'now', () => 1e9) // The pause after a failure does not end.
  await tasks.work()
  await ran.promise
  t.mock.restoreAll()
  await awaitRequest('/postpone', 2)
  const reads = proxy.requests('/find').filter(({query}) => query.id !== 'check')
  assert.deepEqual([reads.length, proxy.requests('/fail').length], [1, 0])
})

test('a job is held until its success is stored, and a waiting caller outlasts an outage', async t => {
  const {rig, proxy, mesh, tasks} = await withTasks(t, {retryForMs: 0})
  for (const topic of [QUEUE, RESULTS]) await mesh.publish(topic, {id: 1}, {delayMs: DAY_MS}) // Both are open now.
  let runs = 0
  const run = () => {
    keepFailing(proxy, '/pub', refuse(503, 'NO_QUORUM'))
    return ++runs
  }
  const task = tasks.task('a', run, {result: true})
  const id = await task.enqueue()
  await tasks.work()
  await rig.awaitLog('has run, and waits until its result is stored')
  assert.deepEqual(proxy.requests('/finish'), [])
  proxy.faults['/find'] = refuse(503, 'NO_QUORUM')
  await assert.rejects(task.result(id, NOW), RequestError)
  proxy.faults['/find'] = refuse(503, 'NO_QUORUM')
  proxy.faults['/pub'] = refuse(429, 'TOPIC_FULL') // The success then replaces the record of its start.
  assert.equal(await task.result(id, PATIENT), 1)
})

test('waiting, delayed and running calls are cancelled, with a result or without', async t => {
  const {mesh, tasks} = await withTasks(t)
  const began = []
  const run = word => began.push(word) && once(currentCall().job.signal, 'abort')
  const [kept, quiet] = [tasks.task('kept', run, {result: true}), tasks.task('quiet', run)]
  const running = await kept.enqueue('running')
  await tasks.work({msgTimeoutMs: 8000})
  await wait(() => began.length)
  const ids = [await kept.enqueue('waiting'), await kept.using({delayMs: DAY_MS}).enqueue('delayed')]
  const id = await quiet.enqueue('quiet')
  await quiet.using({delayMs: DAY_MS}).enqueue('neighbour', {id})
  for (const one of ids) assert.equal(await kept.cancel(one), 'cancelled')
  assert.deepEqual([await quiet.cancel(id), await quiet.cancel(id)], ['cancelled', 'unknown'])
  assert.equal(await kept.cancel(running), 'running')
  for (const one of [...ids, running]) await assert.rejects(kept.result(one, PATIENT), CANCELLED)
  assert.deepEqual([began, (await mesh.counts(QUEUE, 'tasks')).delayed], [['running'], 1])
})

test('a success wins over a cancel', async t => {
  const {tasks, awaitRequest, proxy} = await withTasks(t)
  const run = async () => {
    assert.equal(await task.cancel(currentCall().id), 'running')
    await awaitRequest('/touch', proxy.requests('/touch').length + 1)
    return 'done'
  }
  const task = tasks.task('a', run, {result: true})
  await tasks.work({msgTimeoutMs: 8000})
  assert.equal(await task.result(await task.enqueue(), PATIENT), 'done')
})

test('an overdue result fails once complete searches miss its call', async t => {
  const {proxy, mesh, tasks, recordOf} = await withTasks(t, {timeoutMs: 60_000})
  const task = tasks.task('a', () => {}, {result: true})
  const [dropped, doubtful, waiting] = await task.enqueueMany([[], [], []])
  for (const id of [dropped, doubtful]) await mesh.cancel(QUEUE, id, {field: '/id'})
  const searches = () => proxy.requests('/find').filter(({query}) => query.field).length
  await assert.rejects(task.result(dropped, NOW), UNFINISHED)
  assert.equal(searches(), 0)

  setClockAhead(t, 3_600_000)
  for (let i = 0; i < 2; i++) await assert.rejects(task.result(dropped, NOW), /has left its queue/)
  assert.deepEqual([searches(), (await recordOf(dropped)).status], [2, 'READY'])
  const mend = keepFailing(proxy, '/find', one =>
    one.query.field ? refuse(503, 'INCOMPLETE')(one) : one.passOn(),
  )
  await assert.rejects(task.result(doubtful, NOW), UNFINISHED)
  mend()
  await assert.rejects(task.result(waiting, NOW), UNFINISHED)
  assert.equal(searches(), 4)
})

test('a unique queue joins calls by the same names as in Python', async t => {
  const {proxy, mesh, tasks, recordOf} = await withTasks(t)
  const options = {queue: 'nsqmesh-unique', result: true}
  const scan = tasks.task('scan', () => {}, options)
  const id = await scan.enqueue(17)
  assert.equal(await scan.enqueue(17), id)
  assert.equal(await recordOf(proxy.requests('/cancel')[0].query.id), undefined)
  assert.equal((await mesh.find(UNIQUE, 'e33edd9b5da3ea6cbdc0d405383508f2')).json().id, id)

  const object = {b: 1, 10: [], 9: {}, '\uffff': 0, '\u{1f600}': 0}
  await tasks.task('a.b', () => {}, options).enqueue(1, 0.1, -0, 1e21, null, true, 'é\n\ud800', object)
  assert.ok(await mesh.find(UNIQUE, '87ce6115f2dbb39930d072266c640928'))
})

for (const [event, fault] of Object.entries({
  'response was lost': call => call.loseResponse(),
  'publish was carried out twice': call => call.askNode().then(call.passOn),
})) {
  test(`a unique call whose ${event} keeps its id and its record`, async t => {
    const {proxy, tasks} = await withTasks(t)
    const task = tasks.task('a', () => {}, {queue: 'nsqmesh-unique', result: true})
    proxy.faults['/pub'] = record => {
      proxy.faults['/pub'] = fault
      return record.passOn()
    }
    await assert.rejects(task.result(await task.enqueue(), NOW), UNFINISHED)
    assert.equal(proxy.faults['/pub'], undefined)
  })
}

for (const fails of [false, true]) {
  test(`a unique call never joins one whose ${fails ? 'failure' : 'success'} is stored`, async t => {
    const {proxy, mesh, tasks, awaitRequest} = await withTasks(t)
    const run = () => (fails ? Promise.reject(new Reject('bad')) : 'done')
    const task = tasks.task('a', run, {queue: 'nsqmesh-unique', result: true})
    const route = fails ? '/reject' : '/finish'
    proxy.faults[route] = forever
    const id = await task.enqueue()
    const worker = await tasks.work()
    const answer = await awaitRequest(route)
    const stopping = worker.stop()
    await assert.rejects(task.enqueue(), /has ended, but its worker has not answered yet/)
    await answer.passOn()
    await stopping
    if (!fails) return assert.notEqual(await task.enqueue(), id)

    await wait(async () => (await mesh.countLetters(UNIQUE, 'tasks')) === 1)
    await mesh.sendBack(UNIQUE, 'tasks')
    assert.equal(await task.enqueue(), id)
  })
}

test('a worker gives the queue of Django no second channel', async t => {
  const {rig, mesh, tasks} = await withTasks(t)
  tasks.task('a', () => {})
  await (await mesh.work(QUEUE, 'django', () => {})).stop()
  await assert.rejects(tasks.work(), /give Tasks the channel 'django'/)
  await assert.rejects(mesh.counts(QUEUE, 'tasks'), {code: 'CHANNEL_NOT_FOUND'})
  await (await mesh.work(QUEUE, 'tasks', () => {})).stop()
  await tasks.work({queues: ['default', 'misspelt']})
  assert.deepEqual(rig.logs, ['nsqmesh: no declared task has the queue misspelt'])
})

test("with Django's channel, results are where the project's policy has them", async t => {
  const {mesh, tasks} = await withTasks(t, {channel: 'django'})
  const declare = tasks => tasks.task('a', () => 1, {result: true})
  await mesh.changePolicy('shop-results', {unique: '/name'})
  const before = await declare(new Tasks('shop', mesh, {channel: 'django'})).enqueue()
  await mesh.changePolicy('shop-results', {unique: null, replace: '/id'})
  const task = declare(tasks)
  const id = await task.enqueue()
  assert.ok((await mesh.find(RESULTS, before)) && (await mesh.find('shop-results', id)))
  await assert.rejects(task.result(before, NOW), UNFINISHED)

  await mesh.publish('shop-results', {...(await mesh.find('shop-results', id)).json(), id: ID, joined: id})
  assert.equal(await task.cancel(ID), 'cancelled')
  await assert.rejects(task.result(ID, NOW), CANCELLED)
})

test('if one worker cannot start, none stays', async t => {
  const {proxy, mesh, tasks} = await withTasks(t)
  const all = ['one', 'two'].map(queue => tasks.task(queue, assert.fail, {queue}))
  proxy.faults['/receive'] = refuse(403, 'FORBIDDEN')
  await assert.rejects(tasks.work(), {status: 403})
  const polls = proxy.requests('/receive').length
  for (const task of all) await task.enqueue()
  for (const {name} of all) assert.equal((await mesh.counts(`shop.${name}`, 'tasks')).waiting, 1)
  assert.equal(proxy.requests('/receive').length, polls)
})

test('a token needs only the rights for what it does', async t => {
  const {proxy, tasks} = await withTasks(t)
  const task = tasks.task('a', () => {}, {result: true})
  keepFailing(proxy, '/find', refuse(403, 'FORBIDDEN'))
  await task.enqueue()
  await assert.rejects(tasks.work(), {status: 403})
})

test('nodes of 1.2 run plain tasks, and refuse results and unique queues', {skip: !LAST_RELEASE}, async t => {
  const {proxy, tasks} = await withTasks(t, {program: LAST_RELEASE})
  const ran = Promise.withResolvers()
  await tasks.task('plain', ran.resolve).enqueue()
  await tasks.work()
  await ran.promise
  for (const options of [{queue: 'nsqmesh-unique'}, {result: true}]) {
    const task = tasks.task(Object.keys(options)[0], () => {}, options)
    await assert.rejects(task.enqueue(), {code: 'NO_REPLACE', message: /needs nsqmesh 1.3/})
  }
  await assert.rejects(tasks.work(), /needs nsqmesh 1.3/)
  assert.equal(proxy.requests('/pub').length, 1)
})
