/**
 * A server for the PostgreSQL store, whose waiters are notified. It replaces the driver and the SQL: each statement of `LockTable` is a
 * name here, and a method that has the same effect.
 */

import { RESERVATION_HORIZON_MS, type ReservationRequest } from '../../../src/store/engine/optimistic/contention.js'
import type { PostgresSettings } from '../../../src/store/postgres/connection/store-connections.js'
import type {
  ConnectFunction,
  DriverConnectionEvents,
  PostgresRow,
  SqlParameters,
} from '../../../src/store/postgres/drivers/driver-connection.js'
import type { LockStore } from '../../../src/store/store.js'
import { findRequestId, withRequestId } from '../../support/store/guard-replies.js'
import { atomically, Connection, type Link, PROBE } from '../world/network.js'
import type { Package } from '../world/package.js'
import { READ_COST } from '../world/throughput.js'
import { Database, type Execute, type Transaction } from './database.js'

const CONNECT_TIMEOUT_MS = 5_000
const RETENTION_MS = 3_600_000
const DATABASE_ID = 'database'

const TABLE = {
  getLocateSql: () => '',
  databaseId: DATABASE_ID,
  prepare: async () => {},
  current: {
    qualifiedName: 'locks',
    readAndCheckSql: 'read',
    reserveAndCheckSql: 'reserve',
    writeSql: { batch: 'batch', grant: 'grant', regrant: 'regrant', update: 'update' },
    isGuardedSql: 'isGuarded',
    lookUpSql: 'lookUp',
    listPageSql: 'listPage',
    pageCountSql: 'SELECT',
    describeSql: 'describe',
    timelineSql: 'timeline',
    buildPruneSql: () => 'prune',
  },
} as unknown as PostgresSettings['table']

interface Row {
  readonly version: number
  readonly state: string
  readonly queue: string | null
  readonly endsMs: number
  readonly reservation?: readonly [untilMs: number, yieldsBeforeMs: number, owner: number]
}

/** An element of the parameter of the batch statement. */
interface Write {
  readonly name: string
  readonly number: number
  readonly state: string
  readonly queue?: string | null
  readonly ends_ms: number | string
  readonly until_ms: number | string
  readonly is_new?: boolean
  readonly free_ms?: number
  readonly token?: number
  readonly messages?: readonly [channel: string, payload: string][]
}

interface Session {
  readonly connection: Connection
  readonly events: DriverConnectionEvents
  readonly channels: Set<string>
}

export class PostgresDatabase extends Database {
  protected readonly rows = new Map<string, Row>()
  /** By the key of their advisory lock. */
  private readonly sessions = new Map<string, Session>()

  open({ openPostgresStore }: Package, link: Link): { store: LockStore } {
    const connect: ConnectFunction = async (events, signal) => {
      const connection = new Connection(link, events.onClosed)
      const session = { connection, events, channels: new Set<string>() }
      const close = () => connection.close()
      const timer = link.process.setTimer(close, CONNECT_TIMEOUT_MS).unref()
      signal?.addEventListener('abort', close)
      await connection
        .request(
          'login',
          atomically(() => {}),
        )
        .finally(() => {
          timer.clear()
          signal?.removeEventListener('abort', close)
        })
      const query = (text: string, parameters: SqlParameters) => {
        const sql = text.replace(/^\/\*.*?\*\/ /, '')
        const label = sql.includes('pg_stat_get_activity') ? PROBE : (sql.split(' ', 1)[0] as string)
        const steps = atomically(() => this.execute(session, sql, parameters))
        const isLimited = link.scenario.overload !== undefined && label !== PROBE
        return connection.request(label, isLimited ? this.serve(countOperations(label, parameters), steps) : steps)
      }
      return { isDirect: true, query, close }
    }
    const driver = { connect, address: 'db:5432' }
    return { store: openPostgresStore({ driver, listenDriver: undefined, table: TABLE, create: false, prefix: '' }) }
  }

