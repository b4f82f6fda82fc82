/** Loads a SQLite driver: `node:sqlite` where the runtime has it, otherwise an installed package. The methods used here are the same in all. */

import { runInThisContext } from 'node:vm'
import { optionalRequire } from '../../util/process/optional-require.js'
import { StoreFailure } from '../store.js'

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

type DatabaseClass = new (file: string) => SqliteDatabase

interface SqliteDriver {
  readonly name: string
  readonly SqliteDatabase: DatabaseClass
}

/** Has the API of `node:sqlite`, and prebuilt binaries inside its package. Version 2 needs Node.js 22. */
const PREBUILT = '@photostructure/sqlite'
const BETTER = 'better-sqlite3'

let driver: SqliteDriver | undefined

/** @throws StoreFailure no driver is available */
export function getSqliteDriver(): SqliteDriver {
  driver ??= builtinDriver() ?? installedDriver()
  return driver
}

/** @throws StoreFailure no driver is available */
export function openDatabase(file: string): SqliteDatabase {
  return new (getSqliteDriver().SqliteDatabase)(file)
}

/** Whether an error means that another process or thread has locked the database. */
export function isBusyError(error: unknown): boolean {
  const { errcode, code, message } = error as { errcode?: number; code?: string; message?: string }
  return errcode === 5 || errcode === 6 || /^SQLITE_(BUSY|LOCKED)/.test(code ?? '') || /database( table)? is locked/.test(message ?? '')
}

function builtinDriver(): SqliteDriver | undefined {
  // In Jest, the global `process` is a copy of the one that Node's own code uses.
  const realProcess = runInThisContext('process') as NodeJS.Process
  const { emitWarning } = realProcess
  // Node warns that its SQLite is experimental, which would appear in the output of every program that locks.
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

function installedDriver(): SqliteDriver {
  const prebuilt = optionalRequire<{ DatabaseSync: DatabaseClass }>(PREBUILT)
  if (prebuilt.loaded !== undefined) return { name: PREBUILT, SqliteDatabase: prebuilt.loaded.DatabaseSync }
  const better = optionalRequire<DatabaseClass>(BETTER)
  if (better.loaded !== undefined) return { name: BETTER, SqliteDatabase: better.loaded }
  const remedy = `Run "npm install ${PREBUILT}@1", or use Node.js 22.13 or later. A bundle also needs the package installed where it runs`
  // If a package is installed and failed to load, its error is the useful cause.
  const cause = (prebuilt.error as { code?: string }).code === 'MODULE_NOT_FOUND' ? better.error : prebuilt.error
  throw new StoreFailure('refused', `the SQLite store needs a driver, and Node.js ${process.versions.node} has none. ${remedy}`, cause)
}
