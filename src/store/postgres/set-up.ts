/** Creates the table if it is missing, and checks its format. */

import { StoreFailure } from '../store.js'
import type { Session } from './session.js'
import { FORMAT, type Table, textOf } from './table.js'

/** SQLSTATEs which mean that another process created it at the same moment. */
const MADE_MEANWHILE = new Set(['23505', '42P07', '42710'])

export async function prepareTable(session: Session, table: Table, create: boolean): Promise<void> {
  const [found] = await session.ask(table.find, table.path)
  if (textOf(found, 'found') !== '') return checkFormat(textOf(found, 'comment'), table)
  // The first change then fails, with a message that has the SQL to create the table.
  if (!create) return
  try {
    for (const statement of table.sql.split(';\n')) await session.ask(statement, '')
  } catch (error) {
    if (!MADE_MEANWHILE.has((error as { code?: string }).code ?? '')) throw error
  }
}

/** The format is in the table's comment. Without one the table was made by hand, and has the present format. */
function checkFormat(comment: string, { path }: Table): void {
  const format = Number(/format (\d+)/.exec(comment)?.[1] ?? FORMAT)
  if (format === FORMAT) return
  const remedy = 'Update halocksmith here, or choose another table'
  throw new StoreFailure('refused', `the table ${path} has locks of format ${format}, and this version knows ${FORMAT}. ${remedy}`)
}
