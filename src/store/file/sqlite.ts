/** Loads a SQLite driver: `node:sqlite` where the runtime has it, otherwise an installed package. The methods used here are the same in all. */

import { runInThisContext } from 'node:vm'
import { requireInstalled } from '../../util/installed.js'
import { StoreFailure } from '../store.js'

export interface Statement {
  run(...values: unknown[]): { readonly changes: number | bigint }
  get(...values: unknown[]): unknown
  all(...values: unknown[]): unknown[]
}

export interface Database {
  exec(sql: string): unknown
  prepare(sql: string): Statement
  close(): void
}

type DatabaseClass = new (file: string) => Database

interface Driver {
  readonly name: string
  readonly Database: DatabaseClass
}

/** Has the API of `node:sqlite`, and prebuilt binaries inside its package. Version 2 needs Node.js 22. */
const PREBUILT = '@photostructure/sqlite'
const BETTER = 'better-sqlite3'

let driver: Driver | undefined

/** @throws StoreFailure no driver is available */
export function sqliteDriver(): Driver {
  driver ??= builtinDriver() ?? installedDriver()
  return driver
}

/** @throws StoreFailure no driver is available */
export function openDatabase(file: string): Database {
  return new (sqliteDriver().Database)(file)
}

/** Whether an error means that another process or thread has locked the database. */
export function isBusy(error: unknown): boolean {
  const { errcode, code, message } = error as { errcode?: number; code?: string; message?: string }
  return errcode === 5 || errcode === 6 || /^SQLITE_(BUSY|LOCKED)/.test(code ?? '') || /database( table)? is locked/.test(message ?? '')
}

function builtinDriver(): Driver | undefined {
  // In Jest, the global `process` is a copy of the one that Node's own code uses.
  const realProcess = runInThisContext('process') as NodeJS.Process
  const { emitWarning } = realProcess
  // Node warns that its SQLite is experimental, which would appear in the output of every program that locks.
  realProcess.emitWarning = () => {}
  try {
    const { DatabaseSync } = process.getBuiltinModule('node:sqlite') as unknown as { DatabaseSync: DatabaseClass }
    return { name: 'node:sqlite', Database: DatabaseSync }
  } catch {
    return undefined
  } finally {
    realProcess.emitWarning = emitWarning
  }
}

function installedDriver(): Driver {
  const prebuilt = requireInstalled<{ DatabaseSync: DatabaseClass }>(PREBUILT)
  if (prebuilt.found !== undefined) return { name: PREBUILT, Database: prebuilt.found.DatabaseSync }
  const better = requireInstalled<DatabaseClass>(BETTER)
  if (better.found !== undefined) return { name: BETTER, Database: better.found }
  const remedy = `Run "npm install ${PREBUILT}@1", or use Node.js 22.13 or later. A bundle also needs the package installed where it runs`
  // If a package is installed and failed to load, its error is the useful cause.
  const cause = (prebuilt.problem as { code?: string }).code === 'MODULE_NOT_FOUND' ? better.problem : prebuilt.problem
  throw new StoreFailure('refused', `the SQLite store needs a driver, and Node.js ${process.versions.node} has none. ${remedy}`, cause)
}
