/** What the simulated databases share: the clock, the ways to lose writes, and the application's transactions with their row locks. */

import { toKey } from '../../../src/store/engine/documents/keys.js'
import { GRACE_RECORD_NAME } from '../../../src/store/engine/documents/server-identity.js'
import type { LockStore } from '../../../src/store/store.js'
import { type DataLoss, type History, NEVER } from '../history.js'
import type { StoreFault } from '../scenario.js'
import type { SimulatedStore } from '../store.js'
import type { Link, Steps } from '../world/network.js'
import type { Package } from '../world/package.js'
import { Throughput } from '../world/throughput.js'
import { EPOCH_MS, type World } from '../world/world.js'

const GRACE_KEY = toKey(GRACE_RECORD_NAME)
/** By how much a log that is not synced, a replica and a dump can be behind. */
const MAX_LAG_MS = { restart: 2_000, failover: 5_000, restore: 15_000 }

/** The data as it was at one time. */
interface Copy {
  readonly copiedAtMs: number
  readonly rows: ReadonlyMap<string, unknown>
  readonly guardRows: ReadonlyMap<string, number>
  /** The last write of the grace record, on the server's clock. */
  readonly recordWrittenMs: number
}

const NO_DATA: Copy = { copiedAtMs: -NEVER, rows: new Map(), guardRows: new Map(), recordWrittenMs: -NEVER }

/** A transaction at REPEATABLE READ. */
export interface Transaction {
  /** The guard rows as of its beginning. */
  readonly snapshot: ReadonlyMap<string, number>
  readonly rowLocks: Map<string, 'shared' | 'exclusive'>
  readonly writes: Map<string, number>
}

/** Runs a statement of a transaction. */
export type Execute = <T>(steps: Steps<T>) => Promise<T>

export abstract class Database implements SimulatedStore {
  private clockOffsetMs = EPOCH_MS
  readonly transactions = new Set<Transaction>()
  /** The version or token in each guard row. */
  protected readonly guardRows = new Map<string, number>()
  protected abstract readonly rows: Map<string, unknown>
  /** What identifies the server. Each failover has a new `number`, and each restored table a new `table`. */
  protected readonly server = { number: 1, startedMs: EPOCH_MS - 60_000, table: 1 }
  private readonly throughput: Throughput | undefined
  private recordWrittenMs = -NEVER
  /** The latest first use that any grace record has had. */
  private recordSinceMs = -NEVER
  private isLagging = false

  constructor(
    protected readonly world: World,
    protected readonly history: History,
  ) {
    const { overload } = history.scenario
    this.throughput = overload && new Throughput(world, overload.operationMs)
  }

  abstract open(halocksmith: Package, link: Link): { store: LockStore }

  /** Returns the driver's object that the application passes to `guard()`. */
  abstract toDriverTransaction(transaction: Transaction, execute: Execute): object

  begin(): Transaction {
    const transaction = { snapshot: new Map(this.guardRows), rowLocks: new Map(), writes: new Map() }
    this.transactions.add(transaction)
    return transaction
  }

  /** Returns whether the transaction was committed. It may have been rolled back already. */
  end(transaction: Transaction, commits: boolean): boolean {
    if (!this.transactions.delete(transaction) || !commits) return false
    for (const [key, value] of transaction.writes) this.guardRows.set(key, value)
    return true
  }

  inject(fault: StoreFault, durationMs: number): void {
    const { world, history } = this
    const { nowMs } = world
    if (fault === 'outage') {
      this.changeServer('restart', history.scenario.setup.syncsLog, () => this.restart(durationMs))
    } else if (fault === 'failover') {
      this.changeServer('failover', history.scenario.setup.hasSynchronousStandby, () => this.failOver(durationMs))
    } else if (fault === 'restoreDump') {
      this.afterLag('restore', () => this.restore(durationMs))
    } else if (fault === 'deleteData') {
      world.log?.('', 'FAULT all rows are deleted')
      this.continueWith(NO_DATA, 'deletion')
    } else {
      const byMs = (fault === 'setServerClockBack' ? -1 : 1) * world.dice.logUniform(200, 200_000)
      world.log?.('', `FAULT the server's clock is set by ${byMs.toFixed(0)} ms`)
      this.clockOffsetMs += byMs
      history.clockChanges.push({ atMs: nowMs, byMs })
    }
  }

  /** Runs the steps of a request once the server has had time for it and for all earlier ones. */
  protected *serve<T>(operationCount: number, steps: Steps<T>): Steps<T> {
    if (this.throughput !== undefined) yield { untilMs: this.throughput.enqueue(operationCount) }
    return yield* steps
  }

  /** Deletes rows, and returns their number. */
  protected prune(keys: readonly string[]): number {
    if (keys.length > 0) this.world.log?.('db', `  prunes ${keys}`)
    for (const key of keys) this.rows.delete(key)
    return keys.length
  }

  protected get nowMs(): number {
    return this.world.nowMs + this.clockOffsetMs
  }

  /** Whether a request for a row lock would have to wait. */
  protected isLocked(key: string, mode = 'exclusive', requester?: Transaction): boolean {
    for (const transaction of this.transactions) {
      const held = transaction === requester ? undefined : transaction.rowLocks.get(key)
      if (held !== undefined && (held === 'exclusive' || mode === 'exclusive')) return true
    }
    return false
  }

