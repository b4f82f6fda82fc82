/**
 * Opens `locks.db`, the SQLite database that the processes of a machine share, and runs transactions on it. A process may be killed at any
 * time, even inside a transaction, which SQLite then rolls back.
 */

import { existsSync } from 'node:fs'
import { hrtimeMs, wallMs } from '../../../util/time/native-timers.js'
import { type BootIdentity, readBootIdentity } from '../clock/boot-identity.js'
import type { MachineRow } from '../clock/machine-row.js'
import { SharedClock, type SharedClockContext } from '../clock/shared-clock.js'
import type { DirectoryKind } from '../directory/directory.js'
import { createDirectoryFailure } from '../directory/failures.js'
import { copyDirectoryPermissions } from '../directory/permissions.js'
import { createBusyError, isBusyError, openConnection, readPragma, type SqliteConnection, type SqliteStatement } from '../driver.js'
import { LivenessFiles } from '../peers/liveness-files.js'
import { DatabaseGuard } from './database-guard.js'
import { probeTable } from './table-probe.js'
import { Tables } from './tables.js'

/** The format version, stored as `user_version`. Other formats are rejected; a release that changes the format must migrate this one. */
const FORMAT = 1
/** 'halo' in ASCII, stored as `application_id` to identify the database as ours. */
const APPLICATION_ID = 0x68616c6f

/** How long to busy-wait for another process's transaction, which takes tens of microseconds. SQLite's busy handler sleeps for 1 ms. */
const SPIN_MS = 0.3

const getSchemaSql = (schema: string): string => `
CREATE TABLE ${schema}.names (name TEXT PRIMARY KEY, state TEXT NOT NULL, ends_ms REAL) WITHOUT ROWID;
CREATE INDEX ${schema}.names_by_end ON names (ends_ms) WHERE ends_ms IS NOT NULL;
CREATE TABLE ${schema}.sessions (session TEXT PRIMARY KEY, process TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE ${schema}.machine (boot TEXT NOT NULL, base_ms REAL NOT NULL, reserved_ms REAL NOT NULL);
PRAGMA ${schema}.application_id = ${APPLICATION_ID}; PRAGMA ${schema}.user_version = ${FORMAT}`

type TransactionStatements = Readonly<Record<'begin' | 'commit' | 'dataVersion', SqliteStatement>>

/** Returned instead of a result when another process holds the write lock. */
export const BUSY = Symbol('busy')

/** The open databases of this thread. */
const openDatabases = new Set<LockDatabase>()

export class LockDatabase {
  /** The `data_version` for which the caches are valid. SQLite changes it when another connection has committed. */
  private dataVersion: unknown

  private constructor(
    private readonly guard: DatabaseGuard,
    private readonly db: SqliteConnection,
    private readonly sql: TransactionStatements,
    private readonly tables: Tables,
    readonly clock: SharedClock,
  ) {
    guard.rememberFiles()
    openDatabases.add(this)
  }

  /**
   * @param id the id of this process or thread
   * @param register the first transaction. It runs before the mutex is released, or a busy database would have to be opened again
   * @throws an error for which {@link isBusyError} is true, if another process is using the database
   */
  static open(dir: string, kind: DirectoryKind, id: string, register: (tables: Tables) => void): LockDatabase {
    const guard = new DatabaseGuard(dir, id)
    let db: SqliteConnection | undefined
    let hasEntered = false
    try {
      LockDatabase.closeStale(guard.path)
      const boot = readBootIdentity()
      hasEntered = guard.tryEnter(hrtimeMs() + SPIN_MS)
      if (!hasEntered) throw createBusyError()
      const isNew = !existsSync(guard.path)
      db = openConnection(guard.path)
      if (isNew) copyDirectoryPermissions(dir, guard.path)
      const clock = initialize(db, dir, kind, boot)
      probeTable(db, dir)
      const sql = prepareStatements(db)
      const tables = new Tables(db)
      register(tables)
      sql.commit.run()
      const database = new LockDatabase(guard, db, sql, tables, clock)
      guard.leave()
      return database
    } catch (error) {
      if (db !== undefined) rollBack(db)
      guard.close(db, hasEntered)
      throw error
    }
  }

  /** The connections of a process share one WAL index, so a new one would inherit an index that has been deleted. */
  private static closeStale(path: string): void {
    for (const other of openDatabases) {
      if (other.guard.path !== path) continue
      // If the files of the oldest connection are still in place, all later ones have opened the same files.
      if (other.guard.checkFiles()) return
      other.close()
    }
  }

  /** See {@link DatabaseGuard.isIntact}. */
  get isIntact(): boolean {
    return this.guard.isIntact
  }

  /** See {@link DatabaseGuard.checkFiles}. */
  checkFiles(): boolean {
    return this.guard.checkFiles()
  }

