/**
 * Opens `locks.db`, the SQLite database that the processes of a machine share, and runs transactions on it. A process may be killed at any
 * time, even inside a transaction, which SQLite then rolls back.
 */

import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { hrtimeMs, wallMs } from '../../util/time/native-timers.js'
import { MARKER_SEARCH_LENGTH } from '../documents/backend.js'
import { readBootIdentity } from './boot-identity.js'
import { copyDirectoryPermissions, createDirectoryFailure, type DirectoryKind } from './directory.js'
import type { MachineRow } from './legacy-compat.js'
import { LivenessFiles } from './liveness-files.js'
import { SharedClock, type SharedClockContext } from './shared-clock.js'
import { isBusyError, openDatabase, type SqliteDatabase, type SqliteStatement } from './sqlite.js'

/** The format version, stored as `user_version`. Other formats are rejected; a release that changes the format must migrate this one. */
const FORMAT = 1
/** 'halo' in ASCII, stored as `application_id` to identify the database as ours. */
const APPLICATION_ID = 0x68616c6f

const WAL_SUFFIX = '-wal'
/** How long to busy-wait for another process's transaction, which takes tens of microseconds. SQLite's busy handler sleeps for 1 ms. */
const SPIN_MS = 0.3
/** How many names are listed per transaction. Listing blocks both other writers and this process's event loop. */
const LIST_PAGE_SIZE = 250
/** How many expired rows are deleted with each write of a row that has an expiry time. */
const PRUNE_BATCH_SIZE = 4

const SCHEMA = `
CREATE TABLE names (name TEXT PRIMARY KEY, state TEXT NOT NULL, ends_ms REAL) WITHOUT ROWID;
CREATE INDEX names_by_end ON names (ends_ms) WHERE ends_ms IS NOT NULL;
CREATE TABLE sessions (session TEXT PRIMARY KEY, process TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE machine (boot TEXT NOT NULL, base_ms REAL NOT NULL, reserved_ms REAL NOT NULL);
PRAGMA application_id = ${APPLICATION_ID}; PRAGMA user_version = ${FORMAT}`

const FORMAT_QUERY = `SELECT application_id AS application, user_version AS format, (SELECT COUNT(*) FROM sqlite_schema) AS tables
FROM pragma_application_id, pragma_user_version`

const STATEMENTS = {
  begin: 'BEGIN IMMEDIATE',
  commit: 'COMMIT',
  get: 'SELECT state FROM names WHERE name = ?',
  put: 'INSERT OR REPLACE INTO names VALUES (?, ?, ?)',
  remove: 'DELETE FROM names WHERE name = ?',
  prune: `DELETE FROM names WHERE name IN (SELECT name FROM names WHERE ends_ms < ? LIMIT ${PRUNE_BATCH_SIZE})`,
  // x'' means no upper bound: SQLite sorts every BLOB after every TEXT value.
  listPage: `SELECT name, state FROM names WHERE name >= ? AND name < coalesce(?, x'') AND (instr(substr(state, 1, ${MARKER_SEARCH_LENGTH}), ?) > 0 OR instr(state, char(10)) > 0)`,
  nextPageStart: `SELECT name FROM names WHERE name >= ? ORDER BY name LIMIT 1 OFFSET ${LIST_PAGE_SIZE}`,
  getProcess: 'SELECT process FROM sessions WHERE session = ?',
  listSessions: 'SELECT session FROM sessions',
  listProcessSessions: 'SELECT session FROM sessions WHERE process = ?',
  insertSession: 'INSERT OR REPLACE INTO sessions VALUES (?, ?)',
  deleteSession: 'DELETE FROM sessions WHERE session = ?',
  deleteProcessSessions: 'DELETE FROM sessions WHERE process = ?',
} as const

export type PreparedStatements = Readonly<Record<keyof typeof STATEMENTS, SqliteStatement>>

/** Returned instead of a result when another process holds the write lock. */
export const BUSY = Symbol('busy')

export class LockDatabase {
  private isWalIntact = true
  /** The device and inode of the opened files. The path may later refer to different files. */
  private readonly fileId: string
  private readonly walFileId: string

  private constructor(
    private readonly path: string,
    private readonly db: SqliteDatabase,
    readonly sql: PreparedStatements,
    readonly clock: SharedClock,
  ) {
    this.fileId = getFileId(path)
    this.walFileId = getFileId(path + WAL_SUFFIX)
  }