  toDriverTransaction(transaction: Transaction, execute: Execute): object {
    return {
      query: (sql: string, values: string[]) => {
        const lockValues = sql.includes('FOR SHARE') ? values.slice(0, -1) : []
        return execute(atomically(() => this.lockGuardRows(transaction, lockValues, findRequestId(sql, values))))
      },
    }
  }

  private get stamp(): string {
    return `${this.server.startedMs}/${this.server.table}`
  }

  private execute(session: Session, sql: string, parameters: any): PostgresRow[] {
    const { link } = session.connection
    const [statement, argument = ''] = sql.split(/[ ;]/, 2)
    const time = { number: `${this.nowMs}`, state: `${this.nowMs}` }
    switch (statement) {
      case 'describe': {
        const { isUnlogged, syncsLog, hasSynchronousStandby } = link.scenario.setup
        return [{ stamp: this.stamp, unlogged: `${isUnlogged}`, fsync: `${syncsLog}`, synchronous: `${hasSynchronousStandby}` }]
      }
      case 'timeline':
        return [{ timeline: `1/${this.server.number}`, start: `${this.server.startedMs}` }]
      case 'read': {
        const rows = JSON.parse(parameters).flatMap(([name, lines]: string[]) => this.read(name as string, lines === 'all'))
        return [{ ...time, state: this.stamp }, ...rows]
      }
      case 'reserve':
        return [time, ...JSON.parse(parameters).flatMap((request: any) => this.reserve(link, request.name, !request.holdersOnly, request))]
      case 'batch': {
        const writes = JSON.parse(parameters[0]).map((write: any) => (write.is_separate ? { ...write, queue: parameters[2] } : write))
        return this.writeBatch(link, writes, Number(parameters[1]))
      }
      case 'grant':
      case 'regrant':
      case 'update':
        return this.writeOne(link, statement, parameters)
      case 'isGuarded':
        return JSON.parse(parameters).flatMap((name: string) => (this.isLocked(name) ? { name } : []))
      case 'lookUp':
        return [time, ...JSON.parse(parameters[0]).flatMap(([name]: [string]) => this.read(name, true))]
      case 'listPage':
        return [time, ...[...this.rows.keys()].sort().flatMap((name) => this.read(name, true))]
      case 'WITH': {
        const key = /-\d{15}/.exec(sql)?.[0] as string
        this.sessions.set(key, session)
        return [{ key }]
      }
      case 'LISTEN':
      case 'UNLISTEN':
        session.channels[statement === 'LISTEN' ? 'add' : 'delete'](JSON.parse(argument))
        return []
      case 'SELECT':
        return []
      case 'prune': {
        const names = [...this.rows].flatMap(([name, { endsMs }]) =>
          endsMs < this.nowMs - RETENTION_MS && !this.isLocked(name) ? name : [],
        )
        for (const name of names) this.guardRows.delete(name)
        return [{ count: `${this.prune(names)}` }]
      }
      default:
        throw new Error(`the simulated PostgreSQL server does not know this statement: ${sql}`)
    }
  }

