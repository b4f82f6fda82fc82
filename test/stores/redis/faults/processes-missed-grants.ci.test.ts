import { expect, test } from 'vitest'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { useObserver } from '../../../support/observer.js'
import { enqueueInOrder, spawnLockWorkers } from '../../../support/processes/contention.js'
import type { LockWorker, RemoteLock } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** P3 and P5: a waiter is stopped (SIGSTOP) when it is granted the lock. It is then killed, or resumes and receives the notification. */

const CLAIM_WINDOW_MS = 5_000

const redis = useRedis()
const observer = useObserver(redis)
useWorkers()

interface MissedGrant {
  /** The result of the waiter's `acquire`, after it resumes. */
  readonly acquired: Promise<RemoteLock>
  /** The fencing token of the grant that the waiter has not seen yet. */
  readonly missedToken: number
  /** The pending claims queued behind the waiter. */
  readonly behind: Promise<RemoteLock>[]
}

/** Returns the time since the server last received a request from a waiter. */
async function getIdleMs(name: string, { process: { pid } }: LockWorker): Promise<number> {
  const records: string[] = await redis.command('HVALS', `__halocksmith:{${name}}:waiters`)
  const record = records.find((text) => JSON.parse(text.slice(text.indexOf('[')))[1] === pid)
  return Date.now() - Number(record?.split(' ')[6])
}

/** Queues `waiter` and then `others`, stops `waiter`, and makes `holder` release to it. The waiter's handle is the lock name. */
async function grantToStopped(
  name: string,
  holder: LockWorker,
  waiter: LockWorker,
  options: Record<string, unknown>,
  others: Parameters<typeof enqueueInOrder>[2] = [],
): Promise<MissedGrant> {
  await holder.acquire({ name, handle: 'first' })
  const [acquired, ...behind] = await enqueueInOrder(observer, name, [{ worker: waiter, handle: name, options }, ...others])
  // This reply follows the reply to the claim on the same connection, so the waiter knows its queue position before it is stopped.
  await waiter.query({ name })
  await waiter.process.pause()
  // A waiter whose last request is more recent would be granted its full lease.
  await until(async () => (await getIdleMs(name, waiter)) >= CLAIM_WINDOW_MS / 20, { description: "the waiter's request is not recent" })
  await holder.release('first')
  const { fencingToken } = await observer.waitUntilHeldBy(name, waiter.process.pid)
  return { acquired: acquired!, missedToken: fencingToken ?? Number.NaN, behind }
}

async function testKilledWaiter(name: string, ttlMs: number, [holder, waiter, other]: LockWorker[]): Promise<void> {
  const options = { ttlMs }
  const { missedToken, behind } = await grantToStopped(name, holder!, waiter!, options, [{ worker: other!, options }])
  const { notBeforeNs, expiresInMs } = await observer.getLeaseExpiry(name, waiter!.process.pid)
  expect(expiresInMs, name).toBeLessThanOrEqual(Math.min(CLAIM_WINDOW_MS, ttlMs))
  await waiter!.process.kill()
  const { atNs, fencingToken } = await settles(behind[0]!)
  expect(atNs, name).toBeGreaterThan(notBeforeNs)
  expect(fencingToken, name).toBeGreaterThan(missedToken)
}

async function testLateWaiter(name: string, ttlMs: number, [holder, waiter, other]: LockWorker[]): Promise<void> {
  const options = { ttlMs }
  const { acquired, missedToken, behind } = await grantToStopped(name, holder!, waiter!, options, [
    { worker: other!, handle: 'inside', options },
    { worker: holder!, handle: 'behind', options },
  ])
  const [nextLock, last] = behind
  const { fencingToken: nextToken } = await nextLock!
  expect(nextToken, name).toBeGreaterThan(missedToken)
  waiter!.process.resume()
  // The waiter keeps its position ahead of later claims. If it does not, the race reports the result of its `acquire` instead.
  expect(await Promise.race([observer.waitForWaiters(name, 2), acquired]), name).toEqual([waiter!.process.pid, holder!.process.pid])
  const releasedAtNs = process.hrtime.bigint()
  await other!.release('inside')
  const { fencingToken, atNs } = await acquired
  expect(fencingToken, name).toBeGreaterThan(nextToken)
  expect(atNs, name).toBeGreaterThan(releasedAtNs)
  expect(await waiter!.getState(name)).toMatchObject({ state: 'held', held: true })
  await waiter!.release(name)
  expect((await last!).fencingToken, name).toBeGreaterThan(fencingToken)
  await holder!.release('behind')
}

test('a missed grant delays others by the claim window or a shorter lease, and a surviving waiter queues again', async () => {
  const workers = await spawnLockWorkers(redis, 12, NO_HANDOFF)
  await Promise.all([
    testKilledWaiter('killed, long', 30_000, workers.slice(0, 3)),
    testKilledWaiter('killed, short', 3_000, workers.slice(3, 6)),
    testLateWaiter('awoken, long', 30_000, workers.slice(6, 9)),
    testLateWaiter('awoken, short', 3_000, workers.slice(9)),
  ])
})

test('a waiter that resumes too late gets a new grant if the lock is free', async () => {
  const [holder, waiter] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  const { acquired, missedToken } = await grantToStopped('n', holder, waiter, { ttlMs: 2_000 })
  await observer.waitUntilFree('n')
  waiter.process.resume()
  const { fencingToken } = await acquired
  expect(fencingToken).toBeGreaterThan(missedToken)
  expect(await waiter.getState('n')).toMatchObject({ state: 'held', held: true })
  expect(await waiter.release('n')).toMatchObject({ released: true })
  await redis.expectOnlyTokens()
})

test('a waiter that resumes after waitMs has elapsed times out and leaves no state behind', async () => {
  // The waiter must be stopped before this elapses.
  const WAIT_MS = 3_000
  const [holder, waiter, other] = (await spawnLockWorkers(redis, 3)) as [LockWorker, LockWorker, LockWorker]
  const { acquired } = await grantToStopped('n', holder, waiter, { ttlMs: 2_000, waitMs: WAIT_MS })
  const stoppedAtMs = performance.now()
  const { fencingToken } = await other.acquire({ name: 'n', handle: 'theirs' })
  await until(() => performance.now() > stoppedAtMs + WAIT_MS, { description: 'waitMs has elapsed' })
  waiter.process.resume()
  await expect(acquired).rejects.toMatchObject({ name: 'LockTimeoutError', code: 'LOCK_TIMEOUT' })
  await observer.waitForWaiters('n', 0)
  expect((await observer.query('n')).held).toMatchObject([{ pid: other.process.pid, fencingToken }])
  expect(await other.getState('theirs')).toMatchObject({ state: 'held', held: true })
  await other.release('theirs')
  expect(await observer.query('n')).toEqual({ held: [], pending: [] })
})

test('a waiter that resumes in time accepts the missed grant and keeps the lock', async () => {
  const [holder, waiter] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  const { acquired, missedToken } = await grantToStopped('n', holder, waiter, {})
  await observer.waitUntilExpiringWithin('n', waiter.process.pid, CLAIM_WINDOW_MS - 500)
  waiter.process.resume()
  expect((await acquired).fencingToken).toBe(missedToken)
  // The grant is confirmed: a full lease replaces the claim window.
  await observer.waitUntilRenewed('n', waiter.process.pid, 25_000)
  expect(await waiter.getState('n')).toMatchObject({ state: 'held', held: true })
})
