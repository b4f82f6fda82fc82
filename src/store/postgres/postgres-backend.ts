/**
 * The engine for a table in PostgreSQL. A change is one statement, which has no effect if another process was faster. No transaction stays
 * open between statements, so any pooler will do.
 *
 * The process that last changed a name remembers its text, and need not read it for the next change.
 */

import { sleep } from '../../util/async/timeout.js'
import { mapYielding } from '../../util/async/yielding.js'
import { BoundedMap } from '../../util/collections/bounded-map.js'
import { systemClock } from '../../util/time/clock.js'
import type {
  BackendListener,
  DocumentBackend,
  DocumentPage,
  DocumentSnapshot,
  DocumentUpdate,
  SessionMessage,
} from '../documents/backend.js'
import { closedFailure, StoreFailure, type StoreFilter } from '../store.js'
import type { DriverConnection, PostgresDriver, PostgresRow } from './driver-connection.js'
import { isTransactionConflict, translatePostgresError } from './failures.js'
import { KeyedBatcher } from './keyed-batcher.js'
import { getColumn, LIST_PAGE_SIZE, type LockableRow, type LockTable, type RowWrite } from './lock-table.js'
import { getChannelName, NotificationListener } from './notification-listener.js'
import { prepareTable } from './prepare-table.js'
import { Pruner } from './pruner.js'
import { ReconnectingConnection } from './reconnecting-connection.js'
import { ServerClock } from './server-clock.js'

/** How often a change is tried while others are faster. */
const MOST_ROUNDS = 100
/** After this time without an answer, {@link PostgresBackend.lastError} says so. */
const SILENT_MS = 500
/** How many texts are remembered. */
const REMEMBERED = 10_000

export interface PostgresSettings {
  readonly driver: PostgresDriver
  /** For the connection on which messages arrive. Undefined: {@link driver}. */
  readonly listenDriver: PostgresDriver | undefined
  readonly table: LockTable
  readonly create: boolean
  readonly prefix: string
}

/** What this process remembers of a row. */
interface CachedRow {
  /** 0: there is no row. */
  readonly version: number
  /** The first line of the text. */
  readonly state: string | undefined
  /** The second line; undefined: it was not read. */
  readonly queue: string | null | undefined
  /** Other processes change it too, so it has to be read before each change. */
  readonly isContended: boolean
}

const UNKNOWN: CachedRow = { version: 0, state: undefined, queue: null, isContended: true }

/** One call of {@link DocumentBackend.update}. */
interface UpdateJob {
  readonly firstLineOnly: boolean
  readonly apply: (present: DocumentSnapshot) => DocumentUpdate<unknown>
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

/** The jobs of one name in a batch. */
interface BatchEntry {
  readonly key: string
  readonly jobs: readonly UpdateJob[]
  /** All jobs need only the first line of the text. */
  readonly firstLineOnly: boolean
  isGuarded: boolean
  /**
   * The version at which a guard refused the change. If the next attempt is refused at the same version, no other process was faster: a
   * transaction guards the name.
   */
  guardedAtVersion?: number | undefined
}

interface PlannedWrite extends RowWrite {
  readonly entry: BatchEntry
  readonly results: readonly unknown[]
}

export class PostgresBackend implements DocumentBackend {
  readonly detectsProcessExit = false
  readonly hasMonotonicClock = false
  private failure: StoreFailure | undefined
  private readonly link: ReconnectingConnection
  private readonly ears: NotificationListener
  private known = new BoundedMap<string, CachedRow>(REMEMBERED)
  private readonly time = new ServerClock()
  private readonly lanes = new KeyedBatcher<UpdateJob>((batch) =>
    this.run(batch.map(([key, jobs]) => ({ key, jobs, firstLineOnly: jobs.every((job) => job.firstLineOnly), isGuarded: false }))),
  )
  private readonly pruning: Pruner
  private closed = false

  constructor(private readonly settings: PostgresSettings) {
    const { driver, listenDriver: listen, table } = settings
    const told = (error: unknown) => this.explain(error)
    const events = {
      onConnected: (session: DriverConnection) => this.opened(session),
      onNotification: (channel: string, text: string) => this.ears.onNotification(channel, text, this.link),
      onConnectionLost: (error: Error) => this.lost(error),
    }
    this.link = new ReconnectingConnection(driver.connect, events, told)
    this.pruning = new Pruner(table, (text) => this.link.query(text))
    this.ears = new NotificationListener(this.link, (listen ?? driver).connect, listen !== undefined, told)
  }

  get lastError(): StoreFailure | undefined {
    const { unresponsiveMs: silentMs } = this.link
    if (silentMs < SILENT_MS) return this.failure
    return this.explain(new Error(`no answer for ${(silentMs / 1_000).toFixed(1)} s`))
  }

  get canNotify(): boolean {
    return this.ears.receivesNotifications !== false
  }

