import { expect, test } from 'vitest'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useObserver } from '../../support/observer.js'
import { useWorkers } from '../../support/processes/processes.js'
import { type Answer, type SectionWorker, spawnSectionWorkers } from '../../support/processes/section-worker.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** `once` among processes that are killed, stopped and late, on a server that keeps its data. */

const redis = useRedis({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })
const makeLocksmith = useLocksmiths(redis)
const observer = useObserver(redis)
useWorkers()

const isFrom = (worker: SectionWorker, ...answers: readonly Answer[]) =>
  expect(answers.map(({ value, error }) => value?.by ?? error)).toEqual(answers.map(() => worker.process.pid))

test('10,000 callers in 8 processes: one runs it, and each process asks three times', async () => {
  const workers = await spawnSectionWorkers(redis, 8)
  const { result: answers, calls } = await redis.countCommands(async () => {
    const asked = workers.map((worker) => worker.ask({ method: 'once', name: 'cold', callers: 1_250 }))
    const runner = await Promise.any(asked.map((one, i) => one.begins().then(() => workers[i]!)))
    // Not by a query, which would count.
    await until(async () => (await redis.command('ZCARD', '__halocksmith:{cold}:queue')) === 8, {
      what: 'all of them wait',
      timeoutMs: 15_000,
    })
    runner.end()
    const all = await Promise.all(asked.map(({ answered }) => answered))
    expect(asked.flatMap((one) => one.began())).toHaveLength(1)
    isFrom(runner, ...all.flatMap((one) => one.answers))
    return all.flatMap((one) => one.answers)
  })
  expect(answers.map(({ times }) => times)).toEqual(workers.map(() => 1_250))
  const { subscribe = 0, evalsha = 0, eval: asText = 0 } = calls
  // Whoever runs it also takes the lock, and gives it back.
  expect(subscribe + evalsha + asText).toBeLessThanOrEqual(3 * workers.length + 2)
})

test('its process is killed: the next runs it, and all others have that result', async () => {
  const [first, ...others] = (await spawnSectionWorkers(redis, 4)) as [SectionWorker, ...SectionWorker[]]
  const request = { method: 'once', name: 'job', options: { ttlMs: 2_000 } } as const
  await first.ask(request).begins()
  const asked = others.map((worker) => worker.ask({ ...request, callers: 20 }))
  await observer.queued('job', 3)
  await first.process.kill()
  const next = await Promise.any(asked.map((one, i) => one.begins().then(() => others[i]!)))
  next.end()
  for (const { answered } of asked) isFrom(next, ...(await answered).answers)
  expect(asked.flatMap((one) => one.began())).toHaveLength(1)
})

test('its process is stopped for longer than its lease: its late result overwrites nothing', async () => {
  const [first, second] = (await spawnSectionWorkers(redis, 2)) as [SectionWorker, SectionWorker]
  const request = { method: 'once', name: 'job', options: { ttlMs: 2_000, keepMs: 60_000 } } as const
  const late = first.ask(request)
  await late.begins()
  const next = second.ask({ ...request, callers: 20 })
  await observer.queued('job', 1)
  await first.process.pause()
  await next.begins()
  first.process.resume()
  first.end()
  // Its own caller has it all the same.
  isFrom(first, ...(await late.answered).answers)
  second.end()
  isFrom(second, ...(await next.answered).answers)
  isFrom(second, ...(await first.ask(request).answered).answers)
})

test('a cron job that five processes start one after the other runs once', async () => {
  const workers = await spawnSectionWorkers(redis, 5)
  const asked = []
  for (const worker of workers) {
    // The clocks of the others are behind: by then it has been done.
    asked.push(await worker.ask({ method: 'tryOnce', name: 'nightly', options: { keepMs: 10_000 }, workMs: 20 }).answered)
  }
  expect(asked.map(({ answers }) => answers[0]?.value.ran)).toEqual([true, false, false, false, false])
})

test('a webhook is tried again only if it failed, also after a restart of the server', async () => {
  const workers = await spawnSectionWorkers(redis, 2)
  const [one, another] = workers as [SectionWorker, SectionWorker]
  const request = { method: 'once', name: 'event 4711', options: { keepMs: 600_000 } } as const
  const deliver = async (worker: SectionWorker, failure?: string) => {
    const asked = worker.ask(request)
    await asked.begins()
    worker.end(failure)
    return (await asked.answered).answers
  }
  expect(await deliver(one, 'the database is away')).toMatchObject([{ error: { message: 'the database is away' } }])
  expect(await deliver(one, 'still away')).toMatchObject([{ error: { message: 'still away' } }])
  isFrom(another, ...(await deliver(another)))
  await redis.server.kill()
  await redis.server.start()
  for (const worker of [...workers, ...(await spawnSectionWorkers(redis, 1))]) {
    const again = worker.ask(request)
    isFrom(another, ...(await again.answered).answers)
    expect(again.began()).toEqual([])
  }
  const locksmith = makeLocksmith()
  expect(await locksmith.forget(request.name)).toBe(true)
  isFrom(one, ...(await deliver(one)))
})
