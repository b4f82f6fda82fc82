/**
 * The backend of the PostgreSQL store: keeps lock documents in a table, with optimistic concurrency control. Each update is one statement,
 * which has no effect if another process changed the row first. No transaction spans statements, so any connection pooler works.
 *
 * The process that last updated a row caches its document, and can skip the read before its next update. A name that is probably free is
 * granted without a read, and the server checks that it is.
 */

import { randomInt } from 'node:crypto'
import { sleep } from '../../util/async/timeout.js'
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
import { fromKey, toKey } from '../documents/keys.js'
import { CLOCK_LAG_TOLERANCE_MS } from '../rules/lock-state-machine.js'
import { closedFailure, StoreFailure, type StoreFilter } from '../store.js'
import { isTransactionConflict, isValueError } from './failures.js'
import { KeyedBatcher } from './keyed-batcher.js'
import { getColumn, LIST_PAGE_SIZE, type LockableRow } from './lock-table.js'
import { getChannelName } from './notification-listener.js'
import { Pruner } from './pruner.js'
import { decodeWriteResult, encodeWrites, type RowWrite } from './row-writes.js'
import { ServerClock } from './server-clock.js'
import { type PostgresSettings, StoreConnections } from './store-connections.js'

/** How many times an update is attempted while it conflicts with other processes. */
const MAX_ATTEMPTS = 100
/** The longest delay between two attempts. */
const MAX_RETRY_DELAY_MS = 500
const CACHE_SIZE = 10_000

/** A row as this process last read or wrote it. */
interface CachedRow {
  /** 0 if the row does not exist. */
  readonly version: number
  /** The first line of the document. */
  readonly state: string | undefined
  /** The second line of the document, or undefined if it was not read. */
  readonly queue: string | null | undefined
  /** Other processes also update the row, so it must be read before each update. */
  readonly isContended: boolean
  /** When the whole document expires. Known only if this process wrote both lines. */
  readonly expiresAtMs: number | undefined
}

const MISSING_ROW: CachedRow = { version: 0, state: undefined, queue: null, isContended: false, expiresAtMs: undefined }

/** One call of {@link DocumentBackend.update}. */
interface UpdateJob {
  readonly firstLineOnly: boolean
  readonly apply: (snapshot: DocumentSnapshot) => DocumentUpdate<unknown>
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

/** The jobs for one lock name in a batch. */
interface BatchEntry {
  readonly key: string
  readonly jobs: readonly UpdateJob[]
  /** Whether all jobs need only the first line of the document. */
  readonly firstLineOnly: boolean
  isGuarded: boolean
  /** The last write that conflicted would have renewed a lease or passed the lock on, so others are waiting for it. */
  isUrgent: boolean
  /** The jobs have been resolved or rejected, and must not be applied again. */
  isSettled: boolean
  /**
   * The row version at which the write last found the guard row locked. If the next attempt finds it locked at the same version, the cause
   * was not a concurrent update: a user's transaction is guarding the lock.
   */
  guardedAtVersion?: number | undefined
  /** What the last read found out about the waiters' connections. It is not cached, because no write verifies it. */
  checkedKeys?: string | null | undefined
}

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
  readonly detectsProcessExit = false
  readonly hasMonotonicClock = false
  private readonly connections: StoreConnections
  private cache = new BoundedMap<string, CachedRow>(CACHE_SIZE)
  private readonly serverClock = new ServerClock()
  private readonly batcher = new KeyedBatcher<UpdateJob>((batch, keepOnly) => {
    const entries = batch.map(([key, jobs]) => createEntry(key, jobs))
    return this.runBatch(entries, keepOnly)
  })
  private readonly pruner: Pruner
  private closed = false

  constructor(private readonly settings: PostgresSettings) {
    this.connections = new StoreConnections(settings, () => this.onConnectionLost())
    this.pruner = new Pruner(settings.table, (sql) => this.connections.connection.query(sql))
  }

  get lastError(): StoreFailure | undefined {
    return this.connections.lastError
  }

  get lastReplyAtMs(): number | undefined {
    return this.connections.lastReplyAtMs
  }

  get canNotify(): boolean {
    return this.connections.canNotify
  }

  get canAcquireBeforeSubscribe(): boolean {
    return this.connections.canAcquireBeforeSubscribe
  }

