/** Loads a SQLite driver: `node:sqlite` if the runtime has it, otherwise an installed package. Only methods common to all are used. */

import { runInThisContext } from 'node:vm'
import { isOutOfDescriptors, optionalRequire } from '../../util/process/optional-require.js'
import { StoreFailure } from '../store.js'
import { getErrorCode } from './error-codes.js'

export interface SqliteStatement {
  run(...values: unknown[]): { readonly changes: number | bigint }
  get(...values: unknown[]): unknown
  all(...values: unknown[]): unknown[]
}

export interface SqliteDatabase {
  exec(sql: string): unknown
  prepare(sql: string): SqliteStatement
  close(): void
}

/** A connection whose file is closed by {@link SqliteDatabase.close}, even if it has prepared statements. */
export interface SqliteConnection extends SqliteDatabase {
  /** The schema name of the file. Pragmas, `CREATE` statements and `sqlite_schema` must be qualified with it. */
  readonly schema: string
}

type DatabaseClass = new (file: string, options?: object) => SqliteDatabase

interface SqliteDriver {
  readonly name: string
  readonly SqliteDatabase: DatabaseClass
}

/** Has the API of `node:sqlite` and ships prebuilt binaries in its package. Version 2 requires Node.js 22. */
const PREBUILT_SQLITE = '@photostructure/sqlite'
const BETTER_SQLITE = 'better-sqlite3'

let driver: SqliteDriver | undefined

/** @throws StoreFailure no driver is available */
export function getSqliteDriver(): SqliteDriver {
  driver ??= loadBuiltinDriver() ?? loadInstalledDriver()
  return driver
}

/** @throws StoreFailure no driver is available */
export function openDatabase(file: string): SqliteDatabase {
  return new (getSqliteDriver().SqliteDatabase)(file)
}

/** @throws StoreFailure no driver is available */
export function openReadOnly(file: string): SqliteDatabase {
  const { name, SqliteDatabase } = getSqliteDriver()
  return new SqliteDatabase(file, name === BETTER_SQLITE ? { readonly: true } : { readOnly: true })
}

/** Opens a database for prepared statements, which fail at once if it is locked. @throws StoreFailure no driver is available */
export function openConnection(file: string): SqliteConnection {
  // This driver closes a database only when its statements are garbage-collected, but detaches one at once.
  const isAttached = getSqliteDriver().name === PREBUILT_SQLITE
  const db = openDatabase(isAttached ? ':memory:' : file)
  try {
    db.exec('PRAGMA busy_timeout = 0')
    if (isAttached) db.prepare('ATTACH ? AS locks').run(file)
  } catch (error) {
    db.close()
    throw error
  }
  return {
    schema: isAttached ? 'locks' : 'main',
    exec: (sql) => db.exec(sql),
    prepare: (sql) => db.prepare(sql),
    close() {
      try {
        if (isAttached) db.exec('DETACH locks')
      } finally {
        db.close()
      }
    },
  }
}

/** Returns the value of a pragma of the connection's file. */
export function readPragma(db: SqliteConnection, name: string): unknown {
  return Object.values(db.prepare(`PRAGMA ${db.schema}.${name}`).get() as object)[0]
}

/** Returns an error for which {@link isBusyError} is true. */
export function createBusyError(): Error {
  return Object.assign(new Error('database is locked'), { code: 'SQLITE_BUSY' })
}

/** Whether an error means that another process or thread has locked the database. */
export function isBusyError(error: unknown): boolean {
  const code = getErrorCode(error)
  return code === 'SQLITE_BUSY' || code === 'SQLITE_LOCKED'
}

function loadBuiltinDriver(): SqliteDriver | undefined {
  // Under Jest, the global `process` is a copy of the object that Node.js uses internally.
  const realProcess = runInThisContext('process') as NodeJS.Process
  const { emitWarning } = realProcess
  // Suppress the ExperimentalWarning of `node:sqlite`, which every application that uses this store would otherwise print.
  realProcess.emitWarning = () => {}
  try {
    const { DatabaseSync } = process.getBuiltinModule('node:sqlite') as unknown as { DatabaseSync: DatabaseClass }
    return { name: 'node:sqlite', SqliteDatabase: DatabaseSync }
  } catch {
    return undefined
  } finally {
    realProcess.emitWarning = emitWarning
  }
}

function loadInstalledDriver(): SqliteDriver {
  const prebuilt = optionalRequire<{ DatabaseSync: DatabaseClass }>(PREBUILT_SQLITE)
  if (prebuilt.loaded !== undefined) return { name: PREBUILT_SQLITE, SqliteDatabase: prebuilt.loaded.DatabaseSync }
  const better = optionalRequire<DatabaseClass>(BETTER_SQLITE)
  if (better.loaded !== undefined) return { name: BETTER_SQLITE, SqliteDatabase: better.loaded }

  // This store rejects a request whenever it lacks a descriptor, also for its database.
  if (isOutOfDescriptors(prebuilt.error)) {
    throw new StoreFailure('refused', 'cannot load a SQLite driver: too many files are open. Raise the limit on open files', prebuilt.error)
  }

  const remedy = `Run "npm install ${PREBUILT_SQLITE}@1", or use Node.js 22.13 or later. A bundle needs the package installed where it runs`
  // If a package is installed and failed to load, its error is the useful cause.
  const cause = (prebuilt.error as { code?: string }).code === 'MODULE_NOT_FOUND' ? better.error : prebuilt.error
  throw new StoreFailure('refused', `no SQLite driver found: Node.js ${process.versions.node} lacks node:sqlite. ${remedy}`, cause)
}
