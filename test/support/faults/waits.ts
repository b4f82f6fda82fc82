/** Makes the error of a short `waitMs` independent of how fast the server is. */

import { onTestFinished, vi } from 'vitest'
import { WaitTimeouts } from '../../../src/acquire/wait-timeouts.js'
import { HolderLookup } from '../../../src/locksmith/diagnostics/holder-lookup.js'
import { type Clock, systemClock } from '../../../src/util/time/clock.js'

const POLL_MS = 5

/** A clock whose timers never fire. */
const WITHOUT_TIMERS: Clock = { now: () => systemClock.now(), after: () => ({ cancel() {} }) }

/**
 * Until the test ends, `waitMs` in this process starts only after the first request for the lock has received a reply or failed, and the
 * holder lookup for the timeout error has no time limit. Not for concurrent tests.
 */
export function startWaitsAtFirstReply(): void {
  const { arm } = WaitTimeouts.prototype
  const { getHoldersOr } = HolderLookup.prototype
  const spies = [
    vi.spyOn(WaitTimeouts.prototype, 'arm').mockImplementation(function (this: WaitTimeouts, pending, ...rest) {
      if (pending.queue?.hasAnswered === true || pending.queue?.lastError !== undefined) arm.call(this, pending, ...rest)
      else pending.timeoutTimer = systemClock.after(POLL_MS, () => this.arm(pending, ...rest))
    }),
    vi.spyOn(HolderLookup.prototype, 'getHoldersOr').mockImplementation(function (this: HolderLookup, ...args) {
      return getHoldersOr.call(Object.create(this, { clock: { value: WITHOUT_TIMERS } }), ...args)
    }),
  ]
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore()
  })
}
