/** Makes the error of a short `waitMs` independent of how fast the server is. */

import { onTestFinished, vi } from 'vitest'
import { Deadlines } from '../../../src/acquire/deadlines.js'
import { BusyLocks } from '../../../src/locksmith/busy.js'
import { type Clock, systemClock } from '../../../src/util/clock.js'

const POLL_MS = 5

/** A clock whose timers never fire. */
const WITHOUT_TIMERS: Clock = { now: () => systemClock.now(), after: () => ({ cancel() {} }) }

/**
 * Until the test ends, `waitMs` in this process starts only after the first request for the lock has received a reply or failed, and the
 * holder lookup for the timeout error has no time limit. Not for concurrent tests.
 */
export function startWaitsAtFirstAnswer(): void {
  const { arm } = Deadlines.prototype
  const { recordsOf } = BusyLocks.prototype
  const spies = [
    vi.spyOn(Deadlines.prototype, 'arm').mockImplementation(function (this: Deadlines, pending, ...rest) {
      if (pending.queue?.answered === true || pending.queue?.problem !== undefined) arm.call(this, pending, ...rest)
      else pending.deadline = systemClock.after(POLL_MS, () => this.arm(pending, ...rest))
    }),
    vi.spyOn(BusyLocks.prototype, 'recordsOf').mockImplementation(function (this: BusyLocks, name) {
      return recordsOf.call(Object.create(this, { clock: { value: WITHOUT_TIMERS } }), name)
    }),
  ]
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore()
  })
}
