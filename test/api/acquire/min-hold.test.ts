import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { PollTimer } from '../../../src/acquire/poll-timer.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'

/** Waiters learn when a `minHoldMs` ends. Leases are long and periodic polls are disabled, so a waiter that does not would hang. */

const LONG_LEASE = { ttlMs: 600_000 }

beforeEach(() => void vi.spyOn(PollTimer.prototype, 'pollPeriodically').mockReturnValue())
afterEach(() => void vi.restoreAllMocks())

describeEachStore((store) => {
  test('calls with synchronous callbacks follow each other', async () => {
    const locksmith = store.create()
    await locksmith.using('warm-up', () => {})
    const calls = [1, 2, 3].map((number) => locksmith.using('report', { ...LONG_LEASE, minHoldMs: 30 }, () => number))
    expect(await Promise.all(calls)).toEqual([1, 2, 3])
  })

  test('the second waiter of a semaphore learns of it when the first has taken another permit', async () => {
    const [holder, first, second] = [store.create(), store.create(), store.create()]
    await Promise.all([first, second].map((locksmith) => locksmith.using('warm-up', () => {})))
    const ordinary = await holder.semaphore('seats', 2).acquire(LONG_LEASE)
    const retained = await holder.semaphore('seats', 2).acquire({ ...LONG_LEASE, minHoldMs: 300 })
    const waiting = []
    for (const locksmith of [first, second]) {
      waiting.push(locksmith.semaphore('seats', 2).acquire(LONG_LEASE))
      await waitForWaiters(holder, 'seats', waiting.length)
    }
    await retained.release()
    await ordinary.release()
    for (const lock of await Promise.all(waiting)) expect(await lock.release()).toEqual({ released: true })
    await store.expectNoLocks()
  })
})
