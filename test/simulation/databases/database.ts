/** What the simulated databases share: the clock, and the application's transactions with their row locks. */

import type { LockStore } from '../../../src/store/store.js'
import type { History } from '../history.js'
import type { StoreFault } from '../scenario.js'
import type { SimulatedStore } from '../store.js'
import type { Link, Steps } from '../world/network.js'
import type { Package } from '../world/package.js'
import { Throughput } from '../world/throughput.js'
import { EPOCH_MS, type World } from '../world/world.js'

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
  private readonly throughput: Throughput | undefined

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
      world.log?.('', `FAULT the database is down for ${durationMs.toFixed(0)} ms`)
      history.outages.push({ fromMs: nowMs, untilMs: nowMs + durationMs })
      this.transactions.clear()
      for (const { link } of history.participants) for (const connection of link.connections) connection.reset()
    } else if (fault === 'deleteData') {
      world.log?.('', 'FAULT all rows are deleted')
      for (const collection of [this.transactions, this.rows, this.guardRows]) collection.clear()
      history.deletionsMs.push(nowMs)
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

  protected logWrite({ process }: Link, key: string, document: string | undefined): void {
    this.world.log?.(
      'db',
      `  ${process.name} ${document === undefined ? `fails to write ${key}` : `writes ${key}: ${this.describe(document)}`}`,
    )
  }

  /** Shows times relative to the server's clock, and each request as its process and number. */
  private describe(document: string): string {
    const [state = '', queue] = document.slice(document.indexOf(' ') + 1).split('\n')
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
