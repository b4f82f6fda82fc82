import { expect, test } from 'vitest'
import { getRejection } from '../../../support/locksmiths.js'
import { useObserver } from '../../../support/observer.js'
import { enqueueInOrder } from '../../../support/processes/contention.js'
import { type LockWorker, spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { type ClockOffsets, useMachineClocks } from '../../../support/processes/machine-clocks.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'

/**
 * P12 and S9: a machine is suspended, a virtual machine is paused, or the wall clock is set. The monotonic clock reflects none of these.
 */

const redis = useRedis()
const observer = useObserver(redis)
const clocks = useMachineClocks()
useWorkers()

const workerOptions = () => ({ locksmith: { url: redis.url } })
const spawnSuspendable = () => spawnLockWorker(workerOptions(), { env: clocks.env })
const HOUR_MS = 3_600_000

/** Suspends the machine of `worker` until `action` completes. `mode` selects how its clocks record the gap. */
async function suspend<T>(worker: LockWorker, mode: 'slept' | 'paused', action: () => Promise<T>): Promise<T> {
  await worker.process.pause()
  // The worker's monotonic clock is derived from this clock, and must not go backward.
  const fromMs = performance.now()
  const result = await action()
  clocks.set({ [mode]: Math.floor(performance.now() - fromMs) })
  return result
}

test.each(['slept', 'paused'] as const)('reports the lock as lost on the first check after the machine %s past the lease', async (mode) => {
  const [subject, other] = [await spawnSuspendable(), await spawnLockWorker(workerOptions())]
  await subject.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 2_000 } })
  await suspend(subject, mode, () => other.acquire({ name: 'n', handle: 'theirs' }))
  const status = subject.getState('mine')
  subject.process.resume()
  expect(await status).toMatchObject({ held: false, remainingMs: 0, error: { code: 'LOCK_LOST' } })
  expect((await subject.waitForLoss('mine')).error).toMatchObject({ code: 'LOCK_LOST' })
  expect(await subject.release('mine')).toMatchObject({ released: false, reason: 'lost' })
  expect(await other.getState('theirs')).toMatchObject({ state: 'held', held: true })
})

test.each(['slept', 'paused'] as const)('aborts the signal without a check after the machine %s past the lease', async (mode) => {
  const [subject, other] = [await spawnSuspendable(), await spawnLockWorker(workerOptions())]
  await subject.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 4_000 } })
  await suspend(subject, mode, () => other.acquire({ name: 'n' }))
  subject.process.resume()
  expect((await subject.waitForLoss('mine', 2_500)).error).toMatchObject({ code: 'LOCK_LOST' })
})

test.each(['slept', 'paused'] as const)('keeps the lock after the machine %s for less than the lease', async (mode) => {
  const subject = await spawnSuspendable()
  await subject.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 10_000 } })
  await suspend(subject, mode, () => new Promise((resolve) => setTimeout(resolve, 1_000)))
  subject.process.resume()
  expect(await subject.getState('mine')).toMatchObject({ held: true, aborted: false })
  await observer.waitUntilRenewed('n', subject.process.pid, 9_000)
  expect(await subject.release('mine')).toMatchObject({ released: true })
})

test('times out a wait after the machine slept past waitMs', async () => {
  const [subject, other] = [await spawnSuspendable(), await spawnLockWorker(workerOptions())]
  await other.acquire({ name: 'n' })
  const [waiting] = await enqueueInOrder(observer, 'n', [{ worker: subject, options: { waitMs: 5_000 } }])
  const outcome = Promise.race([
    getRejection(waiting as Promise<unknown>),
    new Promise((resolve) => setTimeout(resolve, 9_000, 'still waiting')),
  ])
  await suspend(subject, 'slept', () => new Promise((resolve) => setTimeout(resolve, 5_500)))
  subject.process.resume()
  expect(await outcome).toMatchObject({ code: 'LOCK_TIMEOUT' })
})

const STEPS: Record<string, ClockOffsets> = { 'an hour ahead': { wall: HOUR_MS }, 'an hour back': { wall: -HOUR_MS } }
test.each(Object.entries(STEPS))('keeps holders and waiters when the wall clock is set %s', async (_, state) => {
  const [subject, other] = [await spawnSuspendable(), await spawnLockWorker(workerOptions())]
  const options = { ttlMs: 30_000 }
  await subject.acquire({ name: 'renewed', handle: 'renewed', options })
  await subject.acquire({ name: 'fixed', handle: 'fixed', options: { ...options, autoExtend: false } })
  await other.acquire({ name: 'n', handle: 'theirs' })
  const [waiting] = await enqueueInOrder(observer, 'n', [{ worker: subject, handle: 'waited', options: { waitMs: 60_000 } }])
  clocks.set(state)
  for (const handle of ['renewed', 'fixed']) {
    await subject.getState(handle)
    // The holder checks with the server immediately, which confirms the lock.
    await expect.poll(() => subject.getState(handle), { timeout: 2_000 }).toMatchObject({ state: 'held', held: true, aborted: false })
  }
  await other.release('theirs')
  await waiting
  for (const handle of ['renewed', 'fixed', 'waited']) expect(await subject.release(handle)).toMatchObject({ released: true })
})
