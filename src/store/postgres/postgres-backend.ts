/**
 * The backend of the PostgreSQL store: keeps lock documents in a table, with optimistic concurrency control. Each update is one statement,
 * which has no effect if another process changed the row first. No transaction spans statements, so any connection pooler works.
 *
 * The process that last updated a row caches its document, and can skip the read before its next update. A name that is probably free is
 * granted without a read, and the server checks that it is.
 */

import { randomInt } from 'node:crypto'
import { mapYielding } from '../../util/async/yielding.js'
import { BoundedMap } from '../../util/collections/bounded-map.js'
import { withProcessAlive } from '../../util/process/keep-alive.js'
import { systemClock } from '../../util/time/clock.js'
import type {
  BackendListener,
  DocumentBackend,
  DocumentPage,
  DocumentSnapshot,
  DocumentUpdate,
  SessionMessage,
} from '../documents/backend.js'
import { isReservationActive } from '../documents/contention.js'
import { fromKey, toKey } from '../documents/keys.js'
import { CLOCK_LAG_TOLERANCE_MS } from '../rules/lock-state-machine.js'
import { closedFailure, type GuardRow, type StoreFailure, type StoreFilter } from '../store.js'
import {
  type BatchEntry,
  createEntry,
  hasRenewal,
  recordRound,
  rejectJobs,
  resolveJobs,
  splitBatch,
  type UpdateJob,
} from './batch-entry.js'
import { getChannelName } from './connection/notification-listener.js'
import { type PostgresSettings, StoreConnections } from './connection/store-connections.js'
import { isTransactionConflict, isValueError } from './failures.js'
import { KeyedBatcher } from './keyed-batcher.js'
import { ServerClock } from './server-clock.js'
import { getColumn, LIST_PAGE_SIZE } from './table/lock-table.js'
import { Pruner } from './table/pruner.js'
import { splitReservation } from './table/row-reservations.js'
import { decodeWriteResult, encodeWrites, type RowWrite } from './table/row-writes.js'

/** For one round trip after a write, and at least this long, the cached copy of a contended row is about as recent as a read would be. */
const RECENT_WRITE_MS = 2
const CACHE_SIZE = 10_000

/** A row as this process last read or wrote it. */
interface CachedRow {
  /** 0 if the row does not exist. */
  readonly version: number
  /** The first line of the document. */
  readonly state: string | undefined
  /** The second line of the document, or undefined if it was not read. */
  readonly queue: string | null | undefined
  /** Other processes also update the row, so this copy is soon outdated. */
  readonly isContended: boolean
  /** When the whole document expires. Known only if this process wrote both lines. */
  readonly expiresAtMs: number | undefined
  /** The row had an active reservation when it was read. */
  readonly isReserved?: boolean
  /** Until this local time, the row need not be read even if it is contended. */
  readonly recentUntilMs?: number | undefined
}

const MISSING_ROW: CachedRow = { version: 0, state: undefined, queue: null, isContended: false, expiresAtMs: undefined }

interface PlannedWrite extends RowWrite {
  readonly entry: BatchEntry
  /** The row that the jobs were applied to. */
  readonly base: CachedRow
  readonly results: readonly unknown[]
  readonly operationCount: number
}

/** The outcome of an entry's jobs. `state` is undefined if they changed nothing. */
type Plan = Omit<PlannedWrite, 'state'> & { readonly state: string | null | undefined }

export class PostgresBackend implements DocumentBackend {
  readonly hasMonotonicClock = false
  private readonly connections: StoreConnections
  private cache = new BoundedMap<string, CachedRow>(CACHE_SIZE)
  private readonly serverClock = new ServerClock()
  private readonly batcher = new KeyedBatcher<UpdateJob>((batch, keepOnly) => {
    const entries = batch.map(([key, jobs]) => createEntry(key, jobs))
    return this.runBatch(entries, keepOnly)
  })
  /** For each key whose update waits for its next round, a function that ends the wait. */
  private readonly pauses = new Map<string, () => void>()
  private readonly pruner: Pruner
  private lastConflictAtMs = Number.NEGATIVE_INFINITY
  private closed = false

