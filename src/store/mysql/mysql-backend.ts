/** Keeps records in an InnoDB table. */

import type { DocumentStoreTimings } from '../engine/documents/document-store.js'
import type {
  BuiltInBackend,
  GuardBackend,
  KeyedReservation,
  OnProgress,
  RecordReservation,
  RecordWrite,
  StoredRecord,
} from '../engine/records/backend.js'
import { openRecordStore } from '../engine/records/record-engine.js'
import type { LockStore, StoreFailure } from '../store.js'
import { MysqlConnection, type MysqlRow } from './connection.js'
import { ConsistentReads } from './consistent-reads.js'
import { ER_LOCK_WAIT_TIMEOUT, isConflict, isPacketTooLarge } from './failures.js'
import { GuardRows } from './guard-rows.js'
import { LockTable, selectByName, toLiteral, toNameCondition } from './lock-table.js'
import type { MysqlSettings } from './options.js'
import { completeRecords, getRecordColumns, type SelectRows } from './record-reads.js'
import { MysqlIdentity, STAMP_SQL } from './server-identity.js'

export const TIME_US_SQL = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"
/** Each column costs the server and the driver CPU time. Without an alias, the reply would repeat the expression. */
const TIME_AND_STAMP_SQL = `CONCAT_WS(' ', ${TIME_US_SQL}, ${STAMP_SQL}) AS t`
const CHANGED_ROW = 'does not keep the rows that are written to it. Drop the trigger that changes them. See docs/mysql.md#altered-tables'

export function openMysqlStore(settings: MysqlSettings, timings?: DocumentStoreTimings): LockStore {
  return openRecordStore(new MysqlBackend(settings), settings.prefix, timings)
}

export class MysqlBackend implements BuiltInBackend {
  readonly guard: GuardBackend
  readonly identity: MysqlIdentity
  readonly label: string
  readonly consistentReader: ConsistentReads
  readonly maxConcurrentScans = 1
  readonly readsInParts = true
  readonly isRequestTooLarge = isPacketTooLarge
  conflictCount = 0
  private readonly connection: MysqlConnection
  private readonly table: LockTable
  /** The kinds of statements whose result has been read back unchanged. */
  private readonly verified = new Set<'insert' | 'update'>()

  constructor(settings: MysqlSettings) {
    this.connection = new MysqlConnection(settings, () => this.identity.observer?.onConnected())
    this.identity = new MysqlIdentity(this.connection)
    this.consistentReader = new ConsistentReads(this.connection, new MysqlConnection(settings), async (connection, keys, onProgress) => {
      const select: SelectRows = (part) => connection.selectConsistently(`${getRecordColumns(part.length)}`, this.buildJoin(part))
      return completeRecords(await select(keys), select, onProgress)
    })
    this.label = this.connection.label
    this.table = new LockTable(this.connection, settings.table)
    this.guard = new GuardRows(this.connection, this.table)
  }

  get isConnecting(): boolean {
    return this.connection.isConnecting
  }

  get mayLag(): boolean {
    return this.connection.mayLag
  }

  /** Every grant follows a recent read of the time, so that read also checks the table. */
  async read(keys: readonly string[], _withTime?: boolean, onProgress?: OnProgress): Promise<{ records: StoredRecord[]; nowMs: number }> {
    const columns = getRecordColumns(keys.length)
    const rows = await this.table.selectAndDescribe([...columns, TIME_AND_STAMP_SQL], this.buildJoin(keys))
    const timeAndStamp = `${rows[0]?.[columns.length]}`
    this.identity.observer?.onStamp(timeAndStamp.slice(timeAndStamp.indexOf(' ') + 1))
    const select: SelectRows = (part) => this.table.selectOnPrimary(`${getRecordColumns(part.length)}`, this.buildJoin(part))
    return { records: await completeRecords(rows, select, onProgress), nowMs: Number.parseInt(timeAndStamp, 10) / 1_000 }
  }

  checkRecord(record: RecordWrite): StoreFailure | undefined {
    return this.table.findFailure(record)
  }

  /** An upsert would report an unchanged row like an inserted one. */
  async write(records: readonly RecordWrite[]): Promise<number> {
    const inserted = records.filter(({ expectedVersion }) => expectedVersion === 0)
    const updated = records.filter(({ expectedVersion }) => expectedVersion !== 0)
    if (inserted.length === 0) return this.update(updated)
    const count = updated.length === 0 ? 0 : await this.update(updated)
    // After a partial success, the store finds out what was written, and repeats the rest.
    const inserting = this.insert(inserted)
    return count + (await inserting.catch((error) => (count > 0 && error.kind === 'refused' ? 0 : Promise.reject(error))))
  }

  async reserve(key: string, reservation: RecordReservation): Promise<boolean> {
    return (await this.reserveAll([{ ...reservation, key }])) > 0
  }

