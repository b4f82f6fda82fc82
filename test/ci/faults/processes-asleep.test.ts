import { expect, test } from 'vitest'
import { errorOf } from '../../support/locksmiths.js'
import { useObserver } from '../../support/observer.js'
import { queueUp } from '../../support/processes/contention.js'
import { type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { type ClockState, useMachineClocks } from '../../support/processes/machine-clocks.js'
import { useWorkers } from '../../support/processes/processes.js'
import { useRedis } from '../../support/servers/redis.js'

/** P12 and S9: a machine sleeps, a virtual one is paused, or somebody sets the wall clock. The monotonic clock of its processes knows of none. */

const redis = useRedis()
const observer = useObserver(redis)
const clocks = useMachineClocks()
useWorkers()

const locksmith = () => ({ locksmith: { url: redis.url } })
const laptop = () => spawnLockWorker(locksmith(), { env: clocks.env })
const HOUR_MS = 3_600_000

/** The machine of `worker` stands still until `meanwhile` is done; `as`: what its clocks make of that. */
async function standStill<T>(worker: LockWorker, as: 'slept' | 'paused', meanwhile: () => Promise<T>): Promise<T> {
  await worker.process.pause()
  // Its own monotonic clock goes by this one, and must not go back.
  const fromMs = performance.now()
  const result = await meanwhile()
  clocks.set({ [as]: Math.floor(performance.now() - fromMs) })
  return result
}

test.each(['slept', 'paused'] as const)(
  'whose machine %s past the lease does not believe in its lock any more, at the first look',
  async (as) => {
    const [one, two] = [await laptop(), await spawnLockWorker(locksmith())]
    await one.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 2_000 } })
    await standStill(one, as, () => two.acquire({ name: 'n', handle: 'theirs' }))
    const looked = one.look('mine')
    one.process.resume()
    expect(await looked).toMatchObject({ held: false, remainingMs: 0, error: { code: 'LOCK_LOST' } })
    expect((await one.lost('mine')).error).toMatchObject({ code: 'LOCK_LOST' })
    expect(await one.release('mine')).toMatchObject({ released: false, reason: 'lost' })
    expect(await two.look('theirs')).toMatchObject({ state: 'held', held: true })
  },
)

test.each(['slept', 'paused'] as const)('whose machine %s past the lease hears of its loss without a look', async (as) => {
  const [one, two] = [await laptop(), await spawnLockWorker(locksmith())]
  await one.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 4_000 } })
  await standStill(one, as, () => two.acquire({ name: 'n' }))
  one.process.resume()
  expect((await one.lost('mine', 2_500)).error).toMatchObject({ code: 'LOCK_LOST' })
})

test.each(['slept', 'paused'] as const)('whose machine %s for less than the lease still has its lock', async (as) => {
  const one = await laptop()
  await one.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 10_000 } })
  await standStill(one, as, () => new Promise((resolve) => setTimeout(resolve, 1_000)))
  one.process.resume()
  expect(await one.look('mine')).toMatchObject({ held: true, aborted: false })
  await observer.renewed('n', one.process.pid, 9_000)
  expect(await one.release('mine')).toMatchObject({ released: true })
})

test('whose machine slept past the end of a wait waits no longer', async () => {
  const [one, two] = [await laptop(), await spawnLockWorker(locksmith())]
  await two.acquire({ name: 'n' })
  const [waiting] = await queueUp(observer, 'n', [{ worker: one, options: { waitMs: 5_000 } }])
  const outcome = Promise.race([errorOf(waiting as Promise<unknown>), new Promise((resolve) => setTimeout(resolve, 9_000, 'it waits on'))])
  await standStill(one, 'slept', () => new Promise((resolve) => setTimeout(resolve, 5_500)))
  one.process.resume()
  expect(await outcome).toMatchObject({ code: 'LOCK_TIMEOUT' })
})

const STEPS: Record<string, ClockState> = { 'an hour ahead': { wall: HOUR_MS }, 'an hour back': { wall: -HOUR_MS } }
test.each(Object.entries(STEPS))('who holds or waits while the wall clock is set %s loses nothing', async (_, state) => {
  const [one, two] = [await laptop(), await spawnLockWorker(locksmith())]
  const options = { ttlMs: 30_000 }
  await one.acquire({ name: 'renewed', handle: 'renewed', options })
  await one.acquire({ name: 'fixed', handle: 'fixed', options: { ...options, autoExtend: false } })
  await two.acquire({ name: 'n', handle: 'theirs' })
  const [waiting] = await queueUp(observer, 'n', [{ worker: one, handle: 'waited', options: { waitMs: 60_000 } }])
  clocks.set(state)
  for (const handle of ['renewed', 'fixed']) {
    await one.look(handle)
    // The server is asked at once, and says that the lock stands.
    await expect.poll(() => one.look(handle), { timeout: 2_000 }).toMatchObject({ state: 'held', held: true, aborted: false })
  }
  await two.release('theirs')
  await waiting
  for (const handle of ['renewed', 'fixed', 'waited']) expect(await one.release(handle)).toMatchObject({ released: true })
})
