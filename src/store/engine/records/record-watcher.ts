/**
 * Replaces notifications for databases that have none. It polls the records that local sessions hold or await, and tells a session when
 * another process has changed one of its entries. The session then repeats its request, so a grant always comes from a write of its own.
 */

import { runOutsideContext } from '../../../util/async/context.js'
import { getSessionId } from '../../../util/claim-id.js'
import { systemClock, type Timer } from '../../../util/time/clock.js'
import type { BackendListener } from '../documents/backend.js'
import { getLeaseEndNotification } from '../documents/lease-end.js'
import { encodeNotification } from '../documents/notification-codec.js'
import { decodeState, findFirstToken, findQueuePosition, getListCodecs, mentionsSession } from '../documents/state-codec.js'
import { createSharedState, type SharedState } from '../rules/lock-state.js'
import type { RecordRow } from './record-codec.js'

/** Waiters poll after this fraction of the time since their record last changed, within the limits. */
const WAIT_FRACTION = 1 / 8
const MIN_DELAY_MS = 2
const MAX_DELAY_MS = 100
/** Waiters far back poll less often, or a long queue would leave the server no time to pass the lock on. */
const DELAY_PER_POSITION_MS = 10
/**
 * In a slower queue, the delay for each position is this fraction of {@link Watch.advanceMs}, up to the limit. With a larger one, waiters
 * sleep through their turn whenever a few holders are quick. That slows the queue that the others measure, so they sleep longer too.
 */
const ADVANCE_FRACTION = 0.6
const MAX_DELAY_PER_POSITION_MS = 30
const MAX_KEYS_PER_READ = 500
/**
 * In a burst, both the number of awaited records and the time of their wait grow with its size, so regular polls would cost its square.
 * While updates have a backlog, this many of them therefore start for each record that waiters poll. A few waiters hardly notice that.
 */
const UPDATES_PER_POLLED_RECORD = 8

interface Watch {
  readonly row: RecordRow
  readonly changedAtMs: number
  /** The number of waiters ahead of the first local one. */
  readonly position: number
  readonly holderToken: string | undefined
  /** How long the queue last took to advance by one position. 0 until it has. */
  readonly advanceMs: number
}

/** Records that are polled together. */
class Group {
  readonly watches = new Map<string, Watch>()
  timer: Timer | undefined
  /** -Infinity while a poll is in flight. */
  dueMs = Number.POSITIVE_INFINITY
  polledAtMs = Number.NEGATIVE_INFINITY
}

interface WatcherContext {
  readonly checkEveryMs: number
  read(keys: readonly string[]): Promise<readonly RecordRow[]>
  getServerTimeMs(): number
  isRetryingRenewal(): boolean
  hasBacklog(): boolean
  onChange(key: string, row: RecordRow): void
}

export class RecordWatcher {
  readonly listeners = new Map<string, BackendListener>()
  private readonly awaited = new Group()
  private readonly held = new Group()
  /** The updates that have started since the last poll of the awaited records. */
  private updateCount = 0

  constructor(private readonly context: WatcherContext) {}

  countUpdate(): void {
    this.updateCount += 1
  }

  /** Records a row that this process has written. */
  track(key: string, row: RecordRow): void {
    const previous = this.awaited.watches.get(key)
    this.awaited.watches.delete(key)
    this.held.watches.delete(key)
    const sessions = [...this.listeners.keys()]
    if (row.heldUntilMs === 0 || row.document === undefined || !mentionsSession(row.document, sessions)) return

    const queuePosition = findQueuePosition(row.document, sessions)
    const group = queuePosition === undefined ? this.held : this.awaited
    const position = queuePosition ?? 0
    const holderToken = findFirstToken(row.document)
    // Renewals and heartbeats do not move the queue.
    const hasMoved = previous?.position !== position || previous.holderToken !== holderToken
    const advanceMs = measureAdvanceMs(previous, position)
    const changedAtMs = hasMoved ? systemClock.now() : previous.changedAtMs

    const watch = { row, position, holderToken, advanceMs, changedAtMs }
    group.watches.set(key, watch)
    this.schedule(group, this.getDelayMs(group, watch))
  }

  /** Records a row that this process has read, and notifies the sessions that it concerns. Returns whether it has changed. */
  observe(key: string, row: RecordRow): boolean {
    const previous = (this.awaited.watches.get(key) ?? this.held.watches.get(key))?.row
    if (previous !== undefined && previous.version === row.version) return false
    this.track(key, row)
    if (previous !== undefined) {
      // A reservation changes the version without adding it to the history of writes.
      const isReserved = row.version !== row.history[0]
      this.notify(decodeRow(key, previous), decodeRow(key, row), isReserved)
    }
    return true
  }

  /** Asynchronous, as over a network. */
  deliver(session: string, payload: string): void {
    if (this.listeners.has(session)) void Promise.resolve().then(() => this.listeners.get(session)?.onMessage(payload))
  }

  close(): void {
    this.listeners.clear()
    for (const { timer, watches } of [this.awaited, this.held]) {
      timer?.cancel()
      watches.clear()
    }
  }