  reserveAll(requests: readonly KeyedReservation[]): Promise<number> {
    const select = (field: keyof RecordReservation) => selectByName(requests, (request) => request[field])
    const times = `reserved_until = ${select('untilMs')}, yields_before = ${select('yieldsBeforeMs')}`
    const assignments = `version = ${select('version')}, reserved_by = ${select('owner')}, ${times}`
    const isRefused = selectByName(
      requests,
      ({ owner, nowMs, horizonMs, rankMs }) =>
        `reserved_by <> ${owner} AND reserved_until BETWEEN ${nowMs} AND ${horizonMs} AND yields_before <= ${rankMs}`,
    )
    const hasName = toNameCondition(requests.map(({ key }) => key))
    return this.table.change(`UPDATE ${this.table.byName} SET ${assignments} WHERE ${hasName} AND NOT (${isRefused})`)
  }

  async scan(fromKey: string, nowMs: number, limit: number, onProgress?: OnProgress): Promise<StoredRecord[]> {
    const selectWhere = (condition: string, rowCount: number): Promise<MysqlRow[]> =>
      this.table.query(`SELECT ${getRecordColumns(rowCount)} FROM ${this.table.byName} WHERE ${condition} ORDER BY name LIMIT ${rowCount}`)
    const rows = await selectWhere(`name >= ${toLiteral(fromKey)} AND held_until > ${nowMs}`, limit)
    const records = await completeRecords(rows, (keys) => selectWhere(toNameCondition(keys), keys.length), onProgress)
    if (records.length === rows.length || rows.length < limit) return records

    // A record was deleted between the statements, and a short page would end the listing. No key sorts between a key and this successor.
    const nextKey = `${rows.at(-1)?.[0]}\0`
    return [...records, ...(await this.scan(nextKey, nowMs, limit - records.length, onProgress))]
  }

  /** A single `DELETE` would lock a range of the index, and wait for guard rows. */
  async prune(nowMs: number, limit: number): Promise<number> {
    const toCondition = (rows: readonly MysqlRow[]) => `${toNameCondition(rows.map(([name]) => name as Buffer))} AND expires_at < ${nowMs}`
    const expired = await this.table.query(`SELECT name FROM ${this.table.name} WHERE expires_at < ${nowMs} LIMIT ${limit}`)
    if (expired.length === 0) return 0
    const { hasSkipLocked } = await this.connection.getFeatures()
    const unlocked = hasSkipLocked
      ? await this.table.query(`SELECT name FROM ${this.table.byName} WHERE ${toCondition(expired)} FOR UPDATE SKIP LOCKED`)
      : expired
    return unlocked.length === 0
      ? 0
      : this.table.change(`DELETE ${this.table.name} FROM ${this.table.byName} WHERE ${toCondition(unlocked)}`)
  }

  disconnect(): void {
    this.connection.disconnect()
  }

  async close(): Promise<void> {
    await Promise.all([this.connection.close(), this.consistentReader.close()])
  }

  /** The join returns a row even without a record, for the server's time and state. */
  private buildJoin(keys: readonly string[]): string {
    return `(SELECT 1) AS one LEFT JOIN ${this.table.byName} ON ${toNameCondition(keys)}`
  }

  private async insert(records: readonly RecordWrite[]): Promise<number> {
    const count = await this.table.insert(records, (error) => {
      if (!isLostRace(error)) return false
      this.conflictCount += 1
      return true
    })
    return this.verify('insert', records, count)
  }

  private async update(records: readonly RecordWrite[]): Promise<number> {
    const select = (column: Exclude<keyof RecordWrite, 'key'>) =>
      selectByName(records, (record) => (column === 'value' ? toLiteral(record.value) : record[column]))
    const times = `held_until = ${select('heldUntilMs')}, expires_at = ${select('expiresAtMs')}, reserved_until = 0`
    const condition = `${toNameCondition(records.map(({ key }) => key))} AND version = ${select('expectedVersion')}`
    const count = await this.table.change(
      `UPDATE ${this.table.byName} SET version = ${select('version')}, value = ${select('value')}, ${times} WHERE ${condition}`,
    )
    return this.verify('update', records, count)
  }

  /**
   * Reads the first write of each kind back, because listing triggers needs a privilege. Resolves to `count`.
   *
   * @throws StoreFailure if the table has changed the record
   */
  private async verify(kind: 'insert' | 'update', records: readonly RecordWrite[], count: number): Promise<number> {
    const [record] = records
    if (this.verified.has(kind) || record === undefined || count < records.length) return count
    const [row = []] = await this.table.selectOnPrimary('value, version, expires_at, reserved_until', this.buildJoin([record.key]))
    const hasValue = `${row[0]}` === record.value
    // A missing row has version 0.
    const [version = 0, expiresAtMs = 0, reservedUntilMs] = row.slice(1).map(Number)
    const hasLaterWrite = ![0, record.expectedVersion, record.version].includes(version) && (!hasValue || reservedUntilMs !== 0)
    if (hasLaterWrite) return count
    if (!hasValue || version !== record.version || expiresAtMs < record.expiresAtMs) throw this.table.createFailure(CHANGED_ROW)
    this.verified.add(kind)
    return count
  }
}

/** A read does not show a lock on the gap where a row belongs, so the timeout of the insert has to report that outage. */
function isLostRace(error: unknown): boolean {
  return isConflict(error) && (error as StoreFailure).replyCode !== ER_LOCK_WAIT_TIMEOUT
}
