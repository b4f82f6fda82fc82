/**
 * Updates lock documents with optimistic concurrency control, for every database server: reads a row, applies the operations, and writes
 * the row unless another process has changed it first.
 *
 * The process that last updated a row caches its document, and can skip the read before its next update. A name that is probably free is
 * granted without a read, and the server checks that it is.
 */

import { randomInt } from 'node:crypto'
import { BoundedMap } from '../../../util/collections/bounded-map.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import { systemClock } from '../../../util/time/clock.js'
import { closedFailure, StoreFailure } from '../../store.js'
import type { Apply, DocumentSnapshot, OperationBatch, TimeInterval } from '../documents/backend.js'
import { CLOCK_LAG_TOLERANCE_MS } from '../rules/lock-state-machine.js'
import { type BatchEntry, createEntry, recordRound, rejectEntry, resolveEntry, shouldReserve, type UpdateJob } from './batch-entry.js'
import { FIRST_WRITE_LENGTH, getNextWriteLength, MAX_REPLY_BYTES, splitByLength } from './batch-sizes.js'
import { KeyedBatcher } from './keyed-batcher.js'
import type { Doubt, ReadRow, Row, RowStorage, RowWrite } from './row-storage.js'
import type { ServerClock } from './server-clock.js'

/** For one round trip after a write, and at least this long, the cached copy of a contended row is about as recent as a read would be. */
const RECENT_WRITE_MS = 2
/** A row without waiters counts as contended if another process has written it this soon after it was seen. */
const CONTENTION_MS = 1_000
/** Enough for about 10,000 small locks. A character counts as one byte. */
const CACHE_BYTES = 6_000_000
const ROW_OVERHEAD_BYTES = 350

/** A row as this process last read or wrote it. */
interface CachedRow extends Row {
  /** A local time by which the document had been computed. A sample that was requested later is not older than the clock of that state. */
  readonly seenAtMs: number
  /** Other processes also update the row, so this copy is soon outdated. */
  readonly isContended: boolean
  /** When the whole document expires. Known only if this process wrote its queue too. */
  readonly expiresAtMs: number | undefined
  /** The row had an active reservation when it was read. */
  readonly isReserved?: boolean
  /** Until this local time, the row need not be read even if it is contended. */
  readonly recentUntilMs?: number | undefined
}

const MISSING_ROW: CachedRow = { version: 0, document: undefined, seenAtMs: 0, isContended: false, expiresAtMs: undefined }

interface PlannedWrite extends RowWrite {
  readonly entry: BatchEntry
  /** The row that the operations were applied to. */
  readonly base: CachedRow
}

/** The outcome of an entry's operations. `document` is undefined if they changed nothing. */
type Plan = Omit<PlannedWrite, 'document'> & Pick<Row, 'document'>

export class RowUpdater {
  private readonly cache = new BoundedMap<string, CachedRow>(CACHE_BYTES, (row) => ROW_OVERHEAD_BYTES + getLength(row))
  private readonly batcher = new KeyedBatcher<UpdateJob | BatchEntry>((jobs) =>
    this.runBatch(jobs.map((job) => ('job' in job ? job : createEntry(job)))),
  )
  /** For each key whose update waits for its next round, a function that ends the wait. */
  private readonly pauses = new Map<string, () => void>()
  /** The updates with a renewal that have lost a round, and are not settled yet. */
  private readonly retriedRenewals = new Set<BatchEntry>()
  private closed = false

  constructor(
    private readonly storage: RowStorage,
    private readonly serverClock: ServerClock,
  ) {}

  get isRetryingRenewal(): boolean {
    return this.retriedRenewals.size > 0
  }

  /** See `DocumentBackend.update()`. */
  update<Result>(key: string, apply: Apply<Result>, operations: OperationBatch): Promise<Result> {
    if (this.closed) return Promise.reject(closedFailure())
    return new Promise<Result>((resolve, reject) => {
      this.batcher.add({ key, apply, operations, resolve: resolve as (result: unknown) => void, reject })
    })
  }

  expedite(key: string): void {
    this.pauses.get(key)?.()
  }

  close(): void {
    this.closed = true
    for (const resume of this.pauses.values()) resume()
  }

  /** Runs one round. The entries that it does not settle join a later batch. */
  private async runBatch(entries: readonly BatchEntry[]): Promise<void> {
    this.collect(entries)
    await this.runRound(entries)
    for (const entry of entries) {
      if (entry.isSettled) this.retriedRenewals.delete(entry)
      else if (entry.job.operations.renewalCount > 0) this.retriedRenewals.add(entry)
      if (entry.isSettled) this.batcher.finish(entry.key)
      else void this.retry(entry)
    }
  }

