/** A database behind a `RecordBackend`, whose waiters poll. As `mysql`, a store has one connection. As `mongodb`, it has a pool. */

import type {
  BuiltInBackend,
  GuardBackend,
  KeyedReservation,
  RecordReservation,
  RecordWrite,
} from '../../../src/store/engine/records/backend.js'
import type { MysqlConnection } from '../../../src/store/mysql/connection.js'
import { MysqlIdentity } from '../../../src/store/mysql/server-identity.js'
import type { LockStore } from '../../../src/store/store.js'
import { findRequestId } from '../../support/store/guard-replies.js'
import { atomically, Connection, type Link, type Steps } from '../world/network.js'
import type { Package } from '../world/package.js'
import { READ_COST } from '../world/throughput.js'
import { Database, type Execute, type Transaction } from './database.js'

type Row = RecordWrite & { readonly reservedUntilMs: number; readonly reservation?: RecordReservation }
/** Default of `operationCount`: the cost of reading one record. */
type Send = <T>(label: string, steps: Steps<T>, operationCount?: number) => Promise<T>

const ROW_LOCK_POLL_MS = 20

export class RecordDatabase extends Database {
  protected readonly rows = new Map<string, Row>()

  private readonly dialect = this.history.scenario.store as GuardBackend['dialect']

  open({ createRecordStore, StoreFailure }: Package, link: Link): { store: LockStore } {
    const poolSize = this.dialect === 'mysql' ? 1 : link.scenario.poolSize
    let pool: Connection[] = []
    const usedConnections = new WeakSet<Connection>()
    const send: Send = async (label, steps, operationCount = READ_COST) => {
      pool = pool.filter(({ isClosed }) => !isClosed).sort((a, b) => a.requestCount - b.requestCount)
      if (pool[0]?.requestCount !== 0 && pool.length < poolSize) pool.unshift(new Connection(link))
      const connection = pool[0] as Connection
      const result = await connection.request(label, this.serve(operationCount, steps))
      // The first reply stands for the login.
      if (!usedConnections.has(connection)) identity?.observer?.onConnected()
      usedConnections.add(connection)
      return result
    }
    const identity = this.dialect === 'mysql' ? this.createIdentity(send, StoreFailure) : undefined
    const disconnect = () => pool.forEach((connection) => connection.close())
    const backend: BuiltInBackend = {
      ...(identity && { identity }),
      read: async (keys, withTime) => {
        const { stamp, ...result } = await send(withTime ? 'a read' : 'a poll', this.read(keys, withTime), READ_COST * keys.length)
        identity?.observer?.onStamp(stamp)
        return result
      },
      write: (records) => send('a write', this.write(link, records), records.length),
      reserve: (key, reservation) =>
        send(
          'a reservation',
          atomically(() => this.reserve(link, key, reservation)),
          1,
        ),
      ...(link.scenario.reservesBatches && {
        reserveAll: (reservations) => send('a reservation', this.reserveAll(link, reservations), reservations.length),
      }),
      scan: (fromKey, nowMs, limit) =>
        send(
          'a scan',
          atomically(() => this.scan(fromKey, nowMs).slice(0, limit)),
        ),
      prune: (nowMs) =>
        send(
          'the pruning',
          atomically(() => this.prune([...this.rows.values()].flatMap(({ key, expiresAtMs }) => (expiresAtMs < nowMs ? key : [])))),
        ),
      guard: this.createGuardBackend(link, send),
      disconnect,
      close: async () => disconnect(),
    }
    return { store: createRecordStore(backend, { checkEveryMs: link.scenario.checkEveryMs }) }
  }

  toDriverTransaction(transaction: Transaction, execute: Execute): object {
    if (this.dialect === 'mysql') return { query: (sql: string) => execute(this.runSql(transaction, sql)) }
    const findOneAndUpdate = async ({ _id }: { _id: string }, { $set }: { $set: object }) => {
      await execute(atomically(() => this.updateDocument(transaction, _id)))
      return { value: $set }
    }
    return { inTransaction: () => true, client: { db: () => ({ collection: () => ({ findOneAndUpdate }) }) } }
  }

  private get stamp(): string {
    return `${this.server.number} 3306 db${this.server.number}`
  }

  /** The real rules, whose one statement is answered here. */
  private createIdentity(send: Send, StoreFailure: Package['StoreFailure']): MysqlIdentity {
    const describe = () => [[this.stamp, Math.floor(this.server.startedMs / 1_000), Number(this.history.scenario.setup.syncsLog)]]
    const selectOnPrimary = () =>
      send('the description of the server', atomically(describe)).catch(({ message }) => {
        throw new StoreFailure('unreachable', message)
      })
    return new MysqlIdentity({ isMultiPrimary: false, selectOnPrimary } as unknown as MysqlConnection)
  }