  readonly guardRow = (name: string): LockableRow => {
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
      this.batcher.add(toKey(this.settings.prefix + name), { apply, firstLineOnly, resolve: resolve as (result: unknown) => void, reject })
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

  watchSessions(): void {}

  async checkForExits(): Promise<boolean> {
    return false
  }

  async close(): Promise<void> {
    this.closed = true
    this.connections.close()
  }

  private async runBatch(entries: readonly BatchEntry[], keepOnly?: (keys: readonly string[]) => void): Promise<void> {
    const startedMs = systemClock.now()
    let remaining = entries
    try {
      for (let round = 0; remaining.length > 0; round++) {
        if (round === MAX_ATTEMPTS) throw new StoreFailure('unreachable', `PostgreSQL: ${MAX_ATTEMPTS} conflicting updates in a row`)
        if (round > 2) {
          keepOnly?.(remaining.map(({ key }) => key))
          await waitToRetry(remaining, round, systemClock.now() - startedMs)
        }
        remaining = await this.attempt(remaining, round === 0)
      }
    } catch (error) {
      const unsettled = remaining.filter(({ isSettled }) => !isSettled)
      const parts = isValueError(error) ? splitBatch(unsettled) : undefined
      if (parts === undefined) for (const entry of unsettled) rejectJobs(entry, error)
      else for (const part of parts) await this.runBatch(part)
    }
  }

  /** Reads, applies and writes one round of updates. Returns the entries that must be retried. */
  private async attempt(entries: readonly BatchEntry[], isFirst: boolean): Promise<BatchEntry[]> {
    const planned: PlannedWrite[] = []
    const unread: BatchEntry[] = []
    const mayUseCache = isFirst && this.serverClock.isSynchronized
    for (const entry of entries) {
      const write = mayUseCache ? this.planWithoutRead(entry) : undefined
      if (write !== undefined) planned.push(write)
      else if (!entry.isSettled) unread.push(entry)
    }
    for (const [entry, row] of unread.length > 0 ? await this.read(unread) : []) {
      const plan = this.plan(entry, row)
      if (isWrite(plan)) planned.push(plan)
      else if (plan !== undefined) resolveJobs(entry, plan.results)
    }
    return planned.length > 0 ? this.write(planned) : []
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
    if (cached?.isContended !== false) return undefined
    if (!entry.firstLineOnly && (cached.queue === undefined || this.connections.keys.needsCheck(cached.queue))) return undefined
    const plan = this.plan(entry, cached)
    return isWrite(plan) ? plan : undefined
  }

  private async read(entries: readonly BatchEntry[]): Promise<[BatchEntry, CachedRow][]> {
    let sentMs = 0
    const sql = () => {
      // Taken here, so that the time to connect does not count as part of the round trip.
      sentMs = systemClock.now()
      return this.settings.table.current[this.connections.keys.isEnabled ? 'readAndCheckSql' : 'readSql']
    }
    const parameter = JSON.stringify(entries.map(({ key, firstLineOnly }) => [key, firstLineOnly ? '' : 'all']))
    const [timeRow, ...rows] = await this.connections
      .query(sql, parameter)
      .catch((error) => (this.connections.keys.disableIfRefused(error) ? this.connections.query(sql, parameter) : Promise.reject(error)))
    this.serverClock.recordSample(Number(getColumn(timeRow, 'number')), sentMs)
    const rowsByKey = new Map(rows.map((row) => [getColumn(row, 'name'), row]))
    return entries.map((entry) => {
      const { key, firstLineOnly } = entry
      const previous = this.cache.get(key)
      const version = Number(getColumn(rowsByKey.get(key), 'number'))
      const { state, queue = null, checked } = rowsByKey.get(key) ?? {}
      entry.checkedKeys = checked
      const isContended = previous !== undefined && previous.version !== version
      const row = { version, state: state ?? undefined, queue: firstLineOnly ? undefined : queue, isContended, expiresAtMs: undefined }
      this.cache.set(key, row)
      return [entry, row]
    })
  }

  private createSnapshot({ isGuarded, checkedKeys }: BatchEntry, document: string | undefined, nowMs: number): DocumentSnapshot {
    const clockLagMs = this.serverClock.getMaxLagMs(nowMs)
    const estimateMs = document === undefined ? this.serverClock.estimate() : 0
    // While the reply to the read was waiting to be processed, the name may have been granted and its rows deleted.
    const minTokenMs = estimateMs - nowMs < CLOCK_LAG_TOLERANCE_MS ? 0 : estimateMs
    const connections = this.connections.keys.toConnections(checkedKeys)
    return { document, nowMs, clockLagMs, minTokenMs, isListening: () => true, isGuarded, connections }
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

  /** Returns the entries that must be retried. The statement is safe to repeat, because it depends on the version or expiry of each row. */
  private async write(planned: readonly PlannedWrite[]): Promise<BatchEntry[]> {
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
      if (isTransactionConflict(error) && lostAttempt === undefined) return []
      throw error
    })
    const { nowMs, versions, guarded } = decodeWriteResult(planned, row)
    if (nowMs !== undefined) this.serverClock.recordSample(nowMs, sentMs)
    const skipped: PlannedWrite[] = []
    for (const write of planned) {
      const { entry, key, base } = write
      const version = versions.get(key)
      if (version !== undefined) {
        this.cache.set(key, toCachedRow(write, version))
        resolveJobs(entry, write.results)
        continue
      }
      this.invalidate(key)
      entry.isGuarded = guarded.has(key) && entry.guardedAtVersion === base.version
      entry.guardedAtVersion = guarded.has(key) ? base.version : undefined
      entry.isUrgent = entry.firstLineOnly || write.newToken !== undefined
      skipped.push(write)
    }
    this.pruner.onWrite(planned.filter(({ key, expectedVersion }) => versions.get(key) === expectedVersion).length)
    const inDoubt = lostAttempt === undefined ? [] : skipped.filter(({ freeAtMs }) => freeAtMs === undefined)
    if (lostAttempt !== undefined && inDoubt.length > 0) await this.settleInDoubt(inDoubt, versionStep, lostAttempt)
    return skipped.map(({ entry }) => entry).filter(({ isSettled }) => !isSettled)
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

  /** Forces a read of the row before its next update. */
  private invalidate(key: string): void {
    const cached = this.cache.get(key)
    if (cached !== undefined) this.cache.set(key, { ...cached, isContended: true, expiresAtMs: undefined })
  }

  private onConnectionLost(): void {
    // In-flight statements may have been executed, and other processes may have updated rows since.
    this.cache = new BoundedMap(CACHE_SIZE)
    // The next connection may lead to another server, with another clock.
    this.serverClock.invalidate()
  }
}

function createEntry(key: string, jobs: readonly UpdateJob[]): BatchEntry {
  return { key, jobs, firstLineOnly: jobs.every((job) => job.firstLineOnly), isGuarded: false, isUrgent: false, isSettled: false }
}

/**
 * Only one of the processes that update a row at the same time succeeds. The delay grows with the time already spent, or hundreds of waiters
 * would do little but invalidate each other's reads.
 */
function waitToRetry(entries: readonly BatchEntry[], round: number, elapsedMs: number): Promise<void> {
  const maxDelayMs = entries.some(({ isUrgent }) => isUrgent) ? 2 * round : Math.min(elapsedMs, MAX_RETRY_DELAY_MS)
  // The caller awaits the update, and nothing else may be keeping the process alive.
  return withProcessAlive(() => sleep(systemClock, Math.random() * maxDelayMs))
}

function isWrite(plan: Plan | undefined): plan is PlannedWrite {
  return plan?.state !== undefined
}

function toCachedRow({ base, state, queue, expiresAtMs }: PlannedWrite, version: number): CachedRow {
  const { isContended } = base
  if (queue === undefined) return { version, state: state ?? undefined, queue: base.queue, isContended, expiresAtMs: undefined }
  return { version, state: state ?? undefined, queue, isContended, expiresAtMs }
}

/** Halves a batch, to find the job whose value the server rejects. Returns undefined if there is only one job. */
function splitBatch(entries: readonly BatchEntry[]): BatchEntry[][] | undefined {
  const halve = <T>(items: readonly T[]) => [items.slice(0, items.length >> 1), items.slice(items.length >> 1)]
  if (entries.length > 1) return halve(entries)
  const [entry] = entries
  return entry !== undefined && entry.jobs.length > 1 ? halve(entry.jobs).map((jobs) => [createEntry(entry.key, jobs)]) : undefined
}

function resolveJobs(entry: BatchEntry, results: readonly unknown[]): void {
  entry.isSettled = true
  for (const [i, { resolve }] of entry.jobs.entries()) resolve(results[i])
}

function rejectJobs(entry: BatchEntry, error: unknown): void {
  entry.isSettled = true
  for (const { reject } of entry.jobs) reject(error)
}

function joinDocument(firstLine: string, queue: string | null | undefined): string {
  return queue ? `${firstLine}\n${queue}` : firstLine
}
