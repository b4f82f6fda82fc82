/** The promises of a store that answers, but cannot keep up. The workload `overload` has no faults, so they have no exceptions. */

import { type Hold, NEVER } from '../history.js'
import { OVERLOAD_FACTOR } from '../scenario.js'
import { formatMs, getWaitEndMs, type Invariant, isJob } from './conditions.js'

/** A burst may take this many times as long as the store needs for one grant and one release of each request. */
const MAX_SLOWDOWN = 4

export const OVERLOAD: Record<string, Invariant> = {
  /** A loss also counts after the work has ended, while the release waits to be sent. */
  *'overload takes no lock from its holder'({ scenario, holds, participants }, tally) {
    if (scenario.overload === undefined) return
    for (const { request, startMs, lostAtMs, lossReason } of holds) {
      tally.checks()
      if (lostAtMs < NEVER) yield [lostAtMs, `${request.label} loses its lock after ${formatMs(lostAtMs - startMs)}: ${lossReason}`]
    }
    for (const { process, slotLossesMs } of participants) {
      for (const atMs of slotLossesMs) yield [atMs, `${process.name} loses a concurrency slot`]
    }
  },

  /** Unlike "one run per interval", it also covers a run whose result was never stored. */
  *'overload repeats no job'({ scenario, holds }, tally) {
    if (scenario.overload === undefined) return
    const runs = new Map<string | undefined, Hold>()
    for (const hold of holds.filter(({ request }) => isJob(request))) {
      const { names, label } = hold.request
      const earlier = runs.get(names[0])
      tally.checks()
      if (earlier !== undefined) yield [hold.startMs, `${label} runs, although ${earlier.request.label} has run`]
      runs.set(names[0], hold)
    }
  },

  *'overload only delays a waiter'({ scenario, requests, limitedCalls }, tally) {
    if (scenario.overload === undefined) return
    const dueMs = scenario.durationMs + MAX_SLOWDOWN * OVERLOAD_FACTOR * (scenario.leasesMs[0] as number)
    const waits = [
      ...requests.map((request) => ({ call: request, endMs: getWaitEndMs(request) })),
      ...limitedCalls.map((call) => ({ call, endMs: call.startMs })),
    ]
    for (const { call, endMs } of waits) {
      tally.checks()
      if (call.error !== undefined) yield [call.settledAtMs, `${call.label} rejects: ${call.error.message}`]
      if (endMs > dueMs) yield [dueMs, `${call.label} still waits after ${formatMs(dueMs - call.calledAtMs)}`]
    }
  },
}
