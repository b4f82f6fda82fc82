/**
 * Keeps records in an InnoDB table. Each statement commits by itself, and contains only integers and hexadecimal literals, which no SQL
 * mode or character set affects.
 */

import type { DocumentStoreTimings } from '../documents/document-store.js'
import type { BuiltInBackend, GuardBackend, RecordReservation, RecordWrite, StoredRecord } from '../records/backend.js'
import { RETENTION_MS } from '../records/record-codec.js'
import { openRecordStore } from '../records/record-engine.js'
import type { LockStore, StoreFailure } from '../store.js'
import { MysqlConnection, type MysqlRow } from './connection.js'
import { buildCreateSql, isConflict, NO_SUCH_TABLE } from './failures.js'
import type { MysqlSettings } from './options.js'

export const TIME_US_SQL = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"
const COLUMNS = 'name, version, value, reserved_until'

const toLiteral = (text: string | Buffer): string => `x'${Buffer.from(text).toString('hex')}'`

export function openMysqlStore(settings: MysqlSettings, timings?: DocumentStoreTimings): LockStore {
  return openRecordStore(new MysqlBackend(settings), settings.prefix, timings)
}

export class MysqlBackend implements BuiltInBackend, GuardBackend {
  readonly dialect = 'mysql'
  readonly guard = this
  readonly label: string
  readonly table: string
  /** MariaDB scans a small table otherwise, and then waits for the guard rows that transactions have locked. */
  private readonly byName: string
  private readonly connection: MysqlConnection
  private isGalera: boolean | undefined

  constructor(settings: MysqlSettings) {
    this.connection = new MysqlConnection(settings)
    this.label = this.connection.label
    this.table = settings.table
    this.byName = `${settings.table} FORCE INDEX (PRIMARY)`
  }

  get isConnecting(): boolean {
    return this.connection.isConnecting
  }

  async read(keys: readonly string[]): Promise<{ records: StoredRecord[]; nowMs: number }> {
    // The join returns the time even without a record.
    const join = `(SELECT 1) AS one LEFT JOIN ${this.byName} ON name IN (${keys.map(toLiteral)})`
    const rows = await this.withTable(() => this.connection.selectOnPrimary(`${COLUMNS}, ${TIME_US_SQL}`, join))
    return { records: rows.filter(([name]) => name !== null).map(toRecord), nowMs: Number(rows[0]?.[4]) / 1_000 }
  }

  /** An upsert would report an unchanged row like an inserted one. */
  async write(records: readonly RecordWrite[]): Promise<number> {
    const inserted = records.filter(({ expectedVersion }) => expectedVersion === 0)
    const updated = records.filter(({ expectedVersion }) => expectedVersion !== 0)
    if (inserted.length === 0) return this.update(updated)
    const count = updated.length === 0 ? 0 : await this.update(updated)
    // After a partial success, the store finds out what was written, and repeats the rest.
    return count + (await this.insert(inserted).catch((error) => (count > 0 && error.kind === 'refused' ? 0 : Promise.reject(error))))
  }

  async reserve(key: string, { version, owner, untilMs, rankMs, yieldsBeforeMs, nowMs, horizonMs }: RecordReservation): Promise<boolean> {
    const assignments = `version = ${version}, reserved_by = ${owner}, reserved_until = ${untilMs}, yields_before = ${yieldsBeforeMs}`
    const isRefused = `reserved_by <> ${owner} AND reserved_until BETWEEN ${nowMs} AND ${horizonMs} AND yields_before <= ${rankMs}`
    return (await this.change(`UPDATE ${this.byName} SET ${assignments} WHERE name = ${toLiteral(key)} AND NOT (${isRefused})`)) > 0
  }

  async scan(fromKey: string, nowMs: number, limit: number): Promise<StoredRecord[]> {
    const condition = `name >= ${toLiteral(fromKey)} AND held_until > ${nowMs}`
    return (await this.query(`SELECT ${COLUMNS} FROM ${this.byName} WHERE ${condition} ORDER BY name LIMIT ${limit}`)).map(toRecord)
  }

  /** A single `DELETE` would lock a range of the index, and wait for guard rows. */
  async prune(nowMs: number, limit: number): Promise<number> {
    const toCondition = (rows: readonly MysqlRow[]) =>
      `name IN (${rows.map(([name]) => toLiteral(name as Buffer))}) AND expires_at < ${nowMs}`
    const expired = await this.query(`SELECT name FROM ${this.table} WHERE expires_at < ${nowMs} LIMIT ${limit}`)
    if (expired.length === 0) return 0
    const unlocked = await this.query(`SELECT name FROM ${this.byName} WHERE ${toCondition(expired)} FOR UPDATE SKIP LOCKED`)
    return unlocked.length === 0 ? 0 : this.change(`DELETE ${this.table} FROM ${this.byName} WHERE ${toCondition(unlocked)}`)
  }