  /** @throws an error for which {@link isBusyError} is true, when several processes start at once */
  static open(dir: string, kind: DirectoryKind): LockDatabase {
    const path = join(dir, 'locks.db')
    const isNew = !existsSync(path)
    const db = openDatabase(path)
    try {
      if (isNew) copyDirectoryPermissions(dir, path)
      // WAL mode needs shared memory, which does not work across operating systems.
      const journalMode = kind === 'shared' ? 'TRUNCATE' : 'WAL'
      db.exec('PRAGMA busy_timeout = 0')
      // Check before any write, because another application's database must not be modified.
      const isEmpty = checkFormat(db, dir)
      db.exec(`PRAGMA journal_mode = ${journalMode}; PRAGMA synchronous = NORMAL; BEGIN IMMEDIATE`)
      // Another process may have created the tables in the meantime.
      if (isEmpty && checkFormat(db, dir)) db.exec(SCHEMA)
      const livenessFiles = new LivenessFiles(dir, '')
      const context: SharedClockContext = {
        boot: readBootIdentity(),
        isShared: kind === 'shared',
        isAnyAlive: (filter) => livenessFiles.isAnyAlive(filter),
      }
      if (context.isShared) rejectOtherSystem(db, dir, context)
      const clock = new SharedClock(db, context)
      db.exec('COMMIT')
      const statements = Object.entries(STATEMENTS).map(([name, text]) => [name, db.prepare(text)])
      return new LockDatabase(path, db, Object.fromEntries(statements) as PreparedStatements, clock)
    } catch (error) {
      // @photostructure/sqlite closes the connection only when its statements are garbage-collected, and would keep the write lock.
      rollBack(db)
      db.close()
      throw error
    }
  }

  /** Whether the path still refers to the opened file. Locks in a deleted or replaced file would exclude no other process. */
  get isIntact(): boolean {
    return this.isWalIntact && getFileId(this.path) === this.fileId
  }

  /**
   * Detects that the WAL file was removed, which also breaks mutual exclusion. Another process removes it on close if it appears to be the
   * last connection. That happens after this process has opened and closed the database file outside SQLite, for example for a backup:
   * closing any descriptor of a file drops all of the process's POSIX locks on it.
   */
  checkJournal(): void {
    this.isWalIntact &&= getFileId(this.path + WAL_SUFFIX) === this.walFileId
  }

  /** Runs `work` in a write transaction. @param spin wait up to {@link SPIN_MS} for another process's transaction to finish */
  tryTransaction<Result>(work: (sql: PreparedStatements) => Result, spin = false): Result | typeof BUSY {
    const { sql } = this
    let inTransaction = false
    try {
      this.begin(spin ? SPIN_MS : 0)
      inTransaction = true
      const result = work(sql)
      sql.commit.run()
      return result
    } catch (error) {
      if (inTransaction) rollBack(this.db)
      if (isBusyError(error)) return BUSY
      throw error
    }
  }

  /** @throws an error for which {@link isBusyError} is true */
  private begin(spinMs: number): void {
    for (const untilMs = hrtimeMs() + spinMs; ; ) {
      try {
        return void this.sql.begin.run()
      } catch (error) {
        if (!isBusyError(error) || hrtimeMs() > untilMs) throw error
      }
    }
  }

  close(): void {
    this.db.close()
  }
}

function rollBack(db: SqliteDatabase): void {
  try {
    db.exec('ROLLBACK')
  } catch {
    // No transaction is open. SQLite also rolls back by itself, for example when the disk is full.
  }
}

/** Returns whether the database is empty. @throws StoreFailure it belongs to another application, or has an unsupported format */
function checkFormat(db: SqliteDatabase, dir: string): boolean {
  // Use a single query, because another process may be creating the tables.
  const { application, format, tables } = db.prepare(FORMAT_QUERY).get() as { application: number; format: number; tables: number }
  if (application === 0 && format === 0 && tables === 0) return true
  if (application !== APPLICATION_ID) {
    throw createDirectoryFailure('refused', dir, 'locks.db belongs to another application. Use a dedicated directory for locks')
  }
  if (format !== FORMAT) {
    const remedy = 'Update halocksmith, or use another directory'
    throw createDirectoryFailure('refused', dir, `locks.db has format ${format}, but this version supports format ${FORMAT}. ${remedy}`)
  }
  return false
}

/** @throws StoreFailure another operating system is using the directory, and its file locks are not visible here */
function rejectOtherSystem(db: SqliteDatabase, dir: string, { boot, isAnyAlive }: SharedClockContext): void {
  const last = db.prepare('SELECT * FROM machine').get() as MachineRow | undefined
  // A visible file lock proves that the last user is on this system, whatever boot id it saw.
  if (last === undefined || last.boot === boot.id || last.reserved_ms <= wallMs() || isAnyAlive()) return
  const reason = "the directory is in use by another operating system, such as this container's host, whose locks are not visible here"
  throw createDirectoryFailure('unreachable', dir, `${reason}. Use a directory that only one of them can access, such as a volume`)
}

function getFileId(path: string): string {
  const stats = statSync(path, { throwIfNoEntry: false })
  return stats === undefined ? '' : `${stats.dev}:${stats.ino}`
}