  constructor(private readonly settings: PostgresSettings) {
    this.connections = new StoreConnections(settings, () => this.onConnectionLost())
    this.pruner = new Pruner(settings.table, (sql) => this.connections.connection.query(sql))
  }

  get lastError(): StoreFailure | undefined {
    const { lastError } = this.connections
    // With a stricter isolation level, a healthy server reports a lost round as an error.
    return isTransactionConflict(lastError) ? undefined : lastError
  }

  get lastReplyAtMs(): number | undefined {
    const { lastReplyAtMs } = this.connections
    return lastReplyAtMs === undefined ? undefined : Math.max(lastReplyAtMs, this.lastConflictAtMs)
  }

  get canNotify(): boolean {
    return this.connections.canNotify
  }

  get canAcquireBeforeSubscribe(): boolean {
    return this.connections.canAcquireBeforeSubscribe
  }

  readonly guardRow = (name: string): GuardRow => {
    const { table, prefix } = this.settings
    const key = toKey(prefix + name)
    const isLocked = () =>
      this.connections
        .query(() => table.current.isGuardedSql, key)
        .then(
          (rows) => rows.length > 0,
          // The row was updated concurrently, so its state is unknown.
          (error) => isTransactionConflict(error) || Promise.reject(error),
        )
    return { table: table.current.qualifiedName, key, isLocked }
  }

  toLocalTime(timeMs: number): number {
    return this.serverClock.toLocalTime(timeMs)
  }

  update<Result>(name: string, apply: (snapshot: DocumentSnapshot) => DocumentUpdate<Result>, firstLineOnly = false): Promise<Result> {
    if (this.closed) return Promise.reject(closedFailure())
    this.connections.resume()
    return new Promise<Result>((resolve, reject) => {
      const key = toKey(this.settings.prefix + name)
      if (firstLineOnly) this.pauses.get(key)?.()
      this.batcher.add(key, { apply, firstLineOnly, resolve: resolve as (result: unknown) => void, reject })
    })
  }

  async list({ name, prefix = '' }: StoreFilter, marker: string, cursor?: string): Promise<DocumentPage> {
    const { table, prefix: storePrefix } = this.settings
    const key = toKey(storePrefix + (name ?? prefix))
    const sql = () => (name === undefined ? table.current.listPageSql : table.current.listOneSql)
    const [timeRow, ...rows] = await this.connections.query(sql, name === undefined ? [marker, key, cursor ?? key] : [marker, key])
    const nextCursor = rows.length > LIST_PAGE_SIZE ? getColumn(rows.pop(), 'name') : undefined
    const entries = await mapYielding(rows, (row) => ({
      name: fromKey(getColumn(row, 'name')).slice(storePrefix.length),
      document: joinDocument(getColumn(row, 'state'), row.queue),
    }))
    return { nowMs: Number(getColumn(timeRow, 'state')), entries, nextCursor }
  }

  listen(session: string, listener: BackendListener): Promise<() => Promise<void>> {
    return this.connections.listen(session, listener)
  }

  async close(): Promise<void> {
    this.closed = true
    this.connections.close()
    for (const resume of this.pauses.values()) resume()
  }

  private async runBatch(entries: readonly BatchEntry[], keepOnly?: (keys: readonly string[]) => void): Promise<void> {
    let remaining = entries
    try {
      for (let isFirst = true; remaining.length > 0; isFirst = false) {
        if (!isFirst) await this.prepareRetry(remaining, keepOnly)
        const startedMs = systemClock.now()
        await this.attempt(remaining, isFirst)
        for (const entry of remaining) if (!entry.isSettled) recordRound(entry, startedMs)
        remaining = remaining.filter(({ isSettled }) => !isSettled)
      }
    } catch (error) {
      const unsettled = remaining.filter(({ isSettled }) => !isSettled)
      const parts = isValueError(error) ? splitBatch(unsettled) : undefined
      if (parts === undefined) for (const entry of unsettled) rejectJobs(entry, error)
      else for (const part of parts) await this.runBatch(part)
    }
  }

