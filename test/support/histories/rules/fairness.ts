import type { HistoryEvent, HoldRecord, InvocationRecord, QueuedRecord, RunRecord } from '../history.js'
import { getProcessLabel } from './exclusion.js'

/** Time after a fault for connections to recover and for waiters to regain their queue positions. */
const GRACE_NS = 500_000_000n

/** How long a grant may be in flight to a claim that gives up before receiving it. */
const IN_FLIGHT_NS = 500_000_000n

/** A claim that the server is known to have queued, with the time of that confirmation. */
interface Waiter {
  readonly ask: InvocationRecord
  readonly queued: QueuedRecord
  /** Later claims that acquired the lock. */
  readonly overtakers: { readonly token: number; readonly atNs: bigint }[]
}

/**
 * FIFO fairness: only a bounded number of later claims from other processes may overtake a waiter.
 *
 * A claim is *later* only if it was invoked after the waiter learned that it was queued. It *overtakes* only if its token is lower than
 * the waiter's, or if the waiter never acquired the lock and no grant can have been in flight to it. Claims with a higher priority may
 * overtake. Only waits that began outside a fault and were not interrupted by one are checked, because a connection reset or a stopped
 * process can cost a waiter its turn.
 *
 * With local handoff (decision 0008), a claim is checked only if it is its process's only waiter for a lock with one permit. Such a claim
 * owns the process's queue slot, so {@link getOvertakeLimit} applies to it.
 */
export class FairnessRule {
  /** Number of waits checked. */
  checkedWaits = 0
  /** The highest number of claims that overtook one waiter. */
  maxOvertaken = 0
  readonly #limit: number
  readonly #invocations = new Map<string, InvocationRecord>()
  readonly #waiting = new Map<string, Waiter>()
  #faultFreeSinceNs: bigint | undefined

  constructor({ overtaken = Number.POSITIVE_INFINITY, atNs }: Pick<RunRecord, 'overtaken' | 'atNs'>) {
    this.#limit = overtaken
    this.#faultFreeSinceNs = atNs
  }

  check(event: HistoryEvent): string[] {
    switch (event.kind) {
      case 'fault':
        this.#faultFreeSinceNs = undefined
        this.#waiting.clear()
        return []
      case 'calm':
        this.#faultFreeSinceNs = event.atNs + GRACE_NS
        return []
      case 'ask':
        if (event.call === 'acquire' || event.call === 'attempt') this.#invocations.set(event.holder, event)
        return []
      case 'queued':
        this.#queue(event)
        return []
      case 'in':
        return this.#enter(event)
      case 'told':
        this.#invocations.delete(event.holder)
        return this.#checkWait(event.holder, Number.POSITIVE_INFINITY, event.atNs - IN_FLIGHT_NS)
      case 'killed':
      case 'stopped':
      case 'continued':
        // A process that is stopped when it is granted the lock loses its turn.
        for (const holders of [this.#invocations, this.#waiting]) {
          for (const holder of holders.keys()) if (getProcessLabel(holder) === event.process) holders.delete(holder)
        }
        return []
      default:
        return []
    }
  }

  #queue(queued: QueuedRecord): void {
    const invocation = this.#invocations.get(queued.holder)
    if (invocation === undefined || this.#faultFreeSinceNs === undefined || invocation.atNs < this.#faultFreeSinceNs) return
    if (this.#limit > 0 && !(invocation.limit === 1 && this.#isAlone(invocation, queued.name))) return
    this.#waiting.set(queued.holder, { ask: invocation, queued, overtakers: [] })
  }

  #isAlone({ holder }: InvocationRecord, name: string): boolean {
    for (const other of this.#invocations.values()) {
      if (other.holder !== holder && getProcessLabel(other.holder) === getProcessLabel(holder) && other.names.includes(name)) return false
    }
    return true
  }

  #enter({ holder, name, fencingToken, atNs }: HoldRecord): string[] {
    const invocation = this.#invocations.get(holder)
    if (invocation !== undefined) {
      for (const { ask: waiting, queued, overtakers } of this.#waiting.values()) {
        const cameLater = queued.name === name && invocation.atNs > queued.atNs && (invocation.priority ?? 0) <= (waiting.priority ?? 0)
        if (cameLater && getProcessLabel(holder) !== getProcessLabel(queued.holder)) overtakers.push({ token: fencingToken, atNs })
      }
    }
    return this.#checkWait(holder, fencingToken, atNs)
  }

  /** Checks a finished wait. A later claim overtook the waiter if it has a lower token and entered by `beforeNs`. */
  #checkWait(holder: string, fencingToken: number, beforeNs: bigint): string[] {
    const waiter = this.#waiting.get(holder)
    if (waiter === undefined) return []
    this.#waiting.delete(holder)
    this.checkedWaits++
    const count = waiter.overtakers.filter(({ token, atNs }) => token < fencingToken && atNs <= beforeNs).length
    this.maxOvertaken = Math.max(this.maxOvertaken, count)
    if (count <= this.#limit) return []
    return [
      `${holder} waited for '${waiter.queued.name}' from ${waiter.queued.atNs} and was overtaken by ${count} later claims (limit: ${this.#limit})`,
    ]
  }
}

/**
 * Returns how many later claims from other processes may overtake a claim that owns its process's queue slot. Each other process may have
 * one active shared grant and one older queue slot, and each of these two grants is used once and handed off `handOverLimit` times.
 */
export function getOvertakeLimit(processes: number, handOverLimit: number): number {
  return handOverLimit === 0 ? 0 : 2 * (processes - 1) * (1 + handOverLimit)
}
