import { expect, test } from 'vitest'
import { useObserver } from '../../support/observer.js'
import { connected, expectHeir, queueUp, spawnCrew } from '../../support/processes/contention.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** P8: a process ends by itself, without a word to its locks. A lock that is held keeps none alive; one that is waited for does, but not against `process.exit()`. */

const redis = useRedis()
const observer = useObserver(redis)
useWorkers()

const endedWell = { code: 0, signal: null }

/** Lets a process go, and resolves when it has ended by itself. */
async function leave(worker: LockWorker): Promise<void> {
  worker.leave()
  expect(await worker.process.exited).toEqual(endedWell)
  expect(worker.process.output).toBe('')
}

/** Ends a process that waits, and resolves when it is gone. */
async function exit(worker: LockWorker): Promise<void> {
  worker.exit()
  expect(await worker.process.exited).toEqual(endedWell)
}

test('while it holds: its lease ends, and the next waiter enters', async () => {
  const [one, two] = (await spawnCrew(redis, 2)) as [LockWorker, LockWorker]
  // It must not end before the other waits and this process is gone.
  const { fencingToken } = await one.acquire({ name: 'n', options: { ttlMs: 3_000 } })
  const [next] = await queueUp(observer, 'n', [{ worker: two }])
  await leave(one)
  await expectHeir(observer, { name: 'n', pid: one.process.pid, token: fencingToken }, next!)
})

test('while it waits: the order of the others stays', async () => {
  const crew = await spawnCrew(redis, 5)
  const [holder, ...waiters] = crew as [LockWorker, ...LockWorker[]]
  await holder.acquire({ name: 'n', handle: 'h' })
  const locks = await queueUp(
    observer,
    'n',
    waiters.map((worker) => ({ worker, handle: 'h' })),
  )
  const [, second, , last] = waiters as [LockWorker, LockWorker, LockWorker, LockWorker]
  const before = await connected(redis)
  await exit(waiters[0]!)
  await exit(waiters[2]!)
  await until(async () => (await connected(redis)) === before - 2, { what: 'their connections are closed' })
  await holder.release('h')
  expect(await observer.holders('n')).toEqual([second.process.pid])
  const { fencingToken } = await locks[1]!
  await second.release('h')
  expect(await observer.holders('n')).toEqual([last.process.pid])
  expect((await locks[3]!).fencingToken).toBeGreaterThan(fencingToken)
  await last.release('h')
  await redis.expectOnlyTokens()
})

test('while it holds one lock and waits for another: both end', async () => {
  const [one, two] = (await spawnCrew(redis, 2)) as [LockWorker, LockWorker]
  await one.acquire({ name: 'held', options: { ttlMs: 500 } })
  await two.acquire({ name: 'waited for', handle: 'w' })
  const waiting = await queueUp(observer, 'waited for', [{ worker: one }])
  await exit(one)
  await expect(waiting[0]).rejects.toThrow('has ended (0)')
  await observer.free('held')
  await two.release('w')
  expect(await observer.holders('waited for')).toEqual([])
  // Whoever comes next finds both free, and clears away what was left.
  for (const name of ['held', 'waited for']) {
    const { handle } = await two.acquire({ name })
    await two.release(handle)
  }
  await redis.expectOnlyTokens()
})

test('closed before: what it held is free at once, and its waiters are gone', async () => {
  const [one, two, three] = (await spawnCrew(redis, 3)) as [LockWorker, LockWorker, LockWorker]
  await one.acquire({ name: 'a', handle: 'a' })
  await two.acquire({ name: 'b', handle: 'b' })
  const [, next] = await queueUp(observer, 'b', [{ worker: one, handle: 'b' }, { worker: three }])
  const [waiting] = await queueUp(observer, 'a', [{ worker: three }])
  await one.close()
  expect(await observer.holders('a')).toEqual([three.process.pid])
  expect(await observer.queued('b', 1)).toEqual([three.process.pid])
  await leave(one)
  await two.release('b')
  await Promise.all([waiting, next])
})