  /** The clock is read before or after the records. */
  private *read(keys: readonly string[], withTime: boolean): Steps<{ records: Row[]; stamp: string; nowMs?: number }> {
    const find = () => ({ records: keys.map((key) => this.rows.get(key)).filter((row) => row !== undefined), stamp: this.stamp })
    if (!withTime) return find()
    const [found, nowMs] = [find(), Math.floor(this.nowMs)]
    yield
    return this.world.dice.chance(0.5) ? { ...find(), nowMs } : { ...found, nowMs: Math.floor(this.nowMs) }
  }

  private *write(link: Link, records: readonly RecordWrite[]): Steps<number> {
    let count = 0
    for (const record of records) {
      if (record !== records[0]) yield link.scenario.recordMs
      const { key, value, expectedVersion } = record
      const matches = (this.rows.get(key)?.version ?? 0) === expectedVersion
      this.onWrite(link, key, matches ? value.slice(value.indexOf('\n') + 1) : undefined)
      if (!matches) continue
      this.rows.set(key, { reservedUntilMs: 0, ...record })
      count += 1
    }
    return count
  }

  private *reserveAll(link: Link, reservations: readonly KeyedReservation[]): Steps<number> {
    let count = 0
    for (const reservation of reservations) {
      if (reservation !== reservations[0]) yield link.scenario.recordMs
      count += Number(this.reserve(link, reservation.key, reservation))
    }
    return count
  }

  private reserve({ process }: Link, key: string, reservation: RecordReservation): boolean {
    const row = this.rows.get(key)
    const { owner, nowMs, horizonMs, rankMs, version, untilMs } = reservation
    const other = row?.reservation
    const isRefused =
      other && other.owner !== owner && other.untilMs >= nowMs && other.untilMs <= horizonMs && other.yieldsBeforeMs <= rankMs
    if (row === undefined || isRefused) return false
    this.world.log?.('db', `  ${process.name} reserves ${key} for ${untilMs - nowMs} ms`)
    this.rows.set(key, { ...row, version, reservedUntilMs: untilMs, reservation })
    return true
  }

  private scan(fromKey: string, nowMs: number): Row[] {
    return [...this.rows.values()]
      .filter(({ key, heldUntilMs }) => key >= fromKey && heldUntilMs > nowMs)
      .sort((a, b) => (a.key < b.key ? -1 : 1))
  }

  private createGuardBackend({ process }: Link, send: Send): GuardBackend {
    const raise = (key: string, mark: number) => {
      if (this.isLocked(key)) return false
      this.guardRows.set(key, Math.max(mark, this.guardRows.get(key) ?? 0))
      return true
    }
    return {
      dialect: this.dialect,
      table: 'app.locks',
      prepare: async (key) => {
        if (this.dialect === 'mysql')
          await send(
            'the creation of a guard',
            atomically(() => raise(key, 0)),
          )
        return false
      },
      isLocked: (key) =>
        send(
          'the check of a guard',
          atomically(() => this.isLocked(key)),
        ),
      tryRevoke: (key, mark) => {
        const sentAtMs = process.nowMs
        const revoke = () => {
          const previousMark = this.guardRows.get(key)
          const isRevoked = raise(key, mark)
          const hasChanged = this.guardRows.get(key) !== previousMark
          if (hasChanged) this.history.guardRevocations.push({ key, process, sentAtMs, writtenAtMs: this.world.nowMs })
          return isRevoked
        }
        return send('the revocation of a guard', atomically(revoke))
      },
    }
  }

  /** As in InnoDB, a locking read waits for the row and returns its newest version, and a plain read returns the snapshot. */
  private *runSql(transaction: Transaction, sql: string): Steps<{ rows: object[] }> {
    const key = Buffer.from(/x'(\w+)'/.exec(sql)?.[1] ?? '', 'hex').toString()
    const mode = sql.includes('UPDATE') ? 'exclusive' : sql.includes('SHARE MODE') ? 'shared' : undefined
    if (mode !== undefined) {
      while (this.isLocked(key, mode, transaction)) yield ROW_LOCK_POLL_MS
      transaction.rowLocks.set(key, mode)
    }
    const version = transaction.writes.get(key) ?? (mode === undefined ? transaction.snapshot : this.guardRows).get(key)
    const assigned = /SET version = (\d+)/.exec(sql)?.[1]
    if (assigned !== undefined) transaction.writes.set(key, Number(assigned))
    else if (version !== undefined && sql.startsWith('UPDATE')) transaction.writes.set(key, version + 1)
    const id = findRequestId(sql, [])
    return { rows: [{ reply: version === undefined ? id : `${id} ${version}` }] }
  }

  private updateDocument(transaction: Transaction, key: string): Error | undefined {
    const version = this.guardRows.get(key)
    if (this.isLocked(key, 'exclusive', transaction) || version !== transaction.snapshot.get(key)) return new Error('write conflict')
    transaction.rowLocks.set(key, 'exclusive')
    transaction.writes.set(key, (version ?? 0) + 1)
    return undefined
  }
}
