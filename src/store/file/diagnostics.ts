/** Facts about a folder of locks, for `halocksmith doctor`. */

import { join } from 'node:path'
import { LivenessFiles } from './liveness-files.js'
import { getSqliteDriver, openDatabase } from './sqlite.js'

export interface ProcessCounts {
  /** How many locksmiths use the folder now. */
  readonly alive: number
  /** How many were killed and have left files, which later processes delete. */
  readonly killed: number
}

export function countProcesses(folder: string): ProcessCounts {
  const lives = new LivenessFiles(folder, '')
  const found = lives.list().map((id) => lives.getStatus(id))
  const count = (what: string): number => found.filter((one) => one === what).length
  return { alive: count('alive'), killed: count('ended') }
}

export interface SqliteDatabaseInfo {
  /** The version of SQLite, and which one is used. */
  readonly sqlite: string
  readonly format: number
  /** Whether processes share memory through the folder, as they do on a local disk. */
  readonly usesWal: boolean
}

/** Only for a folder that has a database. */
export function readDatabaseInfo(folder: string): SqliteDatabaseInfo {
  const db = openDatabase(join(folder, 'locks.db'))
  try {
    const read = (sql: string): unknown => Object.values(db.prepare(sql).get() as object)[0]
    return {
      sqlite: `${read('SELECT sqlite_version()')} of ${getSqliteDriver().name}`,
      format: Number(read('PRAGMA user_version')),
      usesWal: read('PRAGMA journal_mode') === 'wal',
    }
  } finally {
    db.close()
  }
}