  private async runRound(entries: readonly BatchEntry[]): Promise<void> {
    const startedMs = systemClock.now()
    try {
      await this.attempt(entries.filter(({ isSettled }) => !isSettled))
      for (const entry of entries) if (!entry.isSettled) recordRound(entry, startedMs)
    } catch (error) {
      const unsettled = entries.filter(({ isSettled }) => !isSettled)
      // Halving the batch finds the name whose value the server rejects.
      const half = this.storage.isValueError?.(error) ? unsettled.length >> 1 : 0
      if (half === 0) for (const entry of unsettled) rejectEntry(entry, error)
      else for (const part of [unsettled.slice(0, half), unsettled.slice(half)]) await this.runRound(part)
    }
  }

  private async retry(entry: BatchEntry): Promise<void> {
    if (entry.contender.backsOff) {
      // A renewal that has arrived meanwhile shortens the delay.
      this.collect([entry])
      // The caller awaits the update, and nothing else may be keeping the process alive.
      await withProcessAlive(() => this.pause(entry.key, Math.random() * entry.contender.getMaxDelayMs(systemClock.now())))
    }
    this.batcher.retry(entry)
  }

  /** Resolves after the delay, or when a renewal for the key arrives. */
  private pause(key: string, delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const resume = () => {
        timer.cancel()
        this.pauses.delete(key)
        resolve()
      }
      const timer = systemClock.after(delayMs, resume)
      this.pauses.set(key, resume)
    })
  }

  /** Lets later operations share an entry's turn. Otherwise, a renewal would wait for that turn, and then for its own. */
  private collect(entries: readonly BatchEntry[]): void {
    for (const entry of entries) {
      const { operations } = entry.job
      const { size, renewalCount } = operations
      // The transaction may have ended before the later operations were submitted.
      if (!entry.guard.isGuarded) operations.collect()
      if (operations.size === 0) resolveEntry(entry, undefined)
      entry.holdersOnly = this.storage.storesQueueSeparately === true && operations.renewalCount === operations.size
      if (size > 0 && operations.renewalCount > renewalCount)
        entry.contender.setPurpose('renewal', systemClock.now(), entry.leaseEndMs - this.serverClock.now().latestMs)
    }
  }

  /** Reads, applies and writes one round of updates. */
  private async attempt(entries: readonly BatchEntry[]): Promise<void> {
    const planned: PlannedWrite[] = []
    const unplanned: BatchEntry[] = []
    for (const entry of entries) {
      const write = entry.isRetry ? undefined : this.planWithoutRead(entry)
      if (write !== undefined) planned.push(write)
      else if (!entry.isSettled) unplanned.push(entry)
    }

    const { unread, reserving } = this.selectReservations(unplanned)
    if (unread.length > 0) planned.push(...(await this.planWithRead(unread, false)))
    if (reserving.length > 0) planned.push(...(await this.planWithRead(reserving, true)))
    if (planned.length > 0) await this.writeInParts(planned)
  }

  /** A reservation rewrites its row and returns it, so a round limits their size as well as their number. The other rows are only read. */
  private selectReservations(entries: readonly BatchEntry[]): { unread: BatchEntry[]; reserving: BatchEntry[] } {
    const { maxReservations = entries.length } = this.storage
    const unread: BatchEntry[] = []
    const reserving: BatchEntry[] = []
    let reservedLength = 0
    for (const entry of entries) {
      const hasRoom = reserving.length < maxReservations && reservedLength < MAX_REPLY_BYTES
      if (hasRoom && shouldReserve(entry)) {
        reserving.push(entry)
        reservedLength += getLength(entry.lastRead)
      } else {
        unread.push(entry)
      }
    }
    return { unread, reserving }
  }

  /** Settles the entries that change nothing, and omits those that have to wait for the reservation of another process. */
  private async planWithRead(entries: readonly BatchEntry[], reserves: boolean): Promise<PlannedWrite[]> {
    const planned: PlannedWrite[] = []
    for (const [entry, row] of await this.read(entries, reserves)) {
      const plan = this.plan(entry, row)
      if (plan === undefined && !entry.hasRereadClock) entry.obstacle = 'clock'
      entry.needsTime = plan === undefined
      if (plan === undefined) continue
      if (isWrite(plan)) {
        if (reserves || !row.isReserved || entry.contender.ignoresReservations) planned.push(plan)
        else this.recordPurpose(plan)
      } else if (reserves && row.document !== undefined) {
        // Only a write ends the reservation.
        const document = this.storage.storesQueueSeparately ? { state: row.document.state } : row.document
        planned.push({ ...plan, document, messages: [] })
      } else resolveEntry(entry, plan.result)
    }
    return planned
  }

  /** Taking a free lock is not a handoff: all processes may have planned that, and they see no newer state while they are refused. */
  private recordPurpose({ entry, newToken, messages, writeDeadlineMs, firstLeaseEndMs = writeDeadlineMs }: PlannedWrite): void {
    const isHandoff = newToken !== undefined && messages.length > 0
    const purpose = entry.job.operations.renewalCount > 0 ? 'renewal' : isHandoff ? 'handoff' : 'other'
    // The renewal of any lease may join the next round.
    entry.leaseEndMs = Math.min(firstLeaseEndMs, writeDeadlineMs)
    entry.contender.setPurpose(purpose, systemClock.now(), entry.leaseEndMs - this.serverClock.now().latestMs)
  }

  /**
   * Plans a write from the cached row, or a grant on the assumption that the name is free. Returns undefined if the row must be read, which
   * includes operations that change nothing: only a write checks that the row is as assumed.
   */
  private planWithoutRead(entry: BatchEntry): PlannedWrite | undefined {
    const cached = this.cache.get(entry.key)
    if (!this.serverClock.isSynchronized) return cached && this.planFinalRelease(entry, cached)
    // The token comes from this time. If the name's rows have been deleted, nothing else makes it greater than their last token.
    const nowMs = this.serverClock.estimate()
    const seemsFree =
      cached === undefined || (this.storage.checksDeadlines && cached.expiresAtMs !== undefined && cached.expiresAtMs < nowMs)
    if (seemsFree && !entry.holdersOnly) {
      if (!this.serverClock.isPrecise) return undefined
      const plan = this.plan(entry, MISSING_ROW, { ...this.serverClock.now(), earliestMs: nowMs })
      // A single operation that grants a free lock is an acquisition. Unlike others, it may be applied again if its write is in doubt.
      if (!isWrite(plan) || plan.newToken === undefined || entry.job.operations.size > 1) return undefined
      // A row does not expire before the time of its last token, so the new token is greater than any that it replaces.
      const freeAtMs = Math.min(nowMs, plan.newToken / 1_000)
      // After the server's clock was set forward, the lease may have expired already.
      return { ...plan, isNew: cached === undefined, freeAtMs, writeDeadlineMs: plan.expiresAtMs }
    }
    return cached !== undefined && seemsCurrent(cached) ? this.planFromCache(entry, cached) : undefined
  }

  /** An update that ends a running lease, and leaves nothing that expires, needs no recent sample of the clock. */
  private planFinalRelease(entry: BatchEntry, cached: CachedRow): PlannedWrite | undefined {
    const nowMs = this.serverClock.now().earliestMs
    const plan =
      !entry.holdersOnly && seemsCurrent(cached) && (cached.expiresAtMs ?? nowMs) >= nowMs ? this.planFromCache(entry, cached) : undefined
    return plan !== undefined && plan.expiresAtMs < nowMs && Number.isFinite(plan.writeDeadlineMs) ? plan : undefined
  }

  private planFromCache(entry: BatchEntry, cached: CachedRow): PlannedWrite | undefined {
    if (!entry.holdersOnly && cached.document !== undefined && cached.document.queue === undefined) return undefined
    const plan = this.plan(entry, cached)
    if (!isWrite(plan) || entry.needsCheckedKeys) return undefined
    // A guard would be revoked before the version is checked.
    if (!this.storage.checksGuard && plan.guardMark !== undefined) return undefined
    if (this.storage.checksDeadlines) return plan
    const isNearDeadline = (plan.firstLeaseEndMs ?? plan.writeDeadlineMs) - this.serverClock.now().latestMs < CLOCK_LAG_TOLERANCE_MS
    // If the write succeeds, the row is stable enough for another one without a read. Polls report later changes.
    return isNearDeadline ? undefined : { ...plan, base: { ...cached, isContended: false } }
  }

  /** Omits the entries whose reservation is refused, and rejects those whose row is unusable. */
  private async read(entries: readonly BatchEntry[], reserves = false): Promise<[BatchEntry, CachedRow][]> {
    const requests = entries.map(({ key, holdersOnly, needsTime, contender }) => {
      const reservation = reserves ? contender.createRequest(systemClock.now(), this.serverClock.estimate()) : undefined
      return { key, holdersOnly, needsTime, reservation }
    })
    const rows = await this.storage.read(requests)
    const served: [BatchEntry, CachedRow][] = []
    for (const entry of rows === undefined ? [] : entries) {
      const row = rows?.get(entry.key)
      if (row === undefined) entry.obstacle = 'reservation refused'
      else if (row.failure !== undefined) rejectEntry(entry, row.failure)
      else {
        const { version, document, history, isReserved, checkedKeys } = row
        entry.checkedKeys = checkedKeys
        if (reserves) entry.contender.recordReservation()
        if (reserves) entry.guard.recordReservation(version)
        const previous = this.cache.get(entry.key)
        const [known, nowMs] = [entry.lastRead ?? previous, systemClock.now()]
        const seenAtMs = known !== undefined && known.document?.state === document?.state ? known.seenAtMs : nowMs
        const hasChanged = previous !== undefined && previous.version !== version
        const mayHaveWaiters = document !== undefined && document.queue !== null
        const isContended = isReserved || (hasChanged && (mayHaveWaiters || nowMs - previous.seenAtMs < CONTENTION_MS))
        const cached = { version, document, history, seenAtMs, isContended, expiresAtMs: undefined, isReserved }
        this.cache.set(entry.key, cached)
        entry.lastRead = cached
        served.push([entry, cached])
      }
    }
    return served
  }

  private createSnapshot(entry: BatchEntry, document: Row['document'], interval: TimeInterval): DocumentSnapshot {
    const nowMs = interval.earliestMs
    const estimateMs = document === undefined ? this.serverClock.estimate() : 0
    // While the reply to the read was waiting to be processed, the name may have been granted and its rows deleted.
    const minTokenMs = estimateMs - nowMs < CLOCK_LAG_TOLERANCE_MS ? 0 : estimateMs
    const connections = this.storage.getConnections?.(entry.checkedKeys, () => {
      entry.needsCheckedKeys = true
    })
    return {
      document,
      nowMs,
      interval,
      minTokenMs,
      isListening: () => true,
      isGuarded: entry.guard.isGuarded,
      isContended: entry.hasLostWrite === true,
      connections,
    }
  }

  /** Applies the entry's operations to the row's document. Returns undefined if the clock has to be read again, or one has thrown. */
  private plan(entry: BatchEntry, base: CachedRow, interval = this.serverClock.now()): Plan | undefined {
    if (this.serverClock.hasGap) return undefined
    // The storage may read its clock before the row. In between, the clock may have been set back and the row written.
    const mayBeAhead = !this.storage.checksDeadlines && this.serverClock.requestedAtMs < base.seenAtMs
    const narrow = (document: Row['document']) => (document && entry.holdersOnly ? { state: document.state } : document)
    try {
      const update = entry.job.apply(this.createSnapshot(entry, narrow(base.document), interval))
      // Only a backend with a monotonic clock deletes documents.
      const document = narrow(update.document ?? undefined)
      if (mayBeAhead && update.isClockCritical && document !== undefined) return undefined
      const isNew = base.version === 0
      // The initial version is random, so that a new row is never mistaken for another one with the same name.
      const expectedVersion = isNew ? -randomInt(1, 2 ** 48) : base.version
      return Object.assign(update, { document, entry, base, key: entry.key, expectedVersion, isNew, freeAtMs: undefined })
    } catch (error) {
      rejectEntry(entry, error)
      return undefined
    }
  }

  /** If the writes need several requests, the short ones go first, so that a renewal does not wait for the cached results of its batch. */
  private async writeInParts(planned: PlannedWrite[]): Promise<void> {
    if (getTotalLength(planned) > FIRST_WRITE_LENGTH) planned.sort((a, b) => getLength(a) - getLength(b))

    let remaining = planned
    let maxLength = FIRST_WRITE_LENGTH
    for (;;) {
      const [part = []] = splitByLength(remaining, maxLength, getLength)
      const sentMs = systemClock.now()
      const failures = await this.write(part)
      remaining = remaining.slice(part.length)
      if (remaining.length === 0) return

      // In an outage, the remaining parts would time out one after another.
      const outage = failures.find((failure) => failure instanceof StoreFailure && failure.kind === 'unreachable')
      if (outage !== undefined) throw outage
      maxLength = getNextWriteLength(getTotalLength(part), systemClock.now() - sentMs)
    }
  }

  /** Settles the entries that were written or have failed, and resolves to the failures. */
  private async write(planned: readonly PlannedWrite[]): Promise<unknown[]> {
    const sentMs = systemClock.now()
    const { versions, histories, guarded, hadConflict, failures, doubts } = await this.storage.write(planned).catch((error) => {
      for (const { key } of planned) this.invalidate(key)
      throw error
    })
    for (const write of planned) {
      const { entry, key, base } = write
      const version = versions.get(key)
      if (version !== undefined) {
        this.cache.set(key, toCachedRow(write, version, histories?.get(key), sentMs))
        resolveEntry(entry, write.result)
        continue
      }
      this.invalidate(key)
      if (failures?.has(key)) rejectEntry(entry, failures.get(key))
      if (!guarded.has(key)) entry.guard.recordUnlocked()
      else if (entry.guard.recordLocked(base.version, !this.storage.checksGuard)) entry.obstacle = 'guard'
      const isLost = write.freeAtMs === undefined && !guarded.has(key)
      if (isLost) entry.hasLostWrite = true
      entry.lostInsertCount = isLost && write.isNew && !hadConflict ? entry.lostInsertCount + 1 : 0
      if (this.storage.reservesEarly && base === entry.lastRead && !guarded.has(key)) entry.contender.recordLostRace()
      this.recordPurpose(write)
    }
    if (doubts !== undefined && doubts.size > 0) await this.settleInDoubt(planned, doubts)
    return [...(failures?.values() ?? [])]
  }

  /** Operations are applied again only if their write certainly had no effect: a forced release would otherwise remove the next holder. */
  private async settleInDoubt(planned: readonly PlannedWrite[], doubts: ReadonlyMap<string, Doubt>): Promise<void> {
    const inDoubt = planned.filter(({ key }) => doubts.has(key))
    const served = await this.read(inDoubt.map(({ entry }) => entry)).catch(() => [])
    const rows = new Map(served.map(([{ key }, row]) => [key, row]))
    for (const { entry, key, result } of inDoubt) {
      const [row, doubt] = [rows.get(key), doubts.get(key) as Doubt]
      const wasWritten = row && doubt.wasWritten(row, rows)
      if (wasWritten === undefined) rejectEntry(entry, doubt.getFailure())
      else if (wasWritten) resolveEntry(entry, result)
    }
  }

  /** Caches a changed row that a poll has found, so that the update which responds to it needs no read. */
  onPolled(key: string, row: ReadRow): void {
    if (row.isReserved || row.version === 0) return this.invalidate(key)
    const seenAtMs = systemClock.now()
    this.cache.set(key, { ...row, seenAtMs, isContended: true, expiresAtMs: undefined, recentUntilMs: seenAtMs + RECENT_WRITE_MS })
  }

  /** Forces a read of the row before its next update. */
  private invalidate(key: string): void {
    const cached = this.cache.get(key)
    if (cached !== undefined) this.cache.set(key, { ...cached, isContended: true, expiresAtMs: undefined, recentUntilMs: undefined })
  }

  onConnectionLost(): void {
    // In-flight statements may have been executed, and other processes may have updated rows since.
    this.cache.clear()
    // The next connection may lead to another server, with another clock.
    this.serverClock.invalidate()
  }
}

function getLength(row: Pick<Row, 'document'> | undefined): number {
  const document = row?.document
  if (document === undefined) return 0
  return document.state.length + (document.queue?.length ?? 0)
}

function getTotalLength(writes: readonly PlannedWrite[]): number {
  return writes.reduce((sum, write) => sum + getLength(write), 0)
}

function seemsCurrent({ isContended, recentUntilMs }: CachedRow): boolean {
  return !isContended || (recentUntilMs !== undefined && systemClock.now() < recentUntilMs)
}

function isWrite(plan: Plan | undefined): plan is PlannedWrite {
  return plan?.document !== undefined
}

function toCachedRow({ base, document, expiresAtMs }: PlannedWrite, version: number, history: Row['history'], sentMs: number): CachedRow {
  const { isContended } = base
  const recentUntilMs = isContended ? systemClock.now() + Math.max(RECENT_WRITE_MS, systemClock.now() - sentMs) : undefined
  const hasQueue = document.queue !== undefined
  return {
    version,
    history,
    document: hasQueue ? document : { state: document.state, queue: base.document?.queue },
    seenAtMs: sentMs,
    isContended,
    expiresAtMs: hasQueue ? expiresAtMs : undefined,
    recentUntilMs,
  }
}
