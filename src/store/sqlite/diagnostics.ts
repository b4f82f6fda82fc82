/** Inspects a lock directory for `halocksmith doctor`. */

import { join } from 'node:path'
import { getSqliteDriver, openConnection, readPragma } from './driver.js'
import { LivenessFiles } from './peers/liveness-files.js'

export interface ProcessCounts {
  /** How many locksmiths currently use the directory. */
  readonly alive: number
  /** How many were killed and left files behind, which later processes delete. */
  readonly killed: number
}

export function countProcesses(dir: string): ProcessCounts {
  const livenessFiles = new LivenessFiles(dir, '')
  const statuses = livenessFiles.list().map((id) => livenessFiles.getStatus(id))
  const count = (expected: string): number => statuses.filter((status) => status === expected).length
  return { alive: count('alive'), killed: count('ended') }
}

export interface SqliteDatabaseInfo {
  /** The SQLite version and the name of the driver. */
  readonly sqlite: string
  readonly format: number
  /** Whether the database is in WAL mode, which needs shared memory and is used on local disks. */
  readonly usesWal: boolean
}

/** The directory must already contain a database. */
export function readDatabaseInfo(dir: string): SqliteDatabaseInfo {
  const db = openConnection(join(dir, 'locks.db'))
  try {
    const { version } = db.prepare('SELECT sqlite_version() AS version').get() as { version: string }
    return {
      sqlite: `${version} (${getSqliteDriver().name})`,
      format: Number(readPragma(db, 'user_version')),
      usesWal: readPragma(db, 'journal_mode') === 'wal',
    }
  } finally {
    db.close()
  }
}
