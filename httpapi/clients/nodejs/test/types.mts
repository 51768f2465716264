// Strict TypeScript must accept this file, as an ES module and as CommonJS.
import {
  type Call,
  Client,
  type Counts,
  currentCall,
  type Hook,
  Job,
  Postpone,
  type Published,
  Reject,
  RequestError,
  Retry,
  type Task,
  TaskFailed,
  Tasks,
  type Worker,
} from 'nsqmesh'

async function bill(job: Job): Promise<void> {
  job.signal.throwIfAborted()
  if (job.lost || job.lastAttempt) return
  if (job.body.readUInt8() === 0) throw new Reject(job.text, {cause: job.id})
  throw job.attempts > 1 ? new Retry('busy', 1000) : new Postpone(job.timestamp.getMilliseconds())
}

export async function main(): Promise<boolean> {
  const mesh = new Client(['mq1'], {token: process.env.TOKEN, tls: {minVersion: 'TLSv1.3'}, logger: console})
  const worker: Worker = await mesh.work('t', 'c', bill, {concurrency: 10, timeLimitMs: 60_000})
  await bill(new Job({total: 17}))
  await worker.stop()
  const found: Job | null = await mesh.find('t', 'a')
  if (found) await bill(found)
  const counts: Counts = await mesh.counts('t', 'c')
  const delayed: Job[] = await mesh.jobs('t', 'c', {state: 'delayed', limit: counts.delayed})
  const dropped: number = (await mesh.dropWaiting('t', 'c')) + (await mesh.sendBack('t_dead'))
  await mesh.changePolicy('t', {'max-depth': dropped + delayed.length, schedule: null})
  // @ts-expect-error A pause needs a channel.
  await mesh.pause('t')
  // @ts-expect-error The option is delayMs.
  await mesh.publish('t', {}, {delay: 5})
  try {
    const published: Published = await mesh.publishMany('t', ['x'])
    return published.resent || (await mesh.cancel('t', 17)) === 'running'
  } catch (error) {
    return error instanceof RequestError && error.unconfirmed
  }
}

interface Order {
  id: number
  tags: readonly string[]
  note?: string
  parts?: Order[]
}

type Tree = string | Tree[] | {[key: string]: Tree}

export async function useTasks(order: Order, tree: Tree): Promise<number> {
  const hook: Hook = (call: Call, next) => (call.headers.trace ? next() : undefined)
  const tasks = new Tasks('shop', new Client(), {hooks: [hook]})
  const mail = tasks.task('mail', (_order: Order, _copy?: boolean) =>
    currentCall()?.job?.signal.throwIfAborted(),
  )
  const total: Task<[user: number], Promise<number>> = tasks.task('total', async (user: number) => user)
  const timed = tasks.task('timed', (at: {when: Date}) => at.when.getTime(), {maxAttempts: 3})
  const keyed = tasks.task('keyed', (map: Map<string, number>) => map.size)
  await tasks.task('walk', (_tree: Tree, ..._more: unknown[]) => {}).enqueue(tree, 1, 'a')
  const id: string = await mail.using({delayMs: 5}).enqueue(order, true)
  await total.enqueueMany([1, 2].map(user => [user]))
  await tasks.capture(calls => Promise.all(calls.map(call => tasks.perform(call, {attempt: 2}))))
  const worker: Worker = await tasks.work({queues: ['default'], concurrency: 10})
  await worker.stop()
  // @ts-expect-error The id is a number.
  await mail.enqueue({id: '1', tags: []})
  // @ts-expect-error The order is missing.
  await mail.using({delayMs: 5}).enqueue()
  // @ts-expect-error The user is a number.
  await total.enqueueMany([['1']])
  // @ts-expect-error JSON would change a Date.
  await timed.enqueue({when: new Date()})
  // @ts-expect-error JSON would change a Map.
  await keyed.enqueue(new Map())
  // @ts-expect-error The result is a number.
  ;(await total.result(id, {timeoutMs: 0})).toUpperCase()
  // @ts-expect-error A result needs a timeout.
  await total.result(id)
  if ((await total.cancel(id)) === 'running') throw new TaskFailed(total.name)
  return total.result(id, {timeoutMs: 0})
}
