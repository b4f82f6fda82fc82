/** For tests on real servers, which cannot use a `FakeClock`: the test decides when a lease or a wait of this process ends. */

import { beforeEach, onTestFinished, vi } from 'vitest'
import { Deadlines } from '../../src/acquire/deadlines.js'
import type { HeldLock } from '../../src/index.js'
import { type Clock, memoryClock, systemClock } from '../../src/util/clock.js'
import { until } from './util/until.js'

/** A lease that ends only when a test skips ahead. */
export const LEASE_MS = 15_000

/** After this part of a lease its renewal is due. */
export const RENEWAL_DUE_MS = 0.35 * LEASE_MS

const CLOCKS = [systemClock, memoryClock as Clock & { rearm(): void }]

/**
 * Moves the clocks of all locksmiths and memory stores in this process ahead, for the rest of the test file. Resolves when the timers
 * that came due have fired. The clocks of servers stay as they are.
 */
export async function skipAhead(ms: number): Promise<void> {
  for (const clock of CLOCKS) {
    const now = clock.now.bind(clock)
    clock.now = () => now() + ms
    clock.rearm()
  }
  await new Promise<void>((resolve) => void systemClock.after(1, resolve))
}

/** Skips ahead until a lock with a lease of {@link LEASE_MS} is due, and resolves when it was renewed. @throws LockLostError */
export async function skipToRenewal(lock: HeldLock): Promise<void> {
  await skipAhead(RENEWAL_DUE_MS)
  const isRenewed = () => {
    lock.assertHeld()
    return lock.remainingMs > LEASE_MS - RENEWAL_DUE_MS
  }
  await until(isRenewed, { what: `"${lock.name}" is renewed` })
}

/** Resolves when more than {@link LEASE_MS} has passed, and the lock is still held. @throws LockLostError */
export async function outlastLease(lock: HeldLock): Promise<void> {
  for (let passedMs = 0; passedMs <= LEASE_MS; passedMs += RENEWAL_DUE_MS) await skipToRenewal(lock)
}

/**
 * In the tests of this file, `waitMs` does not end before the store has answered or failed. Otherwise a short wait for a busy lock would
 * end with `LOCK_UNAVAILABLE` instead of `LOCK_TIMEOUT` whenever the machine is slow.
 *
 * @returns the values of `waitMs` that the current test has waited with
 */
export function useAnsweredWaits(): Set<number> {
  const { arm } = Deadlines.prototype
  const waitsMs = new Set<number>()
  beforeEach(() => {
    waitsMs.clear()
    const spy = vi.spyOn(Deadlines.prototype, 'arm').mockImplementation(function (this: Deadlines, pending, delayMs, isLast) {
      waitsMs.add(pending.patience.waitMs)
      const armIfAnswered = (): void => {
        if (pending.queue?.answered === true || pending.queue?.problem !== undefined) arm.call(this, pending, 0, isLast)
        else pending.deadline = systemClock.after(1, armIfAnswered)
      }
      pending.deadline = systemClock.after(delayMs, armIfAnswered)
    })
    onTestFinished(() => spy.mockRestore())
  })
  return waitsMs
}
