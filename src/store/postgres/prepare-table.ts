/** Creates the lock table if it is missing, and checks its format version. Runs on every new connection. */

import { StoreFailure } from '../store.js'
import type { DriverConnection } from './driver-connection.js'
import { getColumn, type LockTable, TABLE_FORMAT } from './lock-table.js'

/** SQLSTATEs which mean that another process created the table concurrently. */
const CONCURRENT_CREATE_CODES = new Set(['23505', '42P07', '42710'])

export async function prepareTable(connection: DriverConnection, table: LockTable, create: boolean): Promise<void> {
  const [row] = await connection.query(table.findSql, table.qualifiedName)
  if (getColumn(row, 'found') !== '') return checkFormat(getColumn(row, 'comment'), table)
  // The first update then fails, with an error message that includes the SQL to create the table.
  if (!create) return
  try {
    for (const statement of table.createSql.split(';\n')) await connection.query(statement, '')
  } catch (error) {
    if (!CONCURRENT_CREATE_CODES.has((error as { code?: string }).code ?? '')) throw error
  }
}

/** The format version is in the table's comment. A table without one was created manually, and is assumed to have the current format. */
function checkFormat(comment: string, { qualifiedName }: LockTable): void {
  const format = Number(/format (\d+)/.exec(comment)?.[1] ?? TABLE_FORMAT)
  if (format === TABLE_FORMAT) return
  const remedy = 'Update halocksmith here, or choose another table'
  throw new StoreFailure(
    'refused',
    `the table ${qualifiedName} has locks of format ${format}, and this version knows ${TABLE_FORMAT}. ${remedy}`,
  )
}
