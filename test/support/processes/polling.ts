/** Shows that a waiter is woken without measuring how soon: one that does not poll can get a lock in no other way. */

import { onTestFinished, vi } from 'vitest'
import { CheckTimer } from '../../../src/acquire/check-timer.js'
import type { LockWorker } from './lock-worker.js'

/**
 * Until the end of the test, waiters do not poll: neither those of this process (locksmiths from `src/`) nor those of `workers`. Call it
 * before they begin to wait. They still ask again when the holder's lease ends, so give the holder the default lease or a longer one,
 * and await the waiter with `settles()`. The workers do not renew leases meanwhile. Not for concurrent tests.
 */
export async function stopPolling(...workers: readonly LockWorker[]): Promise<void> {
  const spy = vi.spyOn(CheckTimer.prototype, 'checkRegularly').mockImplementation(() => {})
  onTestFinished(async () => {
    spy.mockRestore()
    // Rejects for a worker that has ended.
    await Promise.allSettled(workers.map((worker) => worker.suspendLongTimers(false)))
  })
  await Promise.all(workers.map((worker) => worker.suspendLongTimers(true)))
}
