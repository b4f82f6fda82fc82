/** Selects records in replies of limited size. See `../engine/optimistic/batch-sizes.ts`. */

import { groupOmittedRows, MAX_REPLY_BYTES, type OmittedRow } from '../engine/optimistic/batch-sizes.js'
import type { OnProgress, StoredRecord } from '../engine/records/backend.js'
import type { MysqlRow } from './connection.js'

/** Selects {@link getRecordColumns} for these keys. */
export type SelectRows = (keys: readonly string[]) => Promise<MysqlRow[]>

/** Returns the columns of a statement that selects up to `rowCount` records. */
export function getRecordColumns(rowCount: number): string[] {
  const value = rowCount > 1 ? `IF(LENGTH(value) > ${Math.floor(MAX_REPLY_BYTES / rowCount)}, NULL, value)` : 'value'
  return ['name', 'version', value, 'reserved_until', 'LENGTH(value)']
}

/** Converts rows to records in the same order, and selects those again whose values were omitted. Skips any that were deleted meanwhile. */
export async function completeRecords(rows: readonly MysqlRow[], select: SelectRows, onProgress?: OnProgress): Promise<StoredRecord[]> {
  // An outer join without a match returns a row of nulls.
  const found = rows.filter(([name]) => name !== null)
  const omitted: OmittedRow[] = found.filter(isOmitted).map(([name, , , , bytes]) => ({ key: `${name}`, bytes: Number(bytes) }))

  const largeRecords = new Map<string, StoredRecord>()
  for (const keys of groupOmittedRows(omitted)) {
    onProgress?.()
    for (const record of await completeRecords(await select(keys), select, onProgress)) largeRecords.set(record.key, record)
  }

  const records = found.map((row) => (isOmitted(row) ? largeRecords.get(`${row[0]}`) : toRecord(row)))
  return records.filter((record) => record !== undefined)
}

function isOmitted([, , value, , bytes]: MysqlRow): boolean {
  return value === null && bytes !== null
}

function toRecord([name, version, value, reservedUntil]: MysqlRow): StoredRecord {
  return { key: `${name}`, version: Number(version), value: `${value}`, reservedUntilMs: Number(reservedUntil) }
}
