/**
 * Ends the wait of claims that would wait for each other for ever. It begins when a claim has waited for a while inside a section that
 * holds another lock. Then the claim tells the server which locks its section holds, and looks for a circle whenever the server is asked
 * again.
 */

import type { PendingClaim } from '../acquire/name-queue.js'
import type { WaitingRoom } from '../acquire/waiting-room.js'
import { LockDeadlockError } from '../errors.js'
import { type LockInfo, withWait } from '../locks/lock-info.js'
import type { StoreFilter, StoreOverview } from '../store/store.js'
import { shownId } from '../util/claim-id.js'
import type { Clock } from '../util/clock.js'
import { wallMs } from '../util/node.js'
import { type Circle, findCircle } from './circle.js'
import { holdsAround } from './surroundings.js'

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

interface Suspicion {
  /** When the wait began, in ms since 1970. */
  readonly sinceMs: number
  isLooking: boolean
  /** The circle that was found last, and when it was found first. */
  key: string | undefined
  firstMs: number
}

export class Deadlocks {
  private readonly suspicions = new WeakMap<PendingClaim, Suspicion>()
  /** For claims that give up by themselves: the reason for their errors. */
  private readonly reasons = new WeakMap<PendingClaim['claim'], string>()

  constructor(
    private readonly query: (filter: StoreFilter) => Promise<StoreOverview>,
    private readonly clock: Pick<Clock, 'now'>,
    private readonly room: () => Pick<WaitingRoom, 'askFor' | 'refuse'>,
    private readonly processOf: (holder: LockInfo) => string,
  ) {}

  /** Called from time to time for a claim that has waited for a while. */
  look(pending: PendingClaim): void {
    this.check(pending)
    const { line } = pending.queue ?? {}
    if (line === undefined || line.first !== pending) return
    let count = 0
    for (const behind of line) {
      if (++count > MOST_BEHIND) return
      if (behind.seat === undefined && this.clock.now() - behind.startedAtMs > BEHIND_MS) this.check(behind)
    }
  }

  /** For the error of a claim that has given up: says that it was in a circle. Undefined: it was not. */
  reasonFor(claim: PendingClaim['claim']): string | undefined {
    return this.reasons.get(claim)
  }

  private check(pending: PendingClaim): void {
    const holds = holdsAround(pending.context).map(({ name, id }) => ({ name, id: shownId(id) }))
    const { info } = pending.claim
    const suspicion = holds.length === 0 ? undefined : this.suspicionOf(pending)
    const shown = suspicion === undefined ? info : withWait(info, { sinceMs: suspicion.sinceMs, holds })
    if (shown !== pending.shownInfo) {
      pending.shownInfo = shown
      this.room().askFor(pending)
    } else if (suspicion !== undefined && !suspicion.isLooking) {
      suspicion.isLooking = true
      // If the server does not answer, the next call looks again.
      this.search(pending, suspicion)
        .catch(() => undefined)
        .finally(() => {
          suspicion.isLooking = false
        })
    }
  }

  private suspicionOf(pending: PendingClaim): Suspicion {
    let suspicion = this.suspicions.get(pending)
    if (suspicion === undefined) {
      const beforeMs = pending.patience.waitMs < Number.POSITIVE_INFINITY ? BEFORE_ALL_MS : 0
      const sinceMs = Math.round(wallMs() - (this.clock.now() - pending.startedAtMs)) - beforeMs
      suspicion = { sinceMs, isLooking: false, key: undefined, firstMs: 0 }
      this.suspicions.set(pending, suspicion)
    }
    return suspicion
  }

  private async search(pending: PendingClaim, suspicion: Suspicion): Promise<void> {
    const { claim, seat } = pending
    if (seat === undefined) return
    const startMs = this.clock.now()
    const circle = await findCircle(claim.name, seat.id, this.query)
    if (pending.patience.waitMs < Number.POSITIVE_INFINITY) {
      if (circle === undefined) this.reasons.delete(claim)
      else this.reasons.set(claim, `: ${this.wordsFor(circle)}`)
    } else if (circle?.key !== suspicion.key) {
      suspicion.key = circle?.key
      suspicion.firstMs = this.clock.now()
    } else if (circle !== undefined && startMs - suspicion.firstMs >= CERTAIN_MS + NEXT_MS * circle.younger) {
      this.room().refuse(pending, this.errorOf(claim.name, circle))
    }
  }

  private errorOf(name: string, circle: Circle): LockDeadlockError {
    const message = `the lock ${JSON.stringify(name)} can't be had: ${this.wordsFor(circle)}`
    return new LockDeadlockError(message, { key: name, circle: circle.locks })
  }

  private wordsFor({ locks }: Circle): string {
    const held = locks.map((holder) => `${JSON.stringify(holder.name)} is held by ${this.processOf(holder)}`)
    return `${held.join(', which waits: ')}, which waits for this one. Claim them in one call, or everywhere in the same order`
  }
}
