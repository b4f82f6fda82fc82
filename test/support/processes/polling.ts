/** Proves that a waiter is notified, without measuring time: a waiter that does not poll has no other way to acquire the lock. */

import { onTestFinished, vi } from 'vitest'
import { PollTimer } from '../../../src/acquire/poll-timer.js'
import type { LockWorker } from './lock-worker.js'

/**
 * Disables polling until the test ends, both in this process (locksmiths from `src/`) and in `workers`. Call it before the claims start
 * waiting. Waiters still retry when the holder's lease expires, so give the holder at least the default lease, and await the waiter with
 * `settles()`. The workers do not renew leases meanwhile. Not for concurrent tests.
 */
export async function stopPolling(...workers: readonly LockWorker[]): Promise<void> {
  const spy = vi.spyOn(PollTimer.prototype, 'pollPeriodically').mockImplementation(() => {})
  onTestFinished(async () => {
    spy.mockRestore()
    // The call rejects for a worker that has exited.
    await Promise.allSettled(workers.map((worker) => worker.suspendLongTimers(false)))
  })
  await Promise.all(workers.map((worker) => worker.suspendLongTimers(true)))
}