  readonly guardRow = (name: string): LockableRow => {
    const { table, prefix } = this.settings
    const key = keyOf(prefix + name)
    const isLocked = () =>
      this.ask(table.isGuardedSql, key).then(
        (rows) => rows.length > 0,
        // The row was changed meanwhile, so its state is unknown.
        (error) => isTransactionConflict(error) || Promise.reject(error),
      )
    return { table: table.qualifiedName, key, isLocked }
  }

  get maxClockLagMs(): number {
    return this.time.isSynchronized ? this.time.maxLagMs : 0
  }

  toLocalTime(timeMs: number): number {
    return this.time.toLocalTime(timeMs)
  }

  update<Result>(name: string, step: (present: DocumentSnapshot) => DocumentUpdate<Result>, firstLine = false): Promise<Result> {
    if (this.closed) return Promise.reject(closedFailure())
    return new Promise<Result>((resolve, reject) => {
      this.lanes.add(keyOf(this.settings.prefix + name), {
        apply: step,
        firstLineOnly: firstLine,
        resolve: resolve as (result: unknown) => void,
        reject,
      })
    })
  }

  async list({ name, prefix = '' }: StoreFilter, mark: string, from?: string): Promise<DocumentPage> {
    const { table, prefix: own } = this.settings
    const key = keyOf(own + (name ?? prefix))
    const [first, ...rows] = await this.ask(
      name === undefined ? table.listPageSql : table.listOneSql,
      JSON.stringify([mark, key, from ?? key]),
    )
    const next = rows.length > LIST_PAGE_SIZE ? getColumn(rows.pop(), 'name') : undefined
    const texts = await mapYielding(rows, (row) => ({
      name: nameOf(getColumn(row, 'name')).slice(own.length),
      document: joined(getColumn(row, 'state'), row.queue),
    }))
    return { nowMs: Number(getColumn(first, 'state')), entries: texts, isListening: () => true, nextCursor: next }
  }

  async listen(session: string, listener: BackendListener): Promise<() => Promise<void>> {
    await this.ears.listen(session, listener)
    this.pruning.start()
    return () => this.ears.unlisten(session, listener)
  }

  watchSessions(): void {}

  async checkForExits(): Promise<boolean> {
    return false
  }

  async close(): Promise<void> {
    this.closed = true
    this.pruning.close()
    this.ears.close()
    this.link.close()
  }

  private async ask(text: string, parameter: string): Promise<readonly PostgresRow[]> {
    try {
      const rows = await this.link.query(text, parameter).catch((error) => {
        // Somebody has dropped the table. The new connection creates it again.
        const isGone = error instanceof StoreFailure && error.replyCode === '42P01' && this.settings.create
        return isGone ? this.link.query(text, parameter) : Promise.reject(error)
      })
      this.failure = undefined
      return rows
    } catch (error) {
      if (error instanceof StoreFailure && error.kind === 'unreachable' && !this.closed) this.failure = error
      throw error
    }
  }

  private async run(entries: readonly BatchEntry[]): Promise<void> {
    let left = entries
    try {
      for (let round = 0; left.length > 0; round++) {
        if (round === MOST_ROUNDS) throw new StoreFailure('unreachable', `PostgreSQL: others were faster ${MOST_ROUNDS} times`)
        if (round > 2) await sleep(systemClock, Math.random() * 2 * round)
        left = await this.attempt(left)
      }
    } catch (error) {
      for (const { jobs } of left) for (const { reject } of jobs) reject(error)
    }
  }

  /** Returns the entries that have to be tried again. */
  private async attempt(entries: readonly BatchEntry[]): Promise<BatchEntry[]> {
    const again: BatchEntry[] = []
    const planned: PlannedWrite[] = []
    const unread = this.time.isSynchronized ? entries.filter((entry) => !this.knows(entry)) : entries
    if (unread.length > 0) await this.read(unread)
    for (const entry of entries) {
      const isFresh = unread.includes(entry)
      const plan = this.plan(entry)
      if (plan === undefined) continue
      if (plan.state !== undefined) planned.push(plan as PlannedWrite)
      // If nothing is to be written, the reply must be based on what was just read, not on what was remembered.
      else if (isFresh) settle(entry, plan.results)
      else {
        again.push(entry)
        this.distrust(entry.key)
      }
    }
    if (planned.length > 0) again.push(...(await this.write(planned)))
    return again
  }

  private knows({ key, firstLineOnly: firstLine }: BatchEntry): boolean {
    const known = this.known.get(key)
    return known?.isContended === false && (firstLine || known.queue !== undefined)
  }

  private async read(entries: readonly BatchEntry[]): Promise<void> {
    const sentMs = systemClock.now()
    const [first, ...rows] = await this.ask(
      this.settings.table.readSql,
      JSON.stringify(entries.map(({ key, firstLineOnly: firstLine }) => [key, firstLine ? '' : 'all'])),
    )
    this.time.recordSample(Number(getColumn(first, 'number')), sentMs)
    const found = new Map(rows.map((row) => [getColumn(row, 'name'), row]))
    for (const { key, firstLineOnly: firstLine } of entries) {
      const before = this.known.get(key)
      const version = Number(getColumn(found.get(key), 'number'))
      const { state, queue = null } = found.get(key) ?? {}
      const isShared = before !== undefined && before.version !== version
      this.known.set(key, { version, state: state ?? undefined, queue: firstLine ? undefined : queue, isContended: isShared })
    }
  }

