// Strict TypeScript must accept this file, as an ES module and as CommonJS.
import {Client, Job, Postpone, type Published, Reject, RequestError, Retry, type Worker} from 'nsqmesh'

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
  // @ts-expect-error The option is delayMs.
  await mesh.publish('t', {}, {delay: 5})
  try {
    const published: Published = await mesh.publishMany('t', ['x'])
    return published.resent || (await mesh.cancel('t', 17)) === 'running'
  } catch (error) {
    return error instanceof RequestError && error.unconfirmed
  }
}
