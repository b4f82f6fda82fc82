/**
 * Ends the wait of claims that would wait for each other for ever. It begins when a claim has waited for a while inside a section that
 * holds another lock. Then the claim tells the server which locks its section holds, and looks for a circle whenever the server is asked
 * again.
 */

import type { AcquireCoordinator } from '../../acquire/acquire-coordinator.js'
import type { PendingClaim } from '../../acquire/wait-queue.js'
import { LockDeadlockError } from '../../errors.js'
import { appendNestedWait, type LockInfo } from '../../locks/lock-info.js'
import type { StoreFilter, StoreSnapshot } from '../../store/store.js'
import { toPublicId } from '../../util/claim-id.js'
import type { Clock } from '../../util/time/clock.js'
import { wallMs } from '../../util/time/native-timers.js'
import { getEnclosingLocks } from '../section/lock-context.js'
import { type DeadlockCycle, findDeadlockCycle } from './wait-for-graph.js'

/** Claims that wait behind others of their process are checked after this time. */
const BEHIND_MS = 1_000
/** How many of them are checked at most. */
const MOST_BEHIND = 1_000
/**
 * A circle is read lock by lock, and may change meanwhile. One that is still there after this time was complete in between, because each
 * claim has asked the server again since.
 */
const CERTAIN_MS = 2_500
/**
 * The claim that came last is ended. It may not find the circle, because it is of an older version, or only waits for others that are in
 * the circle. So the next claim is ended this much later, and so on. Each claim looks about every two seconds, and so may find the circle two seconds
 * after another has, and be sure of it two seconds late.
 */
const NEXT_MS = 5_000
/** Claims with a `waitMs` give up by themselves: they count as if they had come this much earlier. */
const BEFORE_ALL_MS = 1e13

interface DetectionState {
  /** When the wait began, in ms since 1970. */
  readonly sinceMs: number
  isSearching: boolean
  /** The circle that was found last, and when it was found first. */
  cycleSignature: string | undefined
  firstSeenAtMs: number
}

export class DeadlockDetector {
  private readonly suspicions = new WeakMap<PendingClaim, DetectionState>()
  /** For claims that give up by themselves: the reason for their errors. */
  private readonly reasons = new WeakMap<PendingClaim['claim'], string>()

  constructor(
    private readonly query: (filter: StoreFilter) => Promise<StoreSnapshot>,
    private readonly clock: Pick<Clock, 'now'>,
    private readonly room: () => Pick<AcquireCoordinator, 'sendRequest' | 'rejectClaim'>,
    private readonly processOf: (holder: LockInfo) => string,
  ) {}

  /** Called from time to time for a claim that has waited for a while. */
  onSlowWait(pending: PendingClaim): void {
    this.check(pending)
    const { waiters: line } = pending.queue ?? {}
    if (line === undefined || line.first !== pending) return
    let count = 0
    for (const behind of line) {
      if (++count > MOST_BEHIND) return
      if (behind.slot === undefined && this.clock.now() - behind.startedAtMs > BEHIND_MS) this.check(behind)
    }
  }

  /** For the error of a claim that has given up: says that it was in a circle. Undefined: it was not. */
  getTimeoutReason(claim: PendingClaim['claim']): string | undefined {
    return this.reasons.get(claim)
  }

  private check(pending: PendingClaim): void {
    const holds = getEnclosingLocks(pending.context).map(({ name, id }) => ({ name, id: toPublicId(id) }))
    const { info } = pending.claim
    const suspicion = holds.length === 0 ? undefined : this.suspicionOf(pending)
    const shown = suspicion === undefined ? info : appendNestedWait(info, { sinceMs: suspicion.sinceMs, heldLocks: holds })
    if (shown !== pending.currentInfo) {
      pending.currentInfo = shown
      this.room().sendRequest(pending)
    } else if (suspicion !== undefined && !suspicion.isSearching) {
      suspicion.isSearching = true
      // If the server does not answer, the next call looks again.
      this.search(pending, suspicion)
        .catch(() => undefined)
        .finally(() => {
          suspicion.isSearching = false
        })
    }
  }

  private suspicionOf(pending: PendingClaim): DetectionState {
    let suspicion = this.suspicions.get(pending)
    if (suspicion === undefined) {
      const beforeMs = pending.waitOptions.waitMs < Number.POSITIVE_INFINITY ? BEFORE_ALL_MS : 0
      const sinceMs = Math.round(wallMs() - (this.clock.now() - pending.startedAtMs)) - beforeMs
      suspicion = { sinceMs, isSearching: false, cycleSignature: undefined, firstSeenAtMs: 0 }
      this.suspicions.set(pending, suspicion)
    }
    return suspicion
  }

  private async search(pending: PendingClaim, suspicion: DetectionState): Promise<void> {
    const { claim, slot: seat } = pending
    if (seat === undefined) return
    const startMs = this.clock.now()
    const circle = await findDeadlockCycle(claim.name, seat.id, this.query)
    if (pending.waitOptions.waitMs < Number.POSITIVE_INFINITY) {
      if (circle === undefined) this.reasons.delete(claim)
      else this.reasons.set(claim, `: ${this.wordsFor(circle)}`)
    } else if (circle?.signature !== suspicion.cycleSignature) {
      suspicion.cycleSignature = circle?.signature
      suspicion.firstSeenAtMs = this.clock.now()
    } else if (circle !== undefined && startMs - suspicion.firstSeenAtMs >= CERTAIN_MS + NEXT_MS * circle.newerWaiters) {
      this.room().rejectClaim(pending, this.errorOf(claim.name, circle))
    }
  }

  private errorOf(name: string, circle: DeadlockCycle): LockDeadlockError {
    const message = `the lock ${JSON.stringify(name)} can't be had: ${this.wordsFor(circle)}`
    return new LockDeadlockError(message, { key: name, cycle: circle.locks })
  }

  private wordsFor({ locks }: DeadlockCycle): string {
    const held = locks.map((holder) => `${JSON.stringify(holder.name)} is held by ${this.processOf(holder)}`)
    return `${held.join(', which waits: ')}, which waits for this one. Claim them in one call, or everywhere in the same order`
  }
}
