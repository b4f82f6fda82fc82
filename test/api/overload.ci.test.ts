import { expect, test } from 'vitest'
import type { Locksmith } from '../../src/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { describeEachStore } from '../support/stores.js'

/** A process makes more requests than its store can take at once. The tests count the requests that complete before that of a holder. */

/** Takes a lock, and returns the step of its holder that must not wait for the burst. */
type Holder = (locksmith: Locksmith, name: string) => Promise<() => Promise<unknown>>

/** Resolves when the callback of `call` has started. Its result ends the callback, and awaits `call`. */
function startCallback(call: (callback: () => Promise<string>) => Promise<unknown>): ReturnType<Holder> {
  return new Promise((onStarted, reject) => {
    const running = call(() => new Promise((finish) => onStarted(() => Promise.resolve(finish('result')).then(() => running))))
    running.catch(reject)
  })
}

const HOLDERS: Record<string, Holder> = {
  async 'a renewal'(locksmith, name) {
    const lock = await locksmith.acquire(name)
    return () => lock.extend(600_000)
  },
  'a release': (locksmith, name) => startCallback((callback) => locksmith.using(name, callback)),
  'the result of a job': (locksmith, name) => startCallback((callback) => locksmith.once(name, { keepMs: 600_000 }, callback)),
  async 'a downgrade'(locksmith, name) {
    const lock = await locksmith.acquire(name)
    return () => lock.downgrade()
  },
  "the release of a limiter's slot": (locksmith, name) =>
    startCallback((callback) => createRateLimiter(locksmith, name, { windowMs: 600_000, maxCalls: 10, concurrency: 1 }).using(callback)),
}

describeEachStore(
  (store) => {
    // Redis has more operations in flight than a database.
    const burstSize = store.redis === undefined ? 3_000 : 30_000

    function startBurst(locksmith: Locksmith) {
      const burst = { doneCount: 0, calls: [] as Promise<unknown>[] }
      const prefix = store.uniqueName()
      const firstGrant = new Promise((onGranted) => {
        for (let index = 0; index < burstSize; index += 1) {
          burst.calls.push(locksmith.tryUsing(`${prefix} ${index}`, () => onGranted((burst.doneCount += 1))))
        }
      })
      return Object.assign(burst, { firstGrant })
    }

    test('holders do not wait for a burst of requests, which all complete', async () => {
      const locksmith = store.create()
      const steps = await Promise.all(Object.values(HOLDERS).map((start) => start(locksmith, store.uniqueName())))
      const burst = startBurst(locksmith)
      await burst.firstGrant

      const countAhead = async (step: () => Promise<unknown>) => {
        const previousCount = burst.doneCount
        await step()
        return burst.doneCount - previousCount
      }
      const remainingCount = burstSize - burst.doneCount
      const counts = await Promise.all(steps.map(countAhead))
      await Promise.all(burst.calls)

      const delayed = Object.keys(HOLDERS).filter((_, index) => (counts[index] as number) > remainingCount / 2)
      expect({ delayed, doneCount: burst.doneCount }).toEqual({ delayed: [], doneCount: burstSize })
    }, 120_000)

    test('a call that has its first lock does not wait for a burst to get its second', async () => {
      const locksmith = store.create()
      await locksmith.using(store.uniqueName(), () => {})
      const limiter = createRateLimiter(locksmith, store.uniqueName(), { windowMs: 600_000, maxCalls: 10, concurrency: 1 })
      const isEarly = () => burst.doneCount < burstSize / 2
      const calls = [locksmith.using([store.uniqueName(), store.uniqueName()], isEarly), limiter.using(isEarly)]
      const burst = startBurst(locksmith)

      expect(await Promise.all(calls)).toEqual([true, true])
      await Promise.all(burst.calls)
    }, 120_000)

    test("a holder's release does not overtake an earlier request for its own name", async () => {
      const locksmith = store.create()
      const name = store.uniqueName()
      const lock = await locksmith.acquire(name)
      const burst = startBurst(locksmith)

      const forced = locksmith.forceRelease(name)
      await burst.firstGrant
      const outcome = await lock.release()
      expect([await forced, outcome.released]).toEqual([1, false])
      await Promise.all(burst.calls)
    }, 120_000)
  },
  ['machine', 'network'],
)
