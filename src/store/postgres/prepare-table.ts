/** Creates the table if it is missing, and checks its format. */

import { StoreFailure } from '../store.js'
import type { DriverConnection } from './driver-connection.js'
import { getColumn, type LockTable, TABLE_FORMAT } from './lock-table.js'

/** SQLSTATEs which mean that another process created it at the same moment. */
const MADE_MEANWHILE = new Set(['23505', '42P07', '42710'])

export async function prepareTable(session: DriverConnection, table: LockTable, create: boolean): Promise<void> {
  const [found] = await session.query(table.findSql, table.qualifiedName)
  if (getColumn(found, 'found') !== '') return checkFormat(getColumn(found, 'comment'), table)
  // The first change then fails, with a message that has the SQL to create the table.
  if (!create) return
  try {
    for (const statement of table.createSql.split(';\n')) await session.query(statement, '')
  } catch (error) {
    if (!MADE_MEANWHILE.has((error as { code?: string }).code ?? '')) throw error
  }
}

/** The format is in the table's comment. Without one the table was made by hand, and has the present format. */
function checkFormat(comment: string, { qualifiedName: path }: LockTable): void {
  const format = Number(/format (\d+)/.exec(comment)?.[1] ?? TABLE_FORMAT)
  if (format === TABLE_FORMAT) return
  const remedy = 'Update halocksmith here, or choose another table'
  throw new StoreFailure('refused', `the table ${path} has locks of format ${format}, and this version knows ${TABLE_FORMAT}. ${remedy}`)
}