  /**
   * Derives the notifications that a store with messages would have sent, from the difference between two polled states.
   *
   * @param isReserved a process is about to write, probably to join the queue
   */
  private notify(before: SharedState, after: SharedState, isReserved: boolean): void {
    const send = (type: 'changed' | 'others wait', id: string) => this.deliver(getSessionId(id), encodeNotification({ type, id }))
    const holders = new Set(after.holders.map(({ claim }) => claim.id))
    const waiters = new Set(after.queue.map(({ claim }) => claim.id))

    for (const { claim, isRetained } of before.holders) {
      // A retained entry is a released lock that still blocks others, as with `minHoldMs`. It has no holder to notify.
      const hasLostLock = !isRetained && !holders.has(claim.id)
      if (hasLostLock) send('changed', claim.id)
    }

    // If a lease now ends earlier than the first waiter may expect, that waiter learns when to poll, however distant that time is.
    const leaseEnd = getLeaseEndNotification(before, after, this.context.getServerTimeMs(), Number.POSITIVE_INFINITY)
    if (leaseEnd !== undefined) this.deliver(getSessionId(leaseEnd.id), encodeNotification(leaseEnd))

    // When `once()` caches a result, the claims that were waiting receive it. They have the tickets up to this one.
    const resultTicket = after.cachedResult?.maxTicket ?? 0
    // A session whose waiter is alone in the queue may hand the lock off locally without a limit, until it learns that another one waits.
    const wasAlone = before.queue.length === 1
    for (const { claim, ticket } of before.queue) {
      const hasLeftQueue = !waiters.has(claim.id)
      const hasResult = claim.acceptCachedResult && ticket <= resultTicket
      if (hasLeftQueue || hasResult) {
        send('changed', claim.id)
      } else if (wasAlone) {
        const othersWait = isReserved || [...waiters].some((id) => getSessionId(id) !== getSessionId(claim.id))
        if (othersWait) send('others wait', claim.id)
      }
    }
  }

  private getDelayMs(group: Group, { changedAtMs, position, advanceMs }: Watch): number {
    const { checkEveryMs } = this.context
    if (group === this.held) return checkEveryMs
    const adaptiveMs = Math.min((systemClock.now() - changedAtMs) * WAIT_FRACTION, MAX_DELAY_MS)
    const stepMs = Math.min(Math.max(DELAY_PER_POSITION_MS, ADVANCE_FRACTION * advanceMs), MAX_DELAY_PER_POSITION_MS)
    return Math.max(MIN_DELAY_MS, adaptiveMs, Math.min(position * stepMs, checkEveryMs / 2))
  }

  private schedule(group: Group, delayMs: number): void {
    const dueMs = systemClock.now() + delayMs
    if (dueMs >= group.dueMs) return
    group.timer?.cancel()
    group.dueMs = dueMs
    group.timer = runOutsideContext(() => systemClock.after(delayMs, () => void this.poll(group)))
  }

  private async poll(group: Group): Promise<void> {
    if (group === this.awaited) {
      const yieldsToBacklog = this.context.hasBacklog() && this.updateCount < UPDATES_PER_POLLED_RECORD * group.watches.size
      if (yieldsToBacklog) {
        group.dueMs = Number.POSITIVE_INFINITY
        return this.schedule(group, MAX_DELAY_MS)
      }
      this.updateCount = 0
    }

    group.dueMs = Number.NEGATIVE_INFINITY
    const startedMs = systemClock.now()
    // At most half of the time is spent polling. A failed poll is not reported here, because requests and renewals report the outage.
    const minDelayMs = await this.readAll(group).then(
      () => Math.min(systemClock.now() - startedMs, this.context.checkEveryMs),
      () => this.context.checkEveryMs / 2,
    )
    group.dueMs = Number.POSITIVE_INFINITY
    let delayMs = Number.POSITIVE_INFINITY
    for (const watch of group.watches.values()) delayMs = Math.min(delayMs, this.getDelayMs(group, watch))
    this.schedule(group, Math.max(delayMs, minDelayMs))
  }

  private async readAll(group: Group): Promise<void> {
    const { watches } = group
    // While a renewal is being retried, most polls are skipped. A connection may run only one statement at a time, and each statement of
    // the renewal would then wait for a poll.
    const yieldsToRenewal = this.context.isRetryingRenewal() && systemClock.now() - group.polledAtMs < this.context.checkEveryMs
    if (yieldsToRenewal) return

    group.polledAtMs = systemClock.now()
    const areAllSessionsIdle = [...this.listeners.values()].every((listener) => listener.isIdle?.())
    if (areAllSessionsIdle) watches.clear()

    const snapshot = [...watches]
    for (let start = 0; start < snapshot.length; start += MAX_KEYS_PER_READ) {
      const page = snapshot.slice(start, start + MAX_KEYS_PER_READ)
      const rows = await this.context.read(page.map(([key]) => key))
      for (const [index, [key, watch]] of page.entries()) {
        // If an update of this process has replaced the watch during the read, its row may be more recent than the reply.
        if (watches.get(key) !== watch) continue

        const row = rows[index] as RecordRow
        const hasChanged = this.observe(key, row)
        if (hasChanged) {
          this.context.onChange(key, row)
        } else if (watch.row.heldUntilMs < this.context.getServerTimeMs()) {
          watches.delete(key)
        }
      }
    }
  }
}

/** See {@link Watch.advanceMs}. */
function measureAdvanceMs(previous: Watch | undefined, position: number): number {
  if (previous === undefined) return 0
  const gainedPositions = previous.position - position
  return gainedPositions > 0 ? (systemClock.now() - previous.changedAtMs) / gainedPositions : previous.advanceMs
}

function decodeRow(key: string, { document }: RecordRow): SharedState {
  try {
    return decodeState(document, Number.POSITIVE_INFINITY, getListCodecs(key, document))
  } catch {
    // A damaged row must not fail the others of its read. Its sessions are told of a change, and their next request reports the damage.
    return createSharedState()
  }
}
