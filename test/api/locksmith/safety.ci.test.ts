/** The lease with which a holder starts, and the tokens of a process that has lost its lock, on every store. */

import { setTimeout as delay } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import halocksmith, { type AcquireOptions, type HeldLock, type Locksmith } from '../../../src/index.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

type Callback = (lock: HeldLock) => void
const METHODS: Record<string, (locksmith: Locksmith, name: string, options: AcquireOptions, fn: Callback) => Promise<unknown>> = {
  using: (locksmith, name, options, fn) => locksmith.using(name, options, fn),
  reentrant: (locksmith, name, options, fn) => locksmith.using(name, { ...options, reentrant: true }, fn),
  names: (locksmith, name, options, fn) => locksmith.using([`a ${name}`, name], options, fn),
  semaphore: (locksmith, name, options, fn) => locksmith.semaphore(name, 2, options).using(fn),
  read: (locksmith, name, options, fn) => locksmith.readWriteLock(name, options).read.using(fn),
  once: (locksmith, name, options, fn) => locksmith.once(name, options, fn),
  lead: (locksmith, name, options, fn) => locksmith.lead(name, options, fn),
}

const block = (ms: number) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

describeEachStore((store) => {
  const { create } = store

  describe('a holder starts with two thirds of its lease', () => {
    test('after a wait', async () => {
      const [holder, waiter] = [create(), create()]
      const names = [...Object.keys(METHODS), 'acquire', 'web']
      const first = await holder.acquire(names)
      const leasesMs: Record<string, number> = {}
      const record = (name: string) => (lock: HeldLock) => void (leasesMs[name] = lock.remainingMs)
      const calls = Object.entries(METHODS).map(([name, method]) => method(waiter, name, {}, record(name)))
      calls.push(waiter.acquire('acquire').then(record('acquire')))
      calls.push(waiter.locks.request('web', async () => (leasesMs.web = (await holder.query({ name: 'web' })).held[0]?.expiresInMs ?? 0)))
      for (const name of names) await waitForWaiters(holder, name)
      // Only a waiter whose last request is older than 250 ms is pushed a short lease.
      await delay(300)
      await first.release()
      await Promise.all(calls)
      for (const name of names) expect(leasesMs[name], name).toBeGreaterThanOrEqual(20_000)
    })

    test('after its predecessor, or the callback of another lock, has blocked the event loop', async () => {
      const locksmith = create()
      // The lease of the callback that blocks may expire before its release arrives.
      const options = { ttlMs: 1_500, autoExtend: false, throwIfLost: false }
      await locksmith.once('warm-up', () => {})
      const leasesMs: number[] = []
      const work: Callback = (lock) => {
        if (leasesMs.push(lock.remainingMs) === 1) block(600)
      }
      const calls = Object.entries(METHODS).map(([name, method]) => method(locksmith, `blocked ${name}`, options, work))
      await Promise.all([...calls, locksmith.using('blocked using', options, work)])
      expect(leasesMs).toHaveLength(calls.length + 1)
      expect(Math.min(...leasesMs)).toBeGreaterThanOrEqual(1_000)
    })

    test.each([{ ttlMs: 3_000, autoExtend: false }, { maxHoldMs: 3_000 }])('after a wait for its second name: %o', async (options) => {
      const [holder, waiter] = [create(), create()]
      const first = await holder.acquire('b')
      const leaseMs = waiter.using(['a', 'b'], options, (lock) => lock.remainingMs)
      await until(async () => (await holder.query({ name: 'a' })).held.some(({ heldMs = 0 }) => heldMs > 1_200))
      await first.release()
      expect(await leaseMs).toBeGreaterThanOrEqual(2_000)
    })
  })

  test('a v2 callback holds its lock although another callback has blocked the event loop for the whole lease', async () => {
    const lock = halocksmith({ ...store.getOptions(), timeout: 0.5 })
    onTestFinished(() => lock.close())
    const wasLostAtStart: boolean[] = []
    for (const key of ['a', 'b']) {
      lock(key, (_, release) => {
        if (wasLostAtStart.push(release.signal.aborted) === 1) block(550)
        void release()
      })
    }
    await until(() => wasLostAtStart.length === 2)
    expect(wasLostAtStart).toEqual([false, false])
  })

  describe('after the store has lost a lock', () => {
    /** A locksmith verifies its locks when it subscribes, which would reveal the loss. `once()` subscribes before it starts. */
    async function createSubscribed() {
      // The new holder's write looks like contention, which would end local handoffs after 50 ms. A check of the server would reveal the loss too.
      const locksmith = create({ handOverMs: 60_000, graceMs: 0 })
      await locksmith.once('subscribe', () => {})
      return locksmith
    }
    /** Tokens follow the store's clock, which must pass the reserved tokens before the loss. */
    const loseData = () => delay(200).then(async () => void (await store.loseLocks()))

    const title = store.polls ? 'the next local request reveals the loss' : 'a local handoff has a smaller token than the new holder'
    test(title, async () => {
      const [stale, other] = [await createSubscribed(), create()]
      const first = await stale.acquire('mutex')
      await loseData()
      const current = await other.acquire('mutex')
      const second = stale.acquire('mutex')
      await waitForWaiters(other, 'mutex')
      if (store.polls) {
        await until(() => first.signal.aborted)
        await current.release()
        expect((await second).fencingToken).toBeGreaterThan(current.fencingToken)
      } else {
        await first.release()
        expect((await second).fencingToken).toBe(first.fencingToken + 1)
      }
      expect(current.fencingToken).toBeGreaterThan(first.fencingToken + 1_000)
    })

    test('a lost permit is not handed off with a token of a newer permit', async () => {
      const [stale, other] = [await createSubscribed(), create()]
      const pool = stale.semaphore('pool', 2)
      const lost = await pool.acquire()
      await loseData()
      const current = await other.semaphore('pool', 2).acquire()
      await pool.acquire()
      const stateAtStart = pool.using(() => current.state)
      await waitForWaiters(other, 'pool')
      await lost.release()
      await waitForWaiters(other, 'pool')
      await current.release()
      expect(await stateAtStart).toBe('released')
    })

    test.each([
      ['write', 'write'],
      ['write', 'read'],
      ['read', 'write'],
      ['permits', 'permits'],
    ] as const)('the holder (%s) is aborted before its locksmith starts another (%s)', async (firstMode, secondMode) => {
      const locksmith = await createSubscribed()
      const locks = { ...locksmith.readWriteLock('twice'), permits: locksmith.semaphore('twice', 1) }
      const { signal } = await locks[firstMode].acquire()
      await loseData()
      expect(await locks[secondMode].using(() => signal.aborted)).toBe(true)
    })
  })
})
