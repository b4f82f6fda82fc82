/**
 * `locks.db`, the SQLite database that the processes of a machine share. Each may be killed at any moment, even in the middle of a change,
 * which SQLite then undoes.
 */

import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { hrtimeMs, wallMs } from '../../util/time/native-timers.js'
import { MARKER_SEARCH_LENGTH } from '../documents/backend.js'
import { StoreFailure } from '../store.js'
import { readBootIdentity } from './boot-identity.js'
import { copyDirectoryPermissions, type DirectoryKind } from './directory.js'
import type { MachineRow } from './legacy-compat.js'
import { LivenessFiles } from './liveness-files.js'
import { SharedClock, type SharedClockContext } from './shared-clock.js'
import { isBusyError, openDatabase, type SqliteDatabase, type SqliteStatement } from './sqlite.js'

/** The format of the file's content. Other formats are refused; a version that changes it has to convert this one. */
const FORMAT = 1
/** 'halo': SQLite's mark for the program that a database belongs to. */
const APPLICATION = 0x68616c6f

/** What SQLite appends to the name of the file for its journal. */
const JOURNAL = '-wal'
/**
 * How long a change blocks this process while another one, which takes some tens of microseconds, is under way. SQLite itself would wait a
 * whole millisecond.
 */
const SPIN_MS = 0.3
/** How many names are listed at a time. Meanwhile nobody can change the file, and this process does nothing else. */
const TOGETHER = 250
/** How many expired names are deleted whenever one is written that will expire. */
const PRUNED = 4

const TABLES = `
CREATE TABLE names (name TEXT PRIMARY KEY, state TEXT NOT NULL, ends_ms REAL) WITHOUT ROWID;
CREATE INDEX names_by_end ON names (ends_ms) WHERE ends_ms IS NOT NULL;
CREATE TABLE sessions (session TEXT PRIMARY KEY, process TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE machine (boot TEXT NOT NULL, base_ms REAL NOT NULL, reserved_ms REAL NOT NULL);
PRAGMA application_id = ${APPLICATION}; PRAGMA user_version = ${FORMAT}`

const FACTS = `SELECT application_id AS application, user_version AS format, (SELECT COUNT(*) FROM sqlite_schema) AS tables
FROM pragma_application_id, pragma_user_version`

const STATEMENTS = {
  begin: 'BEGIN IMMEDIATE',
  commit: 'COMMIT',
  get: 'SELECT state FROM names WHERE name = ?',
  put: 'INSERT OR REPLACE INTO names VALUES (?, ?, ?)',
  remove: 'DELETE FROM names WHERE name = ?',
  prune: `DELETE FROM names WHERE name IN (SELECT name FROM names WHERE ends_ms < ? LIMIT ${PRUNED})`,
  // x'' stands for the end of the table: SQLite sorts a blob after every text.
  listPage: `SELECT name, state FROM names WHERE name >= ? AND name < coalesce(?, x'') AND (instr(substr(state, 1, ${MARKER_SEARCH_LENGTH}), ?) > 0 OR instr(state, char(10)) > 0)`,
  nextPageStart: `SELECT name FROM names WHERE name >= ? ORDER BY name LIMIT 1 OFFSET ${TOGETHER}`,
  getProcess: 'SELECT process FROM sessions WHERE session = ?',
  listSessions: 'SELECT session FROM sessions',
  listProcessSessions: 'SELECT session FROM sessions WHERE process = ?',
  insertSession: 'INSERT OR REPLACE INTO sessions VALUES (?, ?)',
  deleteSession: 'DELETE FROM sessions WHERE session = ?',
  deleteProcessSessions: 'DELETE FROM sessions WHERE process = ?',
} as const

export type PreparedStatements = Readonly<Record<keyof typeof STATEMENTS, SqliteStatement>>

/** Returned when another process is changing the file. */
export const BUSY = Symbol('busy')

export class LockDatabase {
  private isWhole = true
  /** The files that were opened, by their inodes, because the path may lead to others later. */
  private readonly place: string
  private readonly journal: string

  private constructor(
    private readonly path: string,
    private readonly db: SqliteDatabase,
    readonly sql: PreparedStatements,
    readonly clock: SharedClock,
  ) {
    this.place = placeOf(path)
    this.journal = placeOf(path + JOURNAL)
  }

