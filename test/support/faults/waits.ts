/** Makes the error of a short `waitMs` independent of how fast the server is. */

import { onTestFinished, vi } from 'vitest'
import { Deadlines } from '../../../src/acquire/deadlines.js'
import { BusyLocks } from '../../../src/locksmith/busy.js'
import { type Clock, systemClock } from '../../../src/util/clock.js'

const LOOK_MS = 5

/** Its timers never fire. */
const WITHOUT_TIMERS: Clock = { now: () => systemClock.now(), after: () => ({ cancel() {} }) }

/**
 * Until the end of the test, a `waitMs` in this process begins when the first request for the name has been answered or has failed, and
 * the query for the holders that its error names has no time limit. Not for concurrent tests.
 */
export function startWaitsAtFirstAnswer(): void {
  const { arm } = Deadlines.prototype
  const { recordsOf } = BusyLocks.prototype
  const spies = [
    vi.spyOn(Deadlines.prototype, 'arm').mockImplementation(function (this: Deadlines, pending, ...rest) {
      if (pending.queue?.answered === true || pending.queue?.problem !== undefined) arm.call(this, pending, ...rest)
      else pending.deadline = systemClock.after(LOOK_MS, () => this.arm(pending, ...rest))
    }),
    vi.spyOn(BusyLocks.prototype, 'recordsOf').mockImplementation(function (this: BusyLocks, name) {
      return recordsOf.call(Object.create(this, { clock: { value: WITHOUT_TIMERS } }), name)
    }),
  ]
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore()
  })
}
