/** The promise that the store grows neither with the calls of a rate limiter nor, if it has pools, with the processes. */

import type { LockInfo } from '../../../src/index.js'
import type { Call, History, Participant } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import { getStepMs, hasLostData, type Invariant, isUndisturbed } from './conditions.js'
import { getResults } from './limiter-usage.js'
import type { Tally } from './tally.js'

/** Without pools, a process merges its permits after this many calls, if they end within the same share of the window. */
const CALLS_PER_MERGE = 16
const MERGED_SHARE = 0.01
const MIN_POOLED_WINDOW_MS = 1_000
/** How many processes have shares of their own. */
const MAX_NAMED_PROCESSES = 20
/** A database rounds the expiry of each pool. */
const ROUNDING_MS = 2

export const LIMITER_SIZE: Record<string, Invariant> = {
  *'permits are pooled'(history, tally) {
    for (const call of usesPools(history.scenario) ? getListings(history, tally) : []) {
      const permits = call.result.filter(({ owner }) => owner === 'rate-limit')
      let namedCount = 0
      for (const name of new Set(permits.map(({ label }) => label))) {
        const holders = permits.filter(({ label }) => label === name)
        const participant = history.participants.find(({ process }) => process.name === name)
        const unmovedCount = participant === undefined ? 0 : getMaxUnmoved(history, participant, call)
        const maxCount = getMaxShares(history, holders) + tally.allow({ 'permits that may not have moved': unmovedCount })
        if (holders.length > maxCount)
          yield [call.settledAtMs, `${call.label} shows ${holders.length} holders of ${name}, instead of at most ${maxCount}`]
        if (participant !== undefined && holders.length > unmovedCount) namedCount += 1
      }
      if (namedCount > MAX_NAMED_PROCESSES) yield [call.settledAtMs, `${call.label} shows the shares of ${namedCount} processes`]
    }
  },

  *'permits are merged'(history, tally) {
    for (const call of usesPools(history.scenario) ? [] : getListings(history, tally)) {
      for (const participant of history.participants) {
        const { name } = participant.process
        const holderCount = call.result.filter(({ label, owner }) => label === name && owner === 'rate-limit').length
        const maxCount = getMaxHolders(history, participant, call)
        if (holderCount > maxCount)
          yield [call.settledAtMs, `${call.label} shows ${holderCount} holders of ${name}, instead of at most ${maxCount}`]
      }
    }
  },
}

export function usesPools(scenario: History['scenario']): boolean {
  return scenario.hasPools && scenario.rateLimit.windowMs >= MIN_POOLED_WINDOW_MS
}

/** A snapshot can bring replaced permits back, and they last longer if the server's clock is set back. */
function getListings(history: History, tally: Tally): (Call & { readonly result: LockInfo[] })[] {
  return getResults<LockInfo[]>(history, 'listPermits').filter(({ settledAtMs }) =>
    tally.checks({ "change of a server's clock": history.clockChanges.length > 0, 'lost data': hasLostData(history, 0, settledAtMs) }),
  )
}

/** How many of these holders can be in different pools. Wherever the boundaries are, no three pools end within a hundredth of the window. */
function getMaxShares({ scenario }: History, holders: readonly LockInfo[]): number {
  const minSpanMs = MERGED_SHARE * scenario.rateLimit.windowMs - ROUNDING_MS
  const endsMs: number[] = []
  for (const endMs of holders.map(({ expiresInMs }) => expiresInMs as number).sort((a, b) => a - b))
    if (endMs - (endsMs.at(-2) ?? Number.NEGATIVE_INFINITY) >= minSpanMs) endsMs.push(endMs)
  return endsMs.length
}

/** How many holders of a process may not have moved to a pool. `close()` waits for the moves that have begun, and a kill does not. */
function getMaxUnmoved(history: History, participant: Participant, listing: Call): number {
  const stepMs = getStepMs(history)
  const movedByMs = Math.min(Math.min(listing.calledAtMs, participant.process.killedAtMs) - stepMs, participant.closedAtMs)
  let count = 0
  for (const { caller, calledAtMs, startMs, settledAtMs, weight, actualWeight = weight } of history.limitedCalls) {
    if (caller !== participant || calledAtMs > listing.settledAtMs) continue
    const mayRemain = (atMs: number) => atMs > movedByMs || !isUndisturbed(history, [caller], calledAtMs, atMs + stepMs)
    if (mayRemain(Math.min(startMs, settledAtMs))) count += 1
    if (actualWeight > weight && mayRemain(settledAtMs)) count += 1
  }
  return count
}

/** The holders of a process grow with the shares of the window in which it has used quota, and with its faults, but not with its calls. */
function getMaxHolders(history: History, participant: Participant, { calledAtMs, settledAtMs }: Call): number {
  const { limitedCalls, outages, serverFaults, scenario } = history
  const { windowMs } = scenario.rateLimit
  const { process, closedAtMs } = participant
  const stepMs = getStepMs(history)
  const sinceMs = calledAtMs - 2 * windowMs - stepMs
  const faults = [...outages, ...serverFaults, ...process.disturbances]
  const made = limitedCalls.filter((call) => call.caller === participant && call.calledAtMs < settledAtMs)
  const endedByMs = Math.min(calledAtMs, process.killedAtMs, closedAtMs) - stepMs
  const unmerged = made.filter(
    (call) => call.settledAtMs > endedByMs || getOverlapMs(faults, call.calledAtMs - stepMs, call.settledAtMs + stepMs) > 0,
  )
  const shares = made
    .flatMap(({ startMs, endMs, weight, actualWeight = weight }) => (actualWeight > weight ? [startMs, endMs] : startMs))
    .filter((atMs) => atMs > sinceMs && atMs < settledAtMs)
    .map((atMs) => Math.floor(atMs / (MERGED_SHARE * windowMs)))
  const failedMergeCount = faults.filter(({ fromMs, untilMs }) => untilMs > sinceMs && fromMs < settledAtMs).length
  // The limiter's shares have other boundaries, and a call can have a second permit for its excess.
  return 2 * new Set(shares).size + 2 * unmerged.length + (1 + failedMergeCount) * CALLS_PER_MERGE
}