  /** Applies the steps to the text. Undefined: one of them threw, and all jobs were rejected. */
  private plan(entry: BatchEntry): (Omit<PlannedWrite, 'state'> & { readonly state: string | null | undefined }) | undefined {
    const known = this.known.get(entry.key) ?? UNKNOWN
    const nowMs = this.time.now()
    const messages: SessionMessage[] = []
    const results: unknown[] = []
    const before = known.state === undefined ? undefined : joined(known.state, entry.firstLineOnly ? null : known.queue)
    let text: string | null | undefined
    let rightUntilMs = Number.POSITIVE_INFINITY
    let endsMs = Number.POSITIVE_INFINITY
    let newToken: number | undefined
    try {
      for (const { apply: step } of entry.jobs) {
        const present = text === undefined ? before : (text ?? undefined)
        const change = step({ document: present, nowMs, isListening: () => true, isGuarded: entry.isGuarded })
        results.push(change.result)
        messages.push(...change.messages)
        if (change.document !== undefined) text = change.document
        endsMs = change.expiresAtMs
        rightUntilMs = Math.min(rightUntilMs, change.writeDeadlineMs)
        newToken = change.newToken ?? newToken
      }
    } catch (error) {
      for (const { reject } of entry.jobs) reject(error)
      return undefined
    }
    const told = messages.map((message) => [getChannelName(message.session), message.payload] as const)
    // A random first version, so that nobody mistakes the row for an earlier one that was deleted.
    const version = known.version === 0 ? -Math.ceil(Math.random() * 2 ** 48) : known.version
    const [line, queue = null] = text?.split('\n') ?? []
    const state = { state: text === null ? null : line, queue: entry.firstLineOnly ? undefined : queue }
    return {
      entry,
      key: entry.key,
      expectedVersion: version,
      isNew: known.version === 0,
      results,
      ...state,
      expiresAtMs: endsMs,
      writeDeadlineMs: rightUntilMs,
      newToken,
      messages: told,
    }
  }

  private async write(planned: readonly PlannedWrite[]): Promise<BatchEntry[]> {
    const { table } = this.settings
    const sentMs = systemClock.now()
    const step = Math.ceil(Math.random() * 1_000)
    const [row] = await this.ask(table.writeSql, table.encodeWriteParameter(planned, step)).catch((error) => {
      for (const { key } of planned) this.distrust(key)
      if (isTransactionConflict(error)) return []
      throw error
    })
    if (row === undefined) return planned.map(({ entry }) => entry)
    this.time.recordSample(Number(getColumn(row, 'now')), sentMs)
    const [done, guarded] = ['done', 'guarded'].map((column) => new Set(JSON.parse(getColumn(row, column)) as string[])) as [
      Set<string>,
      Set<string>,
    ]
    const again: BatchEntry[] = []
    for (const { entry, key, expectedVersion: before, state: text, queue, results } of planned) {
      const { version, queue: formerQueue, isContended: isShared } = this.known.get(key) ?? UNKNOWN
      if (done.has(key)) {
        this.known.set(key, {
          version: version === 0 ? before : before + step,
          state: text ?? undefined,
          queue: queue === undefined ? formerQueue : queue,
          isContended: isShared,
        })
        settle(entry, results)
        continue
      }
      this.distrust(key)
      entry.isGuarded = guarded.has(key) && entry.guardedAtVersion === version
      entry.guardedAtVersion = guarded.has(key) ? version : undefined
      again.push(entry)
    }
    return again
  }

  /** Makes sure that the text is read before the next change. */
  private distrust(key: string): void {
    const known = this.known.get(key)
    if (known !== undefined) this.known.set(key, { ...known, isContended: true })
  }

  private async opened(session: DriverConnection): Promise<void> {
    await prepareTable(session, this.settings.table, this.settings.create)
    await this.ears.onConnected(session, this.link)
  }

  private lost(error: Error): void {
    // Statements under way may have been carried out, and others may have changed texts since.
    this.known = new BoundedMap(REMEMBERED)
    this.ears.onConnectionLost(error, this.link)
  }

  private explain(error: unknown): StoreFailure {
    const { driver, table } = this.settings
    return translatePostgresError(error, driver.address, table)
  }
}

function settle({ jobs }: BatchEntry, results: readonly unknown[]): void {
  for (const [i, { resolve }] of jobs.entries()) resolve(results[i])
}

function joined(line: string, queue: string | null | undefined): string {
  return queue ? `${line}\n${queue}` : line
}

/** Escapes a name as in JSON, because PostgreSQL refuses texts with a NUL. */
function keyOf(name: string): string {
  return JSON.stringify(name).slice(1, -1)
}

function nameOf(key: string): string {
  return JSON.parse(`"${key}"`)
}