  /** @throws an error for which {@link isBusyError} is true, when several processes start at once */
  static open(folder: string, kind: DirectoryKind): LockDatabase {
    const path = join(folder, 'locks.db')
    const isNew = !existsSync(path)
    const db = openDatabase(path)
    try {
      if (isNew) copyDirectoryPermissions(folder, path)
      // WAL needs memory that all processes share, which does not work between two operating systems.
      const journal = kind === 'shared' ? 'TRUNCATE' : 'WAL'
      db.exec('PRAGMA busy_timeout = 0')
      // First of all, because a database of another program must not be changed.
      const isEmpty = checkFormat(db, folder)
      db.exec(`PRAGMA journal_mode = ${journal}; PRAGMA synchronous = NORMAL; BEGIN IMMEDIATE`)
      // Another process may have made the tables since.
      if (isEmpty && checkFormat(db, folder)) db.exec(TABLES)
      const lives = new LivenessFiles(folder, '')
      const context: SharedClockContext = {
        boot: readBootIdentity(),
        isShared: kind === 'shared',
        isAnyAlive: (filter) => lives.isAnyAlive(filter),
      }
      if (context.isShared) rejectOtherSystem(db, folder, context)
      const clock = new SharedClock(db, context)
      db.exec('COMMIT')
      const sql = Object.fromEntries(
        Object.entries(STATEMENTS).map(([name, text]) => [name, db.prepare(text)]),
      ) as unknown as PreparedStatements
      return new LockDatabase(path, db, sql, clock)
    } catch (error) {
      // @photostructure/sqlite closes the connection only when its statements are garbage-collected, and would keep the write lock.
      rollBack(db)
      db.close()
      throw error
    }
  }

  /** Whether the path still leads to this file. In one that was deleted or replaced, a process would exclude nobody. */
  get isIntact(): boolean {
    return this.isWhole && placeOf(this.path) === this.place
  }

  /**
   * Notices that the journal was removed, after which a process would exclude nobody either. Another process removes it if it takes itself
   * for the last user. That happens when this process has opened and closed the file by other means, such as for a backup: the system then
   * drops SQLite's locks.
   */
  checkJournal(): void {
    this.isWhole &&= placeOf(this.path + JOURNAL) === this.journal
  }

  /** Makes a change in a transaction. @param patiently wait up to {@link SPIN_MS} for another process to finish its change */
  tryTransaction<Result>(work: (sql: PreparedStatements) => Result, patiently = false): Result | typeof BUSY {
    const { sql } = this
    let begun = false
    try {
      this.begin(patiently ? SPIN_MS : 0)
      begun = true
      const result = work(sql)
      sql.commit.run()
      return result
    } catch (error) {
      if (begun) rollBack(this.db)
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

/** Returns whether the database is empty. @throws StoreFailure it is of another program, or of another format */
function checkFormat(db: SqliteDatabase, folder: string): boolean {
  // All in one query, because another process may be making the tables.
  const { application, format, tables } = db.prepare(FACTS).get() as { application: number; format: number; tables: number }
  if (application === 0 && format === 0 && tables === 0) return true
  if (application !== APPLICATION) {
    throw new StoreFailure('refused', `locks in ${folder}: locks.db there is of another program. Locks need a folder of their own`)
  }
  if (format !== FORMAT) {
    const remedy = 'Update halocksmith here, or choose another folder'
    throw new StoreFailure('refused', `locks in ${folder} are of format ${format}, and this version knows ${FORMAT}. ${remedy}`)
  }
  return false
}

/** @throws StoreFailure another operating system is using the directory, and its file locks are not visible here */
function rejectOtherSystem(db: SqliteDatabase, folder: string, { boot, isAnyAlive }: SharedClockContext): void {
  const last = db.prepare('SELECT * FROM machine').get() as MachineRow | undefined
  // A visible file lock proves that the last user is on this system, whatever boot id it saw.
  if (last === undefined || last.boot === boot.id || last.reserved_ms <= wallMs() || isAnyAlive()) return
  const why = 'another system locks there, such as the host of this container, and the two can’t exclude each other'
  throw new StoreFailure('unreachable', `locks in ${folder}: ${why}. Use a folder that is only on one of them, such as a volume`)
}

function placeOf(path: string): string {
  const found = statSync(path, { throwIfNoEntry: false })
  return found === undefined ? '' : `${found.dev}:${found.ino}`
}
