/** For tests on real servers, which cannot use a `FakeClock`: the test decides when a lease or a wait in this process expires. */

import { setTimeout as delay } from 'node:timers/promises'
import { beforeEach, onTestFinished, vi } from 'vitest'
import { WaitTimeouts } from '../../src/acquire/wait-timeouts.js'
import type { HeldLock } from '../../src/index.js'
import { DocumentStore } from '../../src/store/engine/documents/document-store.js'
import { BackendCaller } from '../../src/store/engine/records/backend-caller.js'
import { ReconnectingConnection } from '../../src/store/postgres/connection/reconnecting-connection.js'
import { RedisLossMonitor } from '../../src/store/redis/grace/redis-loss-monitor.js'
import { SqliteBackend } from '../../src/store/sqlite/sqlite-backend.js'
import { type Clock, hrtimeClock, MemoryClock, systemClock } from '../../src/util/time/clock.js'
import { until } from './util/until.js'

/** A lease that expires only if a test skips ahead. */
export const LEASE_MS = 15_000

/** The time after which a renewal of that lease is due. */
export const RENEWAL_DUE_MS = 0.35 * LEASE_MS

const CLOCKS = [systemClock, hrtimeClock] as (Clock & { rearm(): void })[]

/** Statements in flight, which a skip would time out. */
let inFlight = 0

function countInFlight(prototype: any, method: string): void {
  const original = prototype[method]
  prototype[method] = function (...args: unknown[]) {
    inFlight += 1
    return original.apply(this, args).finally(() => inFlight--)
  }
}
countInFlight(ReconnectingConnection.prototype, 'run')
countInFlight(BackendCaller.prototype, 'call')
// Each skip makes a check of the server due, which no test awaits.
countInFlight(RedisLossMonitor.prototype, 'check')

/**
 * Advances the clocks of all locksmiths and memory stores in this process, for the rest of the test file. Resolves when the timers that
 * became due have fired. Server clocks are not affected.
 */
export async function skipAhead(ms: number): Promise<void> {
  // Some tests skip ahead while the server does not respond.
  for (let polls = 0; inFlight > 0 && polls < 1_000; polls++) await delay(1)
  // The SQLite store converts its times to the real monotonic clock.
  const { toLocalTime } = SqliteBackend.prototype
  SqliteBackend.prototype.toLocalTime = function (timeMs) {
    return toLocalTime.call(this, timeMs) + ms
  }
  // The store's clock is now behind, so a lease seems longer than requested. Count it from the request, as the Redis store does.
  const { renew } = DocumentStore.prototype
  DocumentStore.prototype.renew = async function (name, id, ttlMs, ...rest) {
    const untilMs = this.clock.now() + ttlMs
    const reply = await renew.call(this, name, id, ttlMs, ...rest)
    return reply.status === 'held' && Number.isFinite(reply.validUntilMs)
      ? { ...reply, validUntilMs: Math.min(reply.validUntilMs, untilMs) }
      : reply
  }
  for (const clock of CLOCKS) {
    const now = clock.now.bind(clock)
    clock.now = () => now() + ms
    clock.rearm()
  }
  const { now } = MemoryClock.prototype
  MemoryClock.prototype.now = function () {
    return now.call(this) + ms
  }
  for (const timer of new MemoryClock().pending.values()) timer.rearm()
  await new Promise<void>((resolve) => void systemClock.after(1, resolve))
}

/** Skips ahead to the renewal of a lock with a lease of {@link LEASE_MS}, and resolves when it is renewed. @throws LockLostError */
export async function skipToRenewal(lock: HeldLock): Promise<void> {
  await skipAhead(RENEWAL_DUE_MS)
  const isRenewed = () => {
    lock.assertHeld()
    return lock.remainingMs > LEASE_MS - RENEWAL_DUE_MS
  }
  await until(isRenewed, { description: `"${lock.name}" is renewed` })
}

/** Resolves when more than {@link LEASE_MS} has passed, and the lock is still held. @throws LockLostError */
export async function outlastLease(lock: HeldLock): Promise<void> {
  for (let passedMs = 0; passedMs <= LEASE_MS; passedMs += RENEWAL_DUE_MS) await skipToRenewal(lock)
}

/**
 * In the tests of this file, `waitMs` does not expire before the store has replied or failed. Otherwise a short wait for a busy lock would
 * reject with `LOCK_UNAVAILABLE` instead of `LOCK_TIMEOUT` whenever the machine is slow.
 *
 * @returns the `waitMs` values that the current test has used
 */
export function useWaitsAfterReply(): Set<number> {
  const { arm } = WaitTimeouts.prototype
  const waitsMs = new Set<number>()
  beforeEach(() => {
    waitsMs.clear()
    const spy = vi.spyOn(WaitTimeouts.prototype, 'arm').mockImplementation(function (this: WaitTimeouts, pending, delayMs) {
      waitsMs.add(pending.waitOptions.waitMs)
      const armAfterReply = (): void => {
        if (pending.queue?.hasAnswered === true || pending.queue?.lastError !== undefined) arm.call(this, pending, 0)
        else pending.timeoutTimer = systemClock.after(1, armAfterReply)
      }
      pending.timeoutTimer = systemClock.after(delayMs, armAfterReply)
    })
    onTestFinished(() => spy.mockRestore())
  })
  return waitsMs
}
