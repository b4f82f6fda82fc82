import { expect, test } from 'vitest'
import type { LocksmithOptions } from '../../../../src/index.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { useObserver } from '../../../support/observer.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { type CallResult, SectionWorker, spawnSectionWorkers } from '../../../support/processes/section-worker.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** `once` across processes that are killed, stopped or late, on a server with persistence. */

const redis = useRedis({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })
const makeLocksmith = useLocksmiths(redis)
const observer = useObserver(redis)
const spawnWorker = useWorkers()

const expectResultsFrom = (worker: SectionWorker, ...results: readonly CallResult[]) =>
  expect(results.map(({ value, error }) => value?.by ?? error)).toEqual(results.map(() => worker.process.pid))

/** Like `spawnSectionWorkers`, but the process never polls or renews, however long it waits for the others. */
async function spawnWithoutLongTimers(options: LocksmithOptions): Promise<SectionWorker> {
  const longTimers = new URL('../../../support/processes/workers/long-timers.mjs', import.meta.url)
  const code = `import { suspendLongTimers } from ${JSON.stringify(longTimers)}; suspendLongTimers(true)`
  const execArgv = ['--import', `data:text/javascript,${encodeURIComponent(code)}`]
  const worker = spawnWorker('section-worker.mjs', { locksmith: { url: redis.url, ...options } }, { execArgv })
  await worker.next('ready')
  return new SectionWorker(worker)
}

test('10,000 callers in 8 processes: the callback runs once, and each process sends three requests', async () => {
  // The checks of the grace record would count too. Their number does not depend on the callers.
  const workers = await Promise.all(Array.from({ length: 8 }, () => spawnWithoutLongTimers({ graceMs: 0 })))
  const { result: results, calls } = await redis.countCommands(async () => {
    const requests = workers.map((worker) => worker.call({ method: 'once', name: 'cold', callers: 1_250 }))
    const runner = await Promise.any(requests.map((pending, i) => pending.waitForStart().then(() => workers[i]!)))
    // Use ZCARD, because a query would add to the counted commands.
    await until(async () => (await redis.command('ZCARD', '__halocksmith:{cold}:queue')) === 8, {
      description: 'all processes are queued',
      timeoutMs: 15_000,
    })
    runner.endCallbacks()
    const replies = await Promise.all(requests.map(({ settled: answered }) => answered))
    expect(requests.flatMap((pending) => pending.started())).toHaveLength(1)
    expectResultsFrom(runner, ...replies.flatMap((pending) => pending.answers))
    return replies.flatMap((pending) => pending.answers)
  })
  expect(results.map(({ times }) => times)).toEqual(workers.map(() => 1_250))
  const { subscribe = 0, evalsha = 0, eval: evals = 0 } = calls
  // The process that runs the callback also acquires and releases the lock.
  expect(subscribe + evalsha + evals).toBeLessThanOrEqual(3 * workers.length + 2)
})

test('when the running process is killed, the next waiter runs the callback and all others get its result', async () => {
  const [first, ...others] = (await spawnSectionWorkers(redis, 4)) as [SectionWorker, ...SectionWorker[]]
  const request = { method: 'once', name: 'job', options: { ttlMs: 2_000 } } as const
  await first.call(request).waitForStart()
  const requests = others.map((worker) => worker.call({ ...request, callers: 20 }))
  await observer.waitForWaiters('job', 3)
  await first.process.kill()
  const next = await Promise.any(requests.map((pending, i) => pending.waitForStart().then(() => others[i]!)))
  next.endCallbacks()
  for (const { settled: answered } of requests) expectResultsFrom(next, ...(await answered).answers)
  expect(requests.flatMap((pending) => pending.started())).toHaveLength(1)
})

test('the late result of a process that was stopped beyond its lease overwrites nothing', async () => {
  const [first, second] = (await spawnSectionWorkers(redis, 2)) as [SectionWorker, SectionWorker]
  const request = { method: 'once', name: 'job', options: { ttlMs: 2_000, keepMs: 60_000 } } as const
  const late = first.call(request)
  await late.waitForStart()
  const next = second.call({ ...request, callers: 20 })
  await observer.waitForWaiters('job', 1)
  await first.process.pause()
  await next.waitForStart()
  first.process.resume()
  first.endCallbacks()
  // The caller in the stopped process still gets its own result.
  expectResultsFrom(first, ...(await late.settled).answers)
  second.endCallbacks()
  expectResultsFrom(second, ...(await next.settled).answers)
  expectResultsFrom(second, ...(await first.call(request).settled).answers)
})

test('a cron job that five processes start in sequence runs once', async () => {
  const workers = await spawnSectionWorkers(redis, 5)
  const requests = []
  for (const worker of workers) {
    // Simulates clocks that lag behind: the job has already finished when the other processes start it.
    requests.push(await worker.call({ method: 'tryOnce', name: 'nightly', options: { keepMs: 10_000 }, workMs: 20 }).settled)
  }
  expect(requests.map(({ answers: results }) => results[0]?.value.ran)).toEqual([true, false, false, false, false])
})

test('a webhook is retried only after a failure, even across a server restart', async () => {
  const workers = await spawnSectionWorkers(redis, 2)
  const [first, second] = workers as [SectionWorker, SectionWorker]
  const request = { method: 'once', name: 'event 4711', options: { keepMs: 600_000 } } as const
  const deliver = async (worker: SectionWorker, failure?: string) => {
    const call = worker.call(request)
    await call.waitForStart()
    worker.endCallbacks(failure)
    return (await call.settled).answers
  }
  expect(await deliver(first, 'the database is down')).toMatchObject([{ error: { message: 'the database is down' } }])
  expect(await deliver(first, 'still down')).toMatchObject([{ error: { message: 'still down' } }])
  expectResultsFrom(second, ...(await deliver(second)))
  await redis.server.kill()
  await redis.server.start()
  for (const worker of [...workers, ...(await spawnSectionWorkers(redis, 1))]) {
    const again = worker.call(request)
    expectResultsFrom(second, ...(await again.settled).answers)
    expect(again.started()).toEqual([])
  }
  const locksmith = makeLocksmith()
  expect(await locksmith.forget(request.name)).toBe(true)
  expectResultsFrom(first, ...(await deliver(first)))
})