  /** @param document undefined if the write has failed */
  protected onWrite({ process }: Link, key: string, document: string | undefined): void {
    if (key === GRACE_KEY && document?.includes('"outcome"')) {
      const sinceMs = Number(/sinceMs\\":(\d+)/.exec(document)?.[1])
      const followsDeletion = this.recordWrittenMs === -NEVER && this.history.losses.at(-1)?.kind === 'deletion'
      if (followsDeletion && sinceMs <= this.recordSinceMs) this.history.backdatedGraceRecordsMs.push(this.world.nowMs)
      this.recordSinceMs = Math.max(this.recordSinceMs, sinceMs)
      this.recordWrittenMs = this.nowMs
      this.history.onGraceRecordWritten(process)
    }
    this.world.log?.(
      'db',
      `  ${process.name} ${document === undefined ? `fails to write ${key}` : `writes ${key}: ${this.describe(key, document)}`}`,
    )
  }

  /** @param keepsWrites the settings keep every write of a logged table */
  private changeServer(kind: 'restart' | 'failover', keepsWrites: boolean, change: () => void): void {
    const { world, history } = this
    if (history.scenario.setup.isUnlogged) {
      change()
      this.continueWith(NO_DATA, kind)
    } else if (keepsWrites) {
      change()
      history.losslessChangesMs.push(world.nowMs)
    } else {
      this.afterLag(kind, change)
    }
  }

  /** From now on, no write reaches the copy that the server continues with. Another restart in the meantime brings the copy up to date. */
  private afterLag(kind: keyof typeof MAX_LAG_MS, change: () => void): void {
    const { world, history } = this
    if (this.isLagging) return
    this.isLagging = true
    const [copiedAtMs, outageCount] = [world.nowMs, history.outages.length]
    const copy = { copiedAtMs, rows: new Map(this.rows), guardRows: new Map(this.guardRows), recordWrittenMs: this.recordWrittenMs }
    world.at(copiedAtMs + world.dice.logUniform(MAX_LAG_MS[kind] / 100, MAX_LAG_MS[kind]), () => {
      this.isLagging = false
      if (history.outages.length > outageCount) return
      change()
      world.log?.('', `FAULT the database has lost the writes since ${copiedAtMs.toFixed(2)}`)
      this.continueWith(copy, kind)
    })
  }

  private restart(durationMs: number): void {
    this.goDown(durationMs, 'restarts')
    this.server.startedMs = Math.floor(this.nowMs + durationMs)
  }

  /** A proxy keeps the connections of the processes open. */
  private failOver(durationMs: number): void {
    if (this.history.scenario.setup.hasProxy) this.world.log?.('', 'FAULT the database fails over behind its proxy')
    else this.goDown(durationMs, 'fails over')
    this.transactions.clear()
    this.server.number += 1
    this.server.startedMs = EPOCH_MS - 60_000 * this.server.number
  }

  private restore(durationMs: number): void {
    if (this.world.dice.chance(0.5)) this.restart(durationMs)
    this.world.log?.('', 'FAULT the table is restored from a dump')
    this.server.table += 1
  }

  private goDown(durationMs: number, description: string): void {
    const { world, history } = this
    world.log?.('', `FAULT the database is down for ${durationMs.toFixed(0)} ms, and ${description}`)
    history.outages.push({ fromMs: world.nowMs, untilMs: world.nowMs + durationMs })
    this.transactions.clear()
    for (const { link } of history.participants) for (const connection of link.connections) connection.reset()
  }

  private continueWith({ copiedAtMs, rows, guardRows, recordWrittenMs }: Copy, kind: DataLoss['kind']): void {
    for (const collection of [this.transactions, this.rows, this.guardRows]) collection.clear()
    for (const [key, row] of rows) this.rows.set(key, row)
    for (const [key, version] of guardRows) this.guardRows.set(key, version)
    this.recordWrittenMs = recordWrittenMs

    const atMs = this.world.nowMs
    const keepsConnections = this.history.outages.at(-1)?.fromMs !== atMs
    this.history.addLoss({ kind, atMs, copiedAtMs, recordUsedAtMs: recordWrittenMs - this.clockOffsetMs, keepsConnections })
  }

  /** Shows times relative to the server's clock, and each request as its process and number. */
  private describe(key: string, document: string): string {
    const [state = '', queue] = document.slice(document.indexOf(' ') + 1).split('\n')
    if (key === GRACE_KEY)
      return document
        .slice(document.indexOf(' ') + 1)
        .replaceAll('\\', '')
        .replace('\n', ' ')
    const { held = [], outcome, guard } = JSON.parse(state)
    const inMs = (timeMs: number) => `${(timeMs - this.nowMs).toFixed(0)} ms`
    const toLabel = (id: string, info: string) => `${/"(p\d+)"/.exec(info)?.[1]}.${id.split('.')[1]}`
    const holders = held.map(
      ([, , endMs, isRetained, , id, info]: any[]) => `${toLabel(id, info)}${isRetained ? ' retained' : ''} for ${inMs(endMs)}`,
    )
    const waiters = JSON.parse(queue || '[]').map(([, , , id, info]: any[]) => toLabel(id, info))
    const extras = `${outcome ? `, result for ${inMs(outcome.untilMs)}` : ''}${guard ? ', guarded' : ''}`
    return `held [${holders.join(', ')}], waiting [${waiters.join(', ')}]${extras}, timestamp ${inMs(Number.parseFloat(document))}`
  }
}