  /** @param keepOnly absent for a part of a split batch, which takes no further jobs because they would overtake the other parts */
  private async prepareRetry(entries: readonly BatchEntry[], keepOnly?: (keys: readonly string[]) => void): Promise<void> {
    if (keepOnly !== undefined) this.addWaitingJobs(entries)
    const maxDelayMs = Math.min(...entries.map(({ contender }) => contender.getMaxDelayMs(systemClock.now())))
    if (maxDelayMs === 0) return
    const keys = entries.map(({ key }) => key)
    keepOnly?.(keys)
    // The caller awaits the update, and nothing else may be keeping the process alive.
    await withProcessAlive(() => this.pause(keys, Math.random() * maxDelayMs))
    if (keepOnly !== undefined) this.addWaitingJobs(entries)
  }

  /** Resolves after the delay, or when a renewal for one of the keys arrives. */
  private pause(keys: readonly string[], delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const resume = () => {
        timer.cancel()
        for (const key of keys) this.pauses.delete(key)
        resolve()
      }
      const timer = systemClock.after(delayMs, resume)
      for (const key of keys) this.pauses.set(key, resume)
    })
  }

  /** Lets later jobs share an entry's turn. Otherwise, a renewal would wait for that turn, and then for its own. */
  private addWaitingJobs(entries: readonly BatchEntry[]): void {
    for (const entry of entries) {
      // The transaction may have ended before the later jobs were submitted.
      const jobs = entry.isGuarded ? [] : this.batcher.takeWaiting(entry.key)
      entry.jobs = [...entry.jobs, ...jobs]
      entry.firstLineOnly &&= jobs.every((job) => job.firstLineOnly)
      if (hasRenewal(jobs)) entry.contender.setPurpose('renewal', systemClock.now(), entry.leaseEndMs - this.serverClock.now())
    }
  }

  /** Reads, applies and writes one round of updates. */
  private async attempt(entries: readonly BatchEntry[], isFirst: boolean): Promise<void> {
    const planned: PlannedWrite[] = []
    const unread: BatchEntry[] = []
    const mayUseCache = isFirst && this.serverClock.isSynchronized
    for (const entry of entries) {
      const write = mayUseCache ? this.planWithoutRead(entry) : undefined
      if (write !== undefined) planned.push(write)
      else if (!entry.isSettled) unread.push(entry)
    }
    if (unread.length > 0) planned.push(...(await this.planWithRead(unread)))
    if (planned.length > 0) await this.write(planned)
  }

  /** Settles the entries that change nothing, and omits those that have to wait for the reservation of another process. */
  private async planWithRead(entries: readonly BatchEntry[]): Promise<PlannedWrite[]> {
    const planned: PlannedWrite[] = []
    const contenders = entries.map(({ contender }) => contender)
    const reserves = contenders.some((one) => one.shouldReserve) && !contenders.some((one) => one.ignoresReservations)
    const reading = reserves ? this.reserve(entries) : this.read(entries)
    for (const [entry, row] of await reading.catch((error) => this.ignoreConflict(error))) {
      const plan = this.plan(entry, row)
      if (plan === undefined) continue
      if (isWrite(plan)) {
        if (reserves || !row.isReserved || entry.contender.ignoresReservations) planned.push(plan)
        else this.recordPurpose(plan)
      } else if (reserves && row.state !== undefined) {
        // Only a write ends the reservation.
        planned.push({ ...plan, state: row.state, queue: undefined, messages: [] })
      } else resolveJobs(entry, plan.results)
    }
    return planned
  }

  /** Taking a free lock is not a handoff: all processes may have planned that, and they see no newer state while they are refused. */
  private recordPurpose({ entry, newToken, messages, writeDeadlineMs }: PlannedWrite): void {
    const isHandoff = newToken !== undefined && messages.length > 0
    const purpose = hasRenewal(entry.jobs) ? 'renewal' : isHandoff ? 'handoff' : 'other'
    entry.leaseEndMs = writeDeadlineMs
    entry.contender.setPurpose(purpose, systemClock.now(), writeDeadlineMs - this.serverClock.now())
  }

  /**
   * Plans a write from the cached row, or a grant on the assumption that the name is free. Returns undefined if the row must be read, which
   * includes jobs that change nothing: only a write checks that the row is as assumed.
   */
  private planWithoutRead(entry: BatchEntry): PlannedWrite | undefined {
    const cached = this.cache.get(entry.key)
    // The token comes from this time. If the name's rows have been deleted, nothing else makes it greater than their last token.
    const nowMs = this.serverClock.estimate()
    const seemsFree = cached === undefined || (cached.expiresAtMs !== undefined && cached.expiresAtMs < nowMs)
    if (seemsFree && !entry.firstLineOnly) {
      if (!this.serverClock.isPrecise) return undefined
      const plan = this.plan(entry, MISSING_ROW, nowMs)
      // A single operation that grants a free lock is an acquisition. Unlike others, it may be applied again if its write is in doubt.
      if (!isWrite(plan) || plan.newToken === undefined || plan.operationCount > 1) return undefined
      // A row does not expire before the time of its last token, so the new token is greater than any that it replaces.
      const freeAtMs = Math.min(nowMs, plan.newToken / 1_000)
      // After the server's clock was set forward, the lease may have expired already.
      return { ...plan, isNew: cached === undefined, freeAtMs, writeDeadlineMs: plan.expiresAtMs }
    }
    return cached !== undefined && seemsCurrent(cached) ? this.planFromCache(entry, cached) : undefined
  }

  private planFromCache(entry: BatchEntry, cached: CachedRow): PlannedWrite | undefined {
    if (!entry.firstLineOnly && cached.queue === undefined) return undefined
    const plan = this.plan(entry, cached)
    return isWrite(plan) && !entry.needsCheckedKeys ? plan : undefined
  }

  private read(entries: readonly BatchEntry[]): Promise<[BatchEntry, CachedRow][]> {
    const requests = entries.map(({ key, firstLineOnly }) => [key, firstLineOnly ? '' : 'all'])
    return this.fetchRows(entries, 'read', requests)
  }

  /** Reserves and reads rows. Omits the entries whose reservation is refused. */
  private async reserve(entries: readonly BatchEntry[]): Promise<[BatchEntry, CachedRow][]> {
    const requests = entries.map(({ key, firstLineOnly, contender }) => ({
      name: key,
      firstLineOnly,
      ...contender.createRequest(systemClock.now(), this.serverClock.estimate()),
    }))
    const rows = await this.fetchRows(entries, 'reserve', requests)
    for (const entry of entries) entry.obstacle = 'reservation refused'
    for (const [entry, { version }] of rows) {
      entry.obstacle = undefined
      entry.contender.recordReservation()
      // Nothing but this reservation has changed the row.
      if (entry.guardedAtVersion === version - 1) entry.guardedAtVersion = version
    }
    return rows
  }

  private async fetchRows(
    entries: readonly BatchEntry[],
    statement: 'read' | 'reserve',
    requests: readonly object[],
  ): Promise<[BatchEntry, CachedRow][]> {
    let sentMs = 0
    const sql = () => {
      // Taken here, so that the time to connect does not count as part of the round trip.
      sentMs = systemClock.now()
      return this.settings.table.current[`${statement}${this.connections.keys.isEnabled ? 'AndCheck' : ''}Sql`]
    }
    const parameter = JSON.stringify(requests)
    const [timeRow, ...rows] = await this.connections
      .query(sql, parameter)
      .catch((error) => (this.connections.keys.disableIfRefused(error) ? this.connections.query(sql, parameter) : Promise.reject(error)))
    const nowMs = Number(getColumn(timeRow, 'number'))
    this.serverClock.recordSample(nowMs, sentMs)
    const rowsByKey = new Map(rows.map((row) => [getColumn(row, 'name'), row]))
    const served = entries.filter(({ key }) => rowsByKey.get(key)?.number !== null)
    return served.map((entry) => {
      const { key, firstLineOnly } = entry
      const previous = this.cache.get(key)
      const version = Number(getColumn(rowsByKey.get(key), 'number'))
      const { state: stored, queue = null, checked } = rowsByKey.get(key) ?? {}
      entry.checkedKeys = checked
      const [state, reservedUntilMs] = splitReservation(stored)
      const isReserved = isReservationActive(reservedUntilMs, nowMs)
      const isContended = isReserved || (previous !== undefined && previous.version !== version)
      const row = { version, state, queue: firstLineOnly ? undefined : queue, isContended, expiresAtMs: undefined, isReserved }
      this.cache.set(key, row)
      return [entry, row]
    })
  }

  private createSnapshot(entry: BatchEntry, document: string | undefined, nowMs: number): DocumentSnapshot {
    const clockLagMs = this.serverClock.getMaxLagMs(nowMs)
    const estimateMs = document === undefined ? this.serverClock.estimate() : 0
    // While the reply to the read was waiting to be processed, the name may have been granted and its rows deleted.
    const minTokenMs = estimateMs - nowMs < CLOCK_LAG_TOLERANCE_MS ? 0 : estimateMs
    const connections = this.connections.keys.toConnections(entry.checkedKeys, () => {
      entry.needsCheckedKeys = true
    })
    return { document, nowMs, clockLagMs, minTokenMs, isListening: () => true, isGuarded: entry.isGuarded, connections }
  }

  /** Applies the entry's jobs to the row's document. If one throws, rejects all of them and returns undefined. */
  private plan(entry: BatchEntry, base: CachedRow, nowMs = this.serverClock.now()): Plan | undefined {
    const sessionMessages: SessionMessage[] = []
    const results: unknown[] = []
    const original = base.state === undefined ? undefined : joinDocument(base.state, entry.firstLineOnly ? null : base.queue)
    let document: string | null | undefined
    let writeDeadlineMs = Number.POSITIVE_INFINITY
    let expiresAtMs = Number.POSITIVE_INFINITY
    let newToken: number | undefined
    let operationCount = 0
    try {
      for (const { apply } of entry.jobs) {
        const current = document === undefined ? original : (document ?? undefined)
        const update = apply(this.createSnapshot(entry, current, nowMs))
        results.push(update.result)
        sessionMessages.push(...update.messages)
        if (update.document !== undefined) document = update.document
        expiresAtMs = update.expiresAtMs
        writeDeadlineMs = Math.min(writeDeadlineMs, update.writeDeadlineMs)
        newToken = update.newToken ?? newToken
        operationCount += update.operationCount
      }
    } catch (error) {
      rejectJobs(entry, error)
      return undefined
    }
    const messages = sessionMessages.map((message) => [getChannelName(message.session), message.payload] as const)
    const isNew = base.version === 0
    // The initial version is random, so that a new row is never mistaken for another one with the same name.
    const expectedVersion = isNew ? -randomInt(1, 2 ** 48) : base.version
    const [firstLine, secondLine = null] = document?.split('\n') ?? []
    const state = document === null ? null : firstLine
    const queue = entry.firstLineOnly ? undefined : secondLine
    return {
      entry,
      base,
      results,
      operationCount,
      key: entry.key,
      expectedVersion,
      isNew,
      freeAtMs: undefined,
      state,
      queue,
      expiresAtMs,
      writeDeadlineMs,
      newToken,
      messages,
    }
  }

  /** Settles the entries that were written. The statement is safe to repeat, because it depends on the version or expiry of each row. */
  private async write(planned: readonly PlannedWrite[]): Promise<void> {
    const versionStep = Math.ceil(Math.random() * 1_000)
    let lostAttempt: StoreFailure | undefined
    const onRetry = (failure: StoreFailure) => {
      lostAttempt = failure
    }
    const [statement, parameters] = encodeWrites(planned, versionStep)
    let sentMs = 0
    const sql = () => {
      sentMs = systemClock.now()
      return this.settings.table.current.writeSql[statement]
    }
    const [row] = await this.connections.query(sql, parameters, onRetry).catch((error) => {
      for (const { key } of planned) this.invalidate(key)
      if (lostAttempt === undefined) return this.ignoreConflict(error)
      throw error
    })
    const { nowMs, versions, guarded } = decodeWriteResult(planned, row)
    if (nowMs !== undefined) this.serverClock.recordSample(nowMs, sentMs)
    const skipped: PlannedWrite[] = []
    for (const write of planned) {
      const { entry, key, base } = write
      const version = versions.get(key)
      if (version !== undefined) {
        this.cache.set(key, toCachedRow(write, version, sentMs))
        resolveJobs(entry, write.results)
        continue
      }
      this.invalidate(key)
      if (guarded.has(key) && !entry.isGuarded && (entry.guardedAtVersion ?? base.version) === base.version) entry.obstacle = 'guard'
      entry.isGuarded = guarded.has(key) && entry.guardedAtVersion === base.version
      entry.guardedAtVersion = guarded.has(key) ? base.version : undefined
      this.recordPurpose(write)
      skipped.push(write)
    }
    this.pruner.onWrite(planned.filter(({ key, expectedVersion }) => versions.get(key) === expectedVersion).length)
    const inDoubt = lostAttempt === undefined ? [] : skipped.filter(({ freeAtMs }) => freeAtMs === undefined)
    if (lostAttempt !== undefined && inDoubt.length > 0) await this.settleInDoubt(inDoubt, versionStep, lostAttempt)
  }

  /**
   * Settles the writes that had no effect when they were repeated. Either the lost attempt was executed or another process wrote first, so
   * the jobs must not be applied again: a forced release would remove the next holder. They fail unless the row is as they left it.
   */
  private async settleInDoubt(inDoubt: readonly PlannedWrite[], versionStep: number, failure: StoreFailure): Promise<void> {
    const rows = new Map(await this.read(inDoubt.map(({ entry }) => entry)).catch(() => Promise.reject(failure)))
    for (const { entry, expectedVersion, state, results } of inDoubt) {
      const row = rows.get(entry)
      if (row?.version === expectedVersion + versionStep && row.state === state) resolveJobs(entry, results)
      else rejectJobs(entry, failure)
    }
  }

  /** Treats a serialization failure or a deadlock as a reply without rows. */
  private ignoreConflict(error: unknown): never[] {
    if (!isTransactionConflict(error)) throw error
    this.lastConflictAtMs = systemClock.now()
    return []
  }

  /** Forces a read of the row before its next update. */
  private invalidate(key: string): void {
    const cached = this.cache.get(key)
    if (cached !== undefined) this.cache.set(key, { ...cached, isContended: true, expiresAtMs: undefined, recentUntilMs: undefined })
  }

  private onConnectionLost(): void {
    // In-flight statements may have been executed, and other processes may have updated rows since.
    this.cache = new BoundedMap(CACHE_SIZE)
    // The next connection may lead to another server, with another clock.
    this.serverClock.invalidate()
  }
}

function seemsCurrent({ isContended, recentUntilMs }: CachedRow): boolean {
  return !isContended || (recentUntilMs !== undefined && systemClock.now() < recentUntilMs)
}

function isWrite(plan: Plan | undefined): plan is PlannedWrite {
  return plan?.state !== undefined
}

function toCachedRow({ base, state, queue, expiresAtMs }: PlannedWrite, version: number, sentMs: number): CachedRow {
  const { isContended } = base
  const recentUntilMs = isContended ? systemClock.now() + Math.max(RECENT_WRITE_MS, systemClock.now() - sentMs) : undefined
  if (queue === undefined)
    return { version, state: state ?? undefined, queue: base.queue, isContended, expiresAtMs: undefined, recentUntilMs }
  return { version, state: state ?? undefined, queue, isContended, expiresAtMs, recentUntilMs }
}

function joinDocument(firstLine: string, queue: string | null | undefined): string {
  return queue ? `${firstLine}\n${queue}` : firstLine
}
