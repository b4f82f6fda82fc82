/** Makes the error of a short `waitMs` independent of how fast the server is. */

import { onTestFinished, vi } from 'vitest'
import type { PendingClaim } from '../../../src/acquire/wait-queue.js'
import { WaitTimeouts } from '../../../src/acquire/wait-timeouts.js'
import { HolderLookup } from '../../../src/locksmith/diagnostics/holder-lookup.js'
import { TransactionQueue } from '../../../src/store/sqlite/database/transaction-queue.js'
import { type Clock, systemClock } from '../../../src/util/time/clock.js'

const POLL_MS = 5

/** A clock whose timers never fire. */
const WITHOUT_TIMERS: Clock = { now: () => systemClock.now(), after: () => ({ cancel() {} }) }

/**
 * Until the test ends, `waitMs` in this process starts only after the first request for the lock has received a reply or failed, and the
 * holder lookup for the timeout error has no time limit. Not for concurrent tests.
 */
export function startWaitsAtFirstReply(): void {
  startWaitsWhen(({ queue }) => queue?.hasAnswered === true || queue?.lastError !== undefined)
  const { getHoldersOr } = HolderLookup.prototype
  const spy = vi.spyOn(HolderLookup.prototype, 'getHoldersOr').mockImplementation(function (this: HolderLookup, ...args) {
    return getHoldersOr.call(Object.create(this, { clock: { value: WITHOUT_TIMERS } }), ...args)
  })
  onTestFinished(() => spy.mockRestore())
}

/**
 * Until the test ends, `waitMs` in this process starts only after the SQLite store has found its database locked. The time that it takes
 * to open the directory does not count. Not for concurrent tests.
 */
export function startWaitsAtBlockedWrite(): void {
  const onBlocked = vi.spyOn(TransactionQueue.prototype as unknown as { observeWrites(): void }, 'observeWrites')
  onTestFinished(() => onBlocked.mockRestore())
  startWaitsWhen(() => onBlocked.mock.calls.length > 0)
}

function startWaitsWhen(isReady: (pending: PendingClaim) => boolean): void {
  const { arm } = WaitTimeouts.prototype
  const spy = vi.spyOn(WaitTimeouts.prototype, 'arm').mockImplementation(function (this: WaitTimeouts, pending, ...rest) {
    if (isReady(pending)) arm.call(this, pending, ...rest)
    else pending.timeoutTimer = systemClock.after(POLL_MS, () => this.arm(pending, ...rest))
  })
  onTestFinished(() => spy.mockRestore())
}
