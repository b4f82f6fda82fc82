/**
 * Makes optimistic updates fair, for any backend that reads a document and writes it if its version is unchanged. A slow process would lose
 * that race every time. After repeated losses it therefore reserves the document, and the others postpone their writes.
 *
 * A reservation only decides who writes next. Every write still checks the version, so it is safe to ignore, lose or outlive one.
 */

import { randomInt } from 'node:crypto'
import { ContentionFailure } from '../../store.js'

const LOSSES_BEFORE_RESERVING = 2
const MAX_LOSSES = 100
const MIN_RESERVATION_MS = 50
/**
 * The longest time for which a process that pauses or dies can delay the others. A reservation with more time left was made before the
 * backend's clock was set back, and does not count. Processes of 3.5.3 apply the same limit.
 */
export const RESERVATION_HORIZON_MS = 4_000
/** Leaves room for the uncertainty of that clock. */
const MAX_RESERVATION_MS = RESERVATION_HORIZON_MS - 200
/** A reservation has to outlast its own reply, a read, a poll that is ahead on the connection, and the way of the write. */
const ROUNDS_PER_RESERVATION = 3
/** An urgent update is overdue after this time, or after a quarter of the time until a lease expires. */
const OVERDUE_MS = 1_000
/** The same for a release, and its own lease. A slow process finishes its round sooner. */
const RELEASE_OVERDUE_MS = 3_000
/** Each level of precedence makes an update count as this much older. */
const LEVEL_MS = 3_600_000
const NORMAL_LEVEL = 0
const URGENT_LEVEL = 1
const OVERDUE_LEVEL = 2
/** Below one second, after which a store without a reply no longer counts as responding. */
const MAX_RETRY_DELAY_MS = 750
/** The delay of an urgent update grows by this much with each loss. */
const URGENT_DELAY_STEP_MS = 2
/**
 * An update continues for this long after its first release, which then has outlasted a reservation and become overdue. Counting rounds
 * does not ensure that: a release may join late, and each further one starts a round at once.
 */
const MIN_RELEASE_RETRY_MS = 5_000

/**
 * In one atomic and durable step, and whatever the document's version, the backend stores the reservation, changes the version and returns
 * the document. It refuses if another owner has an active reservation whose `yieldsBeforeMs` is at most `rankMs`. Any write removes the
 * reservation. Times are on the backend's clock.
 */
export interface ReservationRequest {
  readonly owner: number
  /** When the update began, adjusted for its precedence. The oldest goes first, so that none starves. */
  readonly rankMs: number
  /** Earlier than `rankMs`, so that updates of a similar age do not keep displacing each other. */
  readonly yieldsBeforeMs: number
  readonly durationMs: number
}

/**
 * `handoff` means that the store passes the lock to a waiter, not a local handoff. It is urgent, because the lock is idle until then. So is
 * a renewal, without which a holder loses the lock.
 */
export type UpdatePurpose = 'renewal' | 'handoff' | 'other'

export function isReservationActive(untilMs: number, backendNowMs: number): boolean {
  return backendNowMs <= untilMs && untilMs <= backendNowMs + RESERVATION_HORIZON_MS
}

/** Decides how one update continues after it has lost a round. Times are on this process's clock, unless their name says otherwise. */
export class Contender {
  private losses = 0
  private longestRoundMs = 0
  private reservationId: number | undefined
  private hasReserved = false
  private hasLostRace = false
  private isRaceExpensive = false
  private wasRefused = false
  private isOvertaking = false
  private isUrgent = false
  private overdueAtMs = Number.POSITIVE_INFINITY
  private firstReleaseAtMs: number | undefined
  private lacksReleaseDeadline = false
  private releaseOverdueAtMs = Number.POSITIVE_INFINITY
  private overtakeAtMs = Number.POSITIVE_INFINITY

  constructor(private readonly startedMs: number) {}

  /** Whether the next round starts with a reservation instead of a read. */
  get shouldReserve(): boolean {
    // A refused reservation returns no row, so a release would never learn its deadline.
    if (this.lacksReleaseDeadline && this.wasRefused) return false
    // A slow process would lose the next race too, and has no time for that if it must accept a grant within the claim window.
    const avoidsRace = this.hasLostRace && (this.isRaceExpensive || this.isSlow)
    return (avoidsRace || this.losses >= LOSSES_BEFORE_RESERVING) && !this.isOvertaking
  }

  /** A holder that is running out of time ignores reservations in every other round, because their owner may be paused. */
  get ignoresReservations(): boolean {
    return this.isOvertaking
  }

