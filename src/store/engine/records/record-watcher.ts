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
/** Waiters far back poll less often, or a long queue would leave the server no time for its handoffs. */
const DELAY_PER_POSITION_MS = 10
/** In a slower queue, the delay for each position is this fraction of the last measured turn, up to the limit. */
const TURN_FRACTION = 0.8
const MAX_DELAY_PER_POSITION_MS = 30
const MAX_KEYS_PER_READ = 500

interface Watch {
  readonly row: RecordRow
  readonly changedAtMs: number
  /** The number of waiters ahead of the first local one. */
  readonly position: number
  readonly holderToken: string | undefined
  /** How long the queue last took to advance by one position. 0 until it has. */
  readonly turnMs: number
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
  onChange(key: string, row: RecordRow): void
}

export class RecordWatcher {
  readonly listeners = new Map<string, BackendListener>()
  private readonly awaited = new Group()
  private readonly held = new Group()

  constructor(private readonly context: WatcherContext) {}

  /** Records a row that this process has written. */
  track(key: string, row: RecordRow): void {
    const previous = this.awaited.watches.get(key)
    this.awaited.watches.delete(key)
    this.held.watches.delete(key)
    const sessions = [...this.listeners.keys()]
    if (row.heldUntilMs === 0 || row.document === undefined || !mentionsSession(row.document, sessions)) return
    const found = findQueuePosition(row.document, sessions)
    const [group, position] = found === undefined ? [this.held, 0] : [this.awaited, found]
    const holderToken = findFirstToken(row.document)
    // Renewals and heartbeats do not move the queue.
    const hasMoved = previous?.position !== position || previous.holderToken !== holderToken
    const turnCount = (previous?.position ?? 0) - position
    const turnMs =
      previous !== undefined && turnCount > 0 ? (systemClock.now() - previous.changedAtMs) / turnCount : (previous?.turnMs ?? 0)
    const watch = { row, position, holderToken, turnMs, changedAtMs: hasMoved ? systemClock.now() : previous.changedAtMs }
    group.watches.set(key, watch)
    this.schedule(group, this.getDelayMs(group, watch))
  }

  /** Records a row that this process has read, and notifies the sessions that it concerns. Returns whether it has changed. */
  observe(key: string, row: RecordRow): boolean {
    const previous = (this.awaited.watches.get(key) ?? this.held.watches.get(key))?.row
    if (previous !== undefined && previous.version === row.version) return false
    this.track(key, row)
    if (previous !== undefined) this.notify(decodeRow(key, previous), decodeRow(key, row), row.version !== row.history[0])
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

  /** @param isReserved a process is about to write, probably to join the queue */
  private notify(before: SharedState, after: SharedState, isReserved: boolean): void {
    const send = (type: 'changed' | 'others wait', id: string) => this.deliver(getSessionId(id), encodeNotification({ type, id }))
    const holders = new Set(after.holders.map(({ claim }) => claim.id))
    const waiters = new Set(after.queue.map(({ claim }) => claim.id))
    for (const { claim, isRetained } of before.holders) if (!isRetained && !holders.has(claim.id)) send('changed', claim.id)
    const leaseEnd = getLeaseEndNotification(before, after, this.context.getServerTimeMs(), Number.POSITIVE_INFINITY)
    if (leaseEnd !== undefined) this.deliver(getSessionId(leaseEnd.id), encodeNotification(leaseEnd))
    const resultTicket = after.cachedResult?.maxTicket ?? 0
    for (const { claim, ticket } of before.queue) {
      const isForeign = (id: string) => getSessionId(id) !== getSessionId(claim.id)
      if (!waiters.has(claim.id) || (claim.acceptCachedResult && ticket <= resultTicket)) send('changed', claim.id)
      else if (before.queue.length === 1 && (isReserved || [...waiters].some(isForeign))) send('others wait', claim.id)
    }
  }

  private getDelayMs(group: Group, { changedAtMs, position, turnMs }: Watch): number {
    const { checkEveryMs } = this.context
    if (group === this.held) return checkEveryMs
    const adaptiveMs = Math.min((systemClock.now() - changedAtMs) * WAIT_FRACTION, MAX_DELAY_MS)
    const stepMs = Math.min(Math.max(DELAY_PER_POSITION_MS, TURN_FRACTION * turnMs), MAX_DELAY_PER_POSITION_MS)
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
    group.dueMs = Number.NEGATIVE_INFINITY
    const startedMs = systemClock.now()
    // At most half of the time is spent polling. Requests and renewals report a failure.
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
    // A connection may run one statement at a time. Each statement of the renewal would then wait for a poll.
    if (this.context.isRetryingRenewal() && systemClock.now() - group.polledAtMs < this.context.checkEveryMs) return
    group.polledAtMs = systemClock.now()
    if ([...this.listeners.values()].every((listener) => listener.isIdle?.())) watches.clear()
    const snapshot = [...watches]
    for (let start = 0; start < snapshot.length; start += MAX_KEYS_PER_READ) {
      const page = snapshot.slice(start, start + MAX_KEYS_PER_READ)
      const rows = await this.context.read(page.map(([key]) => key))
      for (const [index, [key, watch]] of page.entries()) {
        // An update of this process may be more recent than the reply.
        if (watches.get(key) !== watch) continue
        if (this.observe(key, rows[index] as RecordRow)) this.context.onChange(key, rows[index] as RecordRow)
        else if (watch.row.heldUntilMs < this.context.getServerTimeMs()) watches.delete(key)
      }
    }
  }
}

function decodeRow(key: string, { document }: RecordRow): SharedState {
  try {
    return decodeState(document, Number.POSITIVE_INFINITY, getListCodecs(key, document))
  } catch {
    // A damaged row must not fail the others of its read. Its sessions are told of a change, and their next request reports the damage.
    return createSharedState()
  }
}