  /** Runs `work` in a write transaction. @param spin wait up to {@link SPIN_MS} for another process's transaction to finish */
  tryTransaction<Result>(work: (tables: Tables) => Result, spin = false): Result | typeof BUSY {
    const { sql, guard } = this
    const untilMs = hrtimeMs() + (spin ? SPIN_MS : 0)
    if (!guard.tryEnter(untilMs)) return BUSY
    let inTransaction = false
    try {
      begin(sql, untilMs)
      inTransaction = true
      this.validateCaches()
      const result = work(this.tables)
      this.clock.flush()
      sql.commit.run()
      return result
    } catch (error) {
      this.dataVersion = undefined
      if (inTransaction) rollBack(this.db)
      if (isBusyError(error)) return BUSY
      throw error
    } finally {
      guard.leave()
    }
  }

  private validateCaches(): void {
    const { data_version } = this.sql.dataVersion.get() as { data_version: number }
    if (data_version === this.dataVersion) return
    this.dataVersion = data_version
    this.tables.clearCache()
    this.clock.clearCache()
  }

  close(): void {
    if (openDatabases.delete(this)) this.guard.close(this.db)
  }
}

/** Checks the format, and creates the tables if they are missing. Leaves a write transaction open. */
function initialize(db: SqliteConnection, dir: string, kind: DirectoryKind, boot: BootIdentity): SharedClock {
  // Check before any write, because another application's database must not be modified.
  db.exec('BEGIN')
  const isEmpty = checkFormat(db, dir)
  db.exec('COMMIT')
  // WAL mode needs shared memory, which does not work across operating systems.
  const journalMode = kind === 'shared' ? 'TRUNCATE' : 'WAL'
  // These need locks. On Deno, an error of `exec()` has no result code, so a locked database would count as a permanent error.
  db.prepare(`PRAGMA ${db.schema}.journal_mode = ${journalMode}`).all()
  db.exec(`PRAGMA ${db.schema}.synchronous = NORMAL`)
  db.prepare('BEGIN IMMEDIATE').run()
  // Another process may have created the tables in the meantime.
  if (isEmpty && checkFormat(db, dir)) db.exec(getSchemaSql(db.schema))
  const livenessFiles = new LivenessFiles(dir, '')
  const context: SharedClockContext = { boot, isAnyAlive: () => livenessFiles.isAnyAlive() }
  if (kind === 'shared') rejectOtherSystem(db, dir, context)
  dropSessionTriggers(db)
  return new SharedClock(db, context)
}

/**
 * Versions up to 3.5.3 create three triggers and a session with an empty id. They delete that session after a reboot, and `keep_sessions`
 * then ignores every deletion of a session. They work without all four, and create them only together with the `clock` table.
 */
function dropSessionTriggers(db: SqliteConnection): void {
  if (db.prepare(`SELECT 1 FROM ${db.schema}.sqlite_schema WHERE name = 'keep_sessions'`).get() === undefined) return
  for (const name of ['keep_sessions', 'after_reset', 'older_session']) db.exec(`DROP TRIGGER IF EXISTS ${db.schema}.${name}`)
  db.exec("DELETE FROM sessions WHERE session = ''")
}

function prepareStatements(db: SqliteConnection): TransactionStatements {
  return { begin: db.prepare('BEGIN IMMEDIATE'), commit: db.prepare('COMMIT'), dataVersion: db.prepare(`PRAGMA ${db.schema}.data_version`) }
}

/** @throws an error for which {@link isBusyError} is true */
function begin(sql: TransactionStatements, untilMs: number): void {
  for (;;) {
    try {
      return void sql.begin.run()
    } catch (error) {
      if (!isBusyError(error) || hrtimeMs() > untilMs) throw error
    }
  }
}

function rollBack(db: SqliteConnection): void {
  try {
    db.exec('ROLLBACK')
  } catch {
    // No transaction is open. SQLite also rolls back by itself, for example when the disk is full.
  }
}

/**
 * Returns whether the database is empty. Must be called in a transaction, because another process may be creating the tables.
 *
 * @throws StoreFailure it belongs to another application, or has an unsupported format
 */
function checkFormat(db: SqliteConnection, dir: string): boolean {
  const { tables } = db.prepare(`SELECT COUNT(*) AS tables FROM ${db.schema}.sqlite_schema`).get() as { tables: number }
  const [application, format] = [readPragma(db, 'application_id'), readPragma(db, 'user_version')]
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
function rejectOtherSystem(db: SqliteConnection, dir: string, { boot, isAnyAlive }: SharedClockContext): void {
  const last = db.prepare('SELECT * FROM machine').get() as MachineRow | undefined
  // A visible file lock proves that the last user is on this system, whatever boot id it saw.
  if (last === undefined || last.boot === boot.id || last.reserved_ms <= wallMs() || isAnyAlive()) return
  const reason = "the directory is in use by another operating system, such as this container's host, whose locks are not visible here"
  throw createDirectoryFailure('unreachable', dir, `${reason}. Use a directory that only one of them can access, such as a volume`)
}