  /** Whether a random delay precedes the next round. */
  get backsOff(): boolean {
    return this.losses > LOSSES_BEFORE_RESERVING && !this.isOvertaking
  }

  /** Returns a failure once the update has to give up. */
  getFailure(nowMs: number): ContentionFailure | undefined {
    if (this.losses < MAX_LOSSES) return undefined
    if (this.firstReleaseAtMs !== undefined && nowMs < this.firstReleaseAtMs + MIN_RELEASE_RETRY_MS) return undefined
    return new ContentionFailure(`other processes updated the lock first ${this.losses} times in a row. Retry later`)
  }

  /** @param leaseLeftMs the time until the first lease of the lock expires */
  setPurpose(purpose: UpdatePurpose, nowMs: number, leaseLeftMs: number): void {
    this.isUrgent = purpose !== 'other'
    if (this.isUrgent) this.overdueAtMs = Math.min(this.overdueAtMs, this.startedMs + Math.min(OVERDUE_MS, leaseLeftMs / 4))
    if (purpose === 'renewal') this.overtakeAtMs = Math.min(this.overtakeAtMs, nowMs + leaseLeftMs / 2)
  }

  /**
   * A release retries as quickly as an urgent update, but has precedence only once it is overdue. The releases of a busy semaphore would
   * otherwise keep displacing a slow process, which could then never accept its grant.
   */
  addRelease(nowMs: number): void {
    this.firstReleaseAtMs ??= nowMs
    this.lacksReleaseDeadline = true
  }

  /** @param leaseLeftMs the time until the lease that is being released expires */
  setReleaseDeadline(nowMs: number, leaseLeftMs: number): void {
    this.lacksReleaseDeadline = false
    this.releaseOverdueAtMs = Math.min(this.releaseOverdueAtMs, nowMs + Math.min(RELEASE_OVERDUE_MS, leaseLeftMs / 4))
    this.overtakeAtMs = Math.min(this.overtakeAtMs, nowMs + leaseLeftMs / 2)
  }

  /** Another process wrote between a read and its write. Where failed writes are expensive, all losers should not try that again. */
  recordLostRace(isExpensive: boolean): void {
    this.hasLostRace = true
    this.isRaceExpensive = isExpensive
  }

  recordReservation(): void {
    this.hasReserved = true
  }

  /** @param wasRefused the round ended because the backend refused the reservation */
  recordLoss(nowMs: number, roundMs: number, wasRefused: boolean): void {
    this.losses += 1
    this.longestRoundMs = Math.max(this.longestRoundMs, roundMs)
    this.wasRefused = wasRefused
    this.isOvertaking = wasRefused && nowMs >= this.overtakeAtMs
  }

  createRequest(nowMs: number, backendNowMs: number): ReservationRequest {
    this.reservationId ??= randomInt(2 ** 47)
    const durationMs = Math.round(Math.min(MAX_RESERVATION_MS, MIN_RESERVATION_MS + ROUNDS_PER_RESERVATION * this.longestRoundMs))
    const ageMs = nowMs - this.startedMs
    const rankMs = Math.round(backendNowMs - ageMs - this.getPrecedenceLevel(nowMs) * LEVEL_MS)
    return { owner: this.reservationId, rankMs, yieldsBeforeMs: rankMs - durationMs, durationMs }
  }

  /** The limit of the random delay before the next round. It grows, or hundreds of waiters would keep the backend busy with their attempts. */
  getMaxDelayMs(nowMs: number): number {
    const retriesQuickly = this.isUrgent || this.firstReleaseAtMs !== undefined
    const delayMs = retriesQuickly ? URGENT_DELAY_STEP_MS * this.losses : nowMs - this.startedMs
    return Math.min(delayMs, MAX_RETRY_DELAY_MS)
  }

  private getPrecedenceLevel(nowMs: number): number {
    if (nowMs >= this.releaseOverdueAtMs) return OVERDUE_LEVEL
    if (this.isUrgent) return nowMs >= this.overdueAtMs ? OVERDUE_LEVEL : URGENT_LEVEL
    if (!this.hasReserved) return NORMAL_LEVEL

    // This update has lost a reservation, and gets the level of urgent ones so that they cannot starve it. If it is slow, they become
    // overdue during its round, so it needs that level.
    return this.isSlow ? OVERDUE_LEVEL : URGENT_LEVEL
  }

  private get isSlow(): boolean {
    return this.longestRoundMs > OVERDUE_MS
  }
}