  private read(name: string, withQueue: boolean): PostgresRow[] {
    const row = this.rows.get(name)
    if (row === undefined) return []
    const state = row.reservation ? `${row.state.slice(0, -1)},"reserved":[${row.reservation}]}` : row.state
    const queue = withQueue ? row.queue : null
    const checks = queue?.match(/-\d{15}(?=])/g)?.map((key) => `"${key}":${this.sessions.get(key)?.connection.isOpenOnServer}`)
    return [{ name, number: `${row.version}`, state, queue, checked: checks ? `{${checks}}` : null }]
  }

  private reserve({ process }: Link, name: string, withQueue: boolean, request: ReservationRequest): PostgresRow[] {
    const row = this.rows.get(name)
    if (row === undefined) return []
    const [endMs = 0, yieldsBeforeMs = 0, owner] = row.reservation ?? []
    const isActive = endMs >= this.nowMs && endMs <= this.nowMs + RESERVATION_HORIZON_MS
    if (isActive && owner !== request.owner && request.rankMs >= yieldsBeforeMs) return [{ name, number: null }]
    const untilMs = Math.round(this.nowMs) + request.durationMs
    const reservation = [untilMs, request.yieldsBeforeMs, request.owner] as const
    this.world.log?.('db', `  ${process.name} reserves ${name} for ${request.durationMs} ms`)
    this.rows.set(name, { ...row, version: row.version + 1, endsMs: Math.max(row.endsMs, untilMs), reservation })
    return this.read(name, withQueue)
  }

  private writeBatch(link: Link, writes: readonly Write[], step: number): PostgresRow[] {
    const outcomes = writes.map((write) => [write.name, this.write(link, write, step)])
    const written = outcomes.filter(([, outcome]) => typeof outcome === 'number')
    const guarded = outcomes.filter(([, outcome]) => outcome === 'guarded').map(([name]) => name)
    return [{ written: JSON.stringify(written), guarded: JSON.stringify(guarded), now: `${this.nowMs} ${this.stamp}` }]
  }

  private writeOne(link: Link, statement: string, [name, step, state, queue, ends_ms, until_ms, ...rest]: any[]): PostgresRow[] {
    const [first, token, number] = [Number(rest[0]), Number(rest[1]), Number(rest[2])]
    // A grant compares no version. It has one only for a new row.
    const grant = { free_ms: first, token, is_new: statement === 'grant', number: this.rows.has(name) ? Number.NaN : number }
    const outcome = this.write(
      link,
      { name, state, queue, ends_ms, until_ms, ...(statement === 'update' ? { number: first } : grant) },
      Number(step),
    )
    return typeof outcome === 'number' ? [{ result: `${outcome} ${this.nowMs} ${this.stamp}` }] : []
  }

  /** Returns the new version if the row was written. */
  private write(link: Link, write: Write, step: number): number | 'guarded' | 'skipped' {
    const { name, state, token, free_ms: freeMs = Number.NEGATIVE_INFINITY } = write
    const row = this.rows.get(name)
    const isInTime = this.nowMs < Number(write.until_ms) && freeMs <= this.nowMs
    const matches = isInTime && (row === undefined ? write.is_new : row.version === write.number || row.endsMs < freeMs)
    if (!matches || (token !== undefined && this.isLocked(name))) {
      this.onWrite(link, name, undefined)
      return matches ? 'guarded' : 'skipped'
    }
    const kept = write.queue === '' ? row : undefined
    const queue = kept?.queue ?? (write.queue || null)
    const version = row === undefined ? write.number : row.version + step
    this.rows.set(name, { version, state, queue, endsMs: Math.max(kept?.endsMs ?? 0, Number(write.ends_ms)) })
    this.onWrite(link, name, `${state}\n${queue ?? ''}`)
    if (token !== undefined) this.guardRows.set(name, token)
    for (const [channel, payload] of write.messages ?? []) {
      for (const { connection, channels, events } of this.sessions.values()) {
        if (connection.isOpenOnServer && channels.has(channel)) connection.notify(() => events.onNotification(channel, payload))
      }
    }
    return version
  }

  /** @param values the name and the token of each lock */
  private lockGuardRows({ snapshot, rowLocks }: Transaction, values: readonly string[], id: string): { rows: object[] } | Error {
    const names = values.filter((name, i) => i % 2 === 0 && Number(snapshot.get(name)) <= Number(values[i + 1]))
    if (names.some((name) => snapshot.get(name) !== this.guardRows.get(name)))
      return Object.assign(new Error('could not serialize'), { code: '40001' })
    for (const name of names) rowLocks.set(name, 'shared')
    const rows = names.map(() => ({ xid: '1', isolation: 'repeatable read', database: DATABASE_ID }))
    return { rows: withRequestId(rows, id) }
  }
}

/** The work of a statement, in writes of one row. */
function countOperations(statement: string, parameters: any): number {
  switch (statement) {
    case 'read':
      return READ_COST * JSON.parse(parameters).length
    case 'reserve':
      return JSON.parse(parameters).length
    case 'batch':
      return JSON.parse(parameters[0]).length
    case 'grant':
    case 'regrant':
    case 'update':
      return 1
    default:
      return READ_COST
  }
}