  /** A transaction that locked a missing row would block the inserts of other names. */
  async prepare(key: string, expiresAtMs: number): Promise<boolean> {
    const [row] = await this.query(`SELECT expires_at FROM ${this.byName} WHERE name = ${toLiteral(key)}`)
    if (row === undefined) await this.checkGuardChange(this.insert([{ key, version: 0, value: '', heldUntilMs: 0, expiresAtMs }]))
    else if (Number(row[0]) < expiresAtMs - RETENTION_MS / 2 && !(await this.isLocked(key))) await this.raiseGuard(key, 0, expiresAtMs)
    // Galera certifies only writes.
    this.isGalera ??= `${(await this.query("SHOW VARIABLES LIKE 'wsrep_on'"))[0]?.[1]}` === 'ON'
    return this.isGalera
  }

  async isLocked(key: string): Promise<boolean> {
    return (await this.probeGuard(key)) === 'locked'
  }

  async tryRevoke(key: string, mark: number, expiresAtMs: number): Promise<boolean> {
    const row = await this.probeGuard(key)
    return row !== 'locked' && (row === undefined || Number(row[0]) >= mark || (await this.raiseGuard(key, mark, expiresAtMs)) > 0)
  }

  disconnect(): void {
    this.connection.disconnect()
  }

  async close(): Promise<void> {
    this.connection.close()
  }

  private probeGuard(key: string): Promise<MysqlRow | undefined | 'locked'> {
    return this.query(`SELECT version FROM ${this.byName} WHERE name = ${toLiteral(key)} FOR UPDATE NOWAIT`).then(
      ([row]) => row,
      (error) => (isConflict(error) ? 'locked' : Promise.reject(error)),
    )
  }

  private raiseGuard(key: string, mark: number, expiresAtMs: number): Promise<number> {
    const assignments = `version = GREATEST(version, ${mark}), expires_at = ${expiresAtMs}`
    return this.checkGuardChange(this.change(`UPDATE ${this.byName} SET ${assignments} WHERE name = ${toLiteral(key)}`))
  }

  /** Reports a read-only server. For other records, the `read()` that follows a change without effect does that. */
  private async checkGuardChange(change: Promise<number>): Promise<number> {
    const count = await change
    if (count === 0) await this.connection.checkWritable()
    return count
  }

  /** `IGNORE` would also truncate, but the store has checked the lengths. */
  private insert(records: readonly Omit<RecordWrite, 'expectedVersion'>[]): Promise<number> {
    const rows = records.map((row) => [toLiteral(row.key), row.version, toLiteral(row.value), row.heldUntilMs, row.expiresAtMs])
    const start = `INSERT IGNORE INTO ${this.table} (name, version, value, held_until, expires_at)`
    return this.countChanges((isWritable) =>
      isWritable === undefined ? `${start} VALUES (${rows.join('), (')})` : `${start} ${buildSelectSql(rows)} WHERE ${isWritable}`,
    )
  }

  private update(records: readonly RecordWrite[]): Promise<number> {
    const names = records.map(({ key }) => toLiteral(key))
    const select = (column: Exclude<keyof RecordWrite, 'key'>) => {
      const values = records.map((record) => (column === 'value' ? toLiteral(record.value) : record[column]))
      if (values.every((value) => value === values[0])) return values[0]
      return `CASE name ${values.map((value, index) => `WHEN ${names[index]} THEN ${value}`).join(' ')} END`
    }
    const times = `held_until = ${select('heldUntilMs')}, expires_at = ${select('expiresAtMs')}, reserved_until = 0`
    const condition = `name IN (${names}) AND version = ${select('expectedVersion')}`
    return this.change(`UPDATE ${this.byName} SET version = ${select('version')}, value = ${select('value')}, ${times} WHERE ${condition}`)
  }

  /** Resolves to the number of affected rows. @param sql ends with its `WHERE` clause */
  private change(sql: string): Promise<number> {
    return this.countChanges((isWritable) => (isWritable === undefined ? sql : `${sql} AND ${isWritable}`))
  }

  private countChanges(toSql: (isWritable?: string) => string): Promise<number> {
    return this.withTable(() => this.connection.change(toSql)).catch((error) => (isConflict(error) ? 0 : Promise.reject(error)))
  }

  private query(sql: string): Promise<MysqlRow[]> {
    return this.withTable(() => this.connection.query(sql))
  }

  /** Creates the table only when it is missing, because a restricted user may not even run `CREATE TABLE IF NOT EXISTS`. */
  private withTable<Result>(request: () => Promise<Result>): Promise<Result> {
    return request().catch(async (error: StoreFailure) => {
      if (error.replyCode !== NO_SUCH_TABLE) throw error
      await this.connection.checkWritable()
      await this.connection.query(buildCreateSql(this.table))
      return request()
    })
  }
}

/** Selects rows of literals. Only their positions are in the `UNION`, in which MariaDB would truncate a long literal. */
function buildSelectSql(rows: readonly (readonly (string | number)[])[]): string {
  const columns = rows[0]?.map((_, column) => `CASE i ${rows.map((row, i) => `WHEN ${i} THEN ${row[column]}`).join(' ')} END`)
  return `SELECT ${columns} FROM (${rows.map((_, i) => `SELECT ${i} AS i`).join(' UNION ALL ')}) AS positions`
}

function toRecord([name, version, value, reservedUntil]: MysqlRow): StoredRecord {
  return { key: `${name}`, version: Number(version), value: `${value}`, reservedUntilMs: Number(reservedUntil) }
}
