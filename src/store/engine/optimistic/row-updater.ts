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
import type { UpdatePurpose } from './contention.js'
import { KeyedBatcher } from './keyed-batcher.js'
import type { Doubt, ReadRow, Row, RowStorage, RowWrite, WriteOutcomes } from './row-storage.js'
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

  get hasBacklog(): boolean {
    return this.batcher.hasBacklog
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
      if (entry.isSettled) {
        this.retriedRenewals.delete(entry)
        this.batcher.finish(entry.key)
      } else {
        if (entry.job.operations.renewalCount > 0) this.retriedRenewals.add(entry)
        void this.retry(entry)
      }
    }
  }

  private async runRound(entries: readonly BatchEntry[]): Promise<void> {
    const startedMs = systemClock.now()
    try {
      await this.attempt(entries.filter(({ isSettled }) => !isSettled))
      for (const entry of entries) if (!entry.isSettled) recordRound(entry, startedMs)
    } catch (error) {
      const unsettled = entries.filter(({ isSettled }) => !isSettled)
      // If the server rejects one value, the whole batch fails. Halving it finds the name with that value, and lets the others succeed.
      if (this.storage.isValueError?.(error) && unsettled.length > 1) {
        const half = unsettled.length >> 1
        for (const part of [unsettled.slice(0, half), unsettled.slice(half)]) await this.runRound(part)
      } else {
        for (const entry of unsettled) rejectEntry(entry, error)
      }
    }
  }

  private async retry(entry: BatchEntry): Promise<void> {
    if (entry.contender.backsOff) {
      // A renewal or release that has arrived meanwhile shortens the delay.
      this.collect([entry])
      // The caller awaits the update, and nothing else may be keeping the process alive.
      await withProcessAlive(() => this.pause(entry.key, Math.random() * entry.contender.getMaxDelayMs(systemClock.now())))
    }
    this.batcher.retry(entry)
  }

  /** Resolves after the delay, or when a renewal or release for the key arrives. */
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

  /** Adds new operations to each entry. Otherwise, a renewal would wait until the entry wins a round, and then compete again. */
  private collect(entries: readonly BatchEntry[]): void {
    for (const entry of entries) {
      const { operations } = entry.job
      const { size: previousSize, renewalCount: previousRenewalCount } = operations
      const previousReleaseCount = countReleases(entry)
      // New operations do not join an entry that has found a guarding transaction. It may have ended since, but would still block them.
      if (!entry.guard.isGuarded) operations.collect()
      if (operations.size === 0) resolveEntry(entry, undefined)
      entry.holdersOnly = this.storage.storesQueueSeparately === true && operations.renewalCount === operations.size

      const hasRenewalJoined = previousSize > 0 && operations.renewalCount > previousRenewalCount
      if (hasRenewalJoined) {
        entry.contender.setPurpose('renewal', systemClock.now(), entry.leaseEndMs - this.serverClock.now().latestMs)
      }
      if (countReleases(entry) > previousReleaseCount) entry.contender.addRelease(systemClock.now())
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
    const holdersFirst = [...entries].sort((a, b) => Number(isUrgent(b)) - Number(isUrgent(a)))
    for (const entry of holdersFirst) {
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
      const write = this.planFromRead(entry, row, reserves)
      if (write !== undefined) planned.push(write)
    }
    return planned
  }

  /** Returns undefined if the entry has been settled, or needs another round. */
  private planFromRead(entry: BatchEntry, row: CachedRow, hasReserved: boolean): PlannedWrite | undefined {
    const plan = this.plan(entry, row)
    entry.needsTime = plan === undefined
    if (plan === undefined) {
      // The next round samples the clock again. Only the first such round does not count as lost.
      if (!entry.hasRereadClock) entry.obstacle = 'clock'
      return undefined
    }

    if (isWrite(plan)) {
      const mayWrite = hasReserved || !row.isReserved || entry.contender.ignoresReservations
      if (mayWrite) return plan
      this.recordPurpose(plan)
      return undefined
    }

    // The operations changed nothing. After a reservation, the row is written back anyway, or other processes would wait for its end.
    if (hasReserved && row.document !== undefined) {
      const document = this.storage.storesQueueSeparately ? { state: row.document.state } : row.document
      return { ...plan, document, messages: [] }
    }

    resolveEntry(entry, plan.result)
    return undefined
  }

  /** Records how urgent a write is that has lost its round or has been postponed. */
  private recordPurpose(write: PlannedWrite): void {
    const { entry, writeDeadlineMs, firstLeaseEndMs = writeDeadlineMs } = write
    // The first lease to expire counts even if this write does not depend on it, because its renewal may join the next round.
    entry.leaseEndMs = Math.min(firstLeaseEndMs, writeDeadlineMs)
    const { localMs, latestMs } = this.serverClock.now()
    entry.contender.setPurpose(getPurpose(write), localMs, entry.leaseEndMs - latestMs)
    if (countReleases(entry) === 0) return

    // The write deadline may be that of a short grant to the next waiter, which is simply made again in the next round.
    const releaseDeadlineMs = write.getRemovedLeaseEndMs?.() ?? writeDeadlineMs
    entry.contender.setReleaseDeadline(localMs, releaseDeadlineMs - latestMs)
  }

  /**
   * Plans a write from the cached row, or a grant on the assumption that the name is free. Returns undefined if the row must be read, which
   * includes operations that change nothing: only a write checks that the row is as assumed.
   */
  private planWithoutRead(entry: BatchEntry): PlannedWrite | undefined {
    const cached = this.cache.get(entry.key)
    if (!this.serverClock.isSynchronized) return cached && this.planFinalRelease(entry, cached)

    // A new token comes from this time, so it is the estimate, which lags less than the earliest time. If the name's rows have been
    // deleted, only the time makes the new token greater than their last one.
    const nowMs = this.serverClock.estimate()
    const hasExpired = cached?.expiresAtMs !== undefined && cached.expiresAtMs < nowMs
    const seemsFree = cached === undefined || (this.storage.checksDeadlines && hasExpired)
    if (seemsFree && !entry.holdersOnly) return this.planFreeGrant(entry, cached, nowMs)

    return cached !== undefined && seemsCurrent(cached) ? this.planFromCache(entry, cached) : undefined
  }

  /** Plans a grant as if the row did not exist. The write has no effect if the name turns out to be in use. */
  private planFreeGrant(entry: BatchEntry, cached: CachedRow | undefined, nowMs: number): PlannedWrite | undefined {
    // If the estimate lags too far and the name's rows have been deleted, the new token could be smaller than their last one.
    if (!this.serverClock.isPrecise) return undefined
    const plan = this.plan(entry, MISSING_ROW, { ...this.serverClock.now(), earliestMs: nowMs })
    // A single operation that grants a free lock is an acquisition. Unlike others, it may be applied again if its write is in doubt.
    if (!isWrite(plan) || plan.newToken === undefined) return undefined
    if (entry.job.operations.size > 1) return undefined

    // The write may replace a row that expired before this time. No row expires before the time of its last token (in microseconds), so
    // the new token is greater than any that it replaces.
    const freeAtMs = Math.min(nowMs, plan.newToken / 1_000)
    // If the server's clock was set forward since its last sample, the new lease may have expired on arrival. Its end is the deadline.
    return { ...plan, isNew: cached === undefined, freeAtMs, writeDeadlineMs: plan.expiresAtMs }
  }

  /** An update that ends a running lease, and leaves nothing that expires, needs no recent sample of the clock. */
  private planFinalRelease(entry: BatchEntry, cached: CachedRow): PlannedWrite | undefined {
    const nowMs = this.serverClock.now().earliestMs
    if (entry.holdersOnly || !seemsCurrent(cached)) return undefined
    const mayBeHeld = (cached.expiresAtMs ?? nowMs) >= nowMs
    if (!mayBeHeld) return undefined

    const plan = this.planFromCache(entry, cached)
    if (plan === undefined) return undefined

    const leavesNothing = plan.expiresAtMs < nowMs
    const hadRunningLease = Number.isFinite(plan.writeDeadlineMs)
    return leavesNothing && hadRunningLease ? plan : undefined
  }

  /** Returns undefined if the row must be read. */
  private planFromCache(entry: BatchEntry, cached: CachedRow): PlannedWrite | undefined {
    const isQueueUnknown = cached.document !== undefined && cached.document.queue === undefined
    if (isQueueUnknown && !entry.holdersOnly) return undefined

    const plan = this.plan(entry, cached)
    // Only a read shows whether the waiters of other processes are still connected.
    if (!isWrite(plan) || entry.needsCheckedKeys) return undefined

    // A record store revokes the guard mark in a request of its own, before the write checks the version. If the cached row is outdated,
    // that could change the guard record of a lock that is still held, and the failed write would not undo it.
    const revokesBeforeWrite = !this.storage.checksGuard && plan.guardMark !== undefined
    if (revokesBeforeWrite) return undefined
    if (this.storage.checksDeadlines) return plan

    // This server accepts a write after its deadline. Near the end of a lease, a read must first show whether the lease is still running.
    const isNearDeadline = (plan.firstLeaseEndMs ?? plan.writeDeadlineMs) - this.serverClock.now().latestMs < CLOCK_LAG_TOLERANCE_MS
    if (isNearDeadline) return undefined

    // Only record stores get here, and their polls report later changes of the row. If this write succeeds, the next needs no read either.
    return { ...plan, base: { ...cached, isContended: false } }
  }

  /** Omits the entries whose reservation is refused, and rejects those whose row is unusable. */
  private async read(entries: readonly BatchEntry[], reserves = false): Promise<[BatchEntry, CachedRow][]> {
    const requests = entries.map(({ key, holdersOnly, needsTime, contender }) => {
      const reservation = reserves ? contender.createRequest(systemClock.now(), this.serverClock.estimate()) : undefined
      return { key, holdersOnly, needsTime, reservation }
    })
    const rows = await this.storage.read(requests)
    // The read has conflicted with a concurrent transaction, so all entries need another round.
    if (rows === undefined) return []

    const served: [BatchEntry, CachedRow][] = []
    for (const entry of entries) {
      const row = rows.get(entry.key)
      if (row === undefined) {
        entry.obstacle = 'reservation refused'
      } else if (row.failure !== undefined) {
        rejectEntry(entry, row.failure)
      } else {
        served.push([entry, this.recordRead(entry, row, reserves)])
      }
    }
    return served
  }

  /** Stores a row that has been read in its entry and in the cache. */
  private recordRead(entry: BatchEntry, row: ReadRow, hasReserved: boolean): CachedRow {
    const { version, document, history, isReserved, checkedKeys } = row
    entry.checkedKeys = checkedKeys
    if (hasReserved) {
      entry.contender.recordReservation()
      entry.guard.recordReservation(version)
    }

    const previous = this.cache.get(entry.key)
    const known = entry.lastRead ?? previous
    const nowMs = systemClock.now()
    // An unchanged state keeps the time when it was first seen, so that the clock sample of a repeated read is newer. See `plan()`.
    const isSameState = known !== undefined && known.document?.state === document?.state
    const seenAtMs = isSameState ? known.seenAtMs : (row.unchangedSinceMs ?? nowMs)
    const isContended = seemsContended(row, previous, nowMs)

    const cached = { version, document, history, seenAtMs, isContended, expiresAtMs: undefined, isReserved }
    this.cache.set(entry.key, cached)
    entry.lastRead = cached
    return cached
  }

  private createSnapshot(entry: BatchEntry, document: Row['document'], interval: TimeInterval): DocumentSnapshot {
    const nowMs = interval.earliestMs
    const estimateMs = document === undefined ? this.serverClock.estimate() : 0
    // If the reply to the read waited long to be processed, `nowMs` lags. Meanwhile, the name may have been granted and its rows deleted.
    // For a missing row, the token then comes from the estimate, so that it is greater than the token of that grant.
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

    // The storage may read its clock before the row. If the clock was set back and the row written in between, the sample is ahead of the
    // row's times, and would end its leases early.
    const mayClockBeAhead = !this.storage.checksDeadlines && this.serverClock.requestedAtMs < base.seenAtMs
    const narrow = (document: Row['document']) => (document && entry.holdersOnly ? { state: document.state } : document)
    try {
      const update = entry.job.apply(this.createSnapshot(entry, narrow(base.document), interval))
      // Null would delete the document. It does not occur here, because it requires a backend with a monotonic clock.
      const document = narrow(update.document ?? undefined)
      const mayExpireEarly = mayClockBeAhead && update.isClockCritical && document !== undefined
      if (mayExpireEarly) return undefined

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
    const outcomes = await this.storage.write(planned).catch((error) => {
      for (const { key } of planned) this.invalidate(key)
      throw error
    })

    const { versions, histories, failures, doubts } = outcomes
    for (const write of planned) {
      const { entry, key } = write
      const version = versions.get(key)
      if (version !== undefined) {
        this.cache.set(key, toCachedRow(write, version, histories?.get(key), sentMs))
        resolveEntry(entry, write.result)
      } else {
        this.invalidate(key)
        if (failures?.has(key)) rejectEntry(entry, failures.get(key))
        this.recordUnconfirmedWrite(write, outcomes)
      }
    }

    if (doubts !== undefined && doubts.size > 0) await this.settleInDoubt(planned, doubts)
    return [...(failures?.values() ?? [])]
  }

  /** Records what stood in the way of a write, which decides how the entry's next round begins. */
  private recordUnconfirmedWrite(write: PlannedWrite, { guarded, hadConflict }: WriteOutcomes): void {
    const { entry, key, base } = write
    const wasGuardLocked = guarded.has(key)
    if (wasGuardLocked) {
      const wasDetectionRound = entry.guard.recordLocked(base.version, !this.storage.checksGuard)
      if (wasDetectionRound) entry.obstacle = 'guard'
    } else {
      entry.guard.recordUnlocked()
      const wasBasedOnRead = base === entry.lastRead
      if (wasBasedOnRead) entry.contender.recordLostRace(this.storage.reservesEarly === true)
    }

    // A grant without a read fails whenever the name is in use, which does not show that another process is writing.
    const assumedFreeName = write.freeAtMs !== undefined
    const isLost = !assumedFreeName && !wasGuardLocked
    if (isLost) entry.hasLostWrite = true
    const isLostInsert = isLost && write.isNew && !hadConflict
    entry.lostInsertCount = isLostInsert ? entry.lostInsertCount + 1 : 0

    this.recordPurpose(write)
  }

  /**
   * Reads the rows of writes in doubt to find out whether they were executed. An entry gets another round only if its write certainly had
   * no effect: a forced release that is applied twice would remove the next holder.
   */
  private async settleInDoubt(planned: readonly PlannedWrite[], doubts: ReadonlyMap<string, Doubt>): Promise<void> {
    const inDoubt = planned.filter(({ key }) => doubts.has(key))
    const served = await this.read(inDoubt.map(({ entry }) => entry)).catch(() => [])
    const rows = new Map(served.map(([{ key }, row]) => [key, row]))
    for (const { entry, key, result } of inDoubt) {
      const row = rows.get(key)
      const doubt = doubts.get(key) as Doubt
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

function isUrgent({ job }: BatchEntry): boolean {
  return job.operations.urgentCount > 0
}

function countReleases({ job }: BatchEntry): number {
  return job.operations.urgentCount - job.operations.renewalCount
}

function getPurpose({ entry, newToken, messages }: PlannedWrite): UpdatePurpose {
  if (entry.job.operations.renewalCount > 0) return 'renewal'
  // A process that takes a free lock for itself notifies no waiter, and is not urgent. All processes may have planned the same, and they
  // see no newer state while their reservations are refused.
  const passesLockToWaiter = newToken !== undefined && messages.length > 0
  return passesLockToWaiter ? 'handoff' : 'other'
}

/** Whether other processes also update a row that has just been read, judging by its previous copy. */
function seemsContended({ version, document, isReserved }: ReadRow, previous: CachedRow | undefined, nowMs: number): boolean {
  if (isReserved) return true
  const hasChanged = previous !== undefined && previous.version !== version
  if (!hasChanged) return false
  const mayHaveWaiters = document !== undefined && document.queue !== null
  return mayHaveWaiters || nowMs - previous.seenAtMs < CONTENTION_MS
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
