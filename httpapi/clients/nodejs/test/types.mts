// Strict TypeScript must accept this file, as an ES module and as CommonJS.
import {
  Client,
  type Counts,
  Job,
  Postpone,
  type Published,
  Reject,
  RequestError,
  Retry,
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
