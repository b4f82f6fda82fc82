/** The promise that nothing waits for a grace period without a reason. */

import type { Participant } from '../history.js'
import { isMonitored } from '../scenario.js'
import { type Invariant, mayBeInGracePeriod } from './conditions.js'

export const GRACE: Record<string, Invariant> = {
  /** A case is a process. The invariants of progress find a pause that is not reported. */
  *'no grace period without a loss'(history, tally) {
    const { scenario, participants, calls, losslessChangesMs } = history
    const afterChange = tally.getPart('after a lossless restart or failover')
    const usesServerAfter = (participant: Participant, atMs: number) =>
      calls.some(({ caller, method, calledAtMs }) => caller === participant && method !== 'close' && calledAtMs > atMs)

    for (const participant of isMonitored(scenario.store) ? participants : []) {
      tally.checks()
      if (losslessChangesMs.some((atMs) => usesServerAfter(participant, atMs))) afterChange.checks()

      const { process, warnings } = participant
      for (const { code, atMs } of warnings) {
        const isUndue = code === 'GRACE_PERIOD' && !mayBeInGracePeriod(history, atMs, atMs)
        if (isUndue || code === 'NO_GRACE_PERIOD') yield [atMs, `${process.name} warns of ${code}`]
      }
    }
  },
}
