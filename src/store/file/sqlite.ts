/** SQLite: Node's own from version 22.13 on, or the package `better-sqlite3`. The methods used here are the same in both. */

import { requireInstalled } from '../../util/installed.js'
import { StoreFailure } from '../store.js'

export interface Statement {
  run(...values: unknown[]): unknown
  get(...values: unknown[]): unknown
  all(...values: unknown[]): unknown[]
}

export interface Database {
  exec(sql: string): unknown
  prepare(sql: string): Statement
  close(): void
}

type Open = (file: string) => Database

const PACKAGE = 'better-sqlite3'

let open: Open | undefined

/** @throws StoreFailure neither is available */
export function openDatabase(file: string): Database {
  open ??= ofNode() ?? ofPackage()
  return open(file)
}

/** Whether an error means that another process or thread has locked the database. */
export function isBusy(error: unknown): boolean {
  const { errcode, code, message } = error as { errcode?: number; code?: string; message?: string }
  return errcode === 5 || errcode === 6 || /^SQLITE_(BUSY|LOCKED)/.test(code ?? '') || /database( table)? is locked/.test(message ?? '')
}

function ofNode(): Open | undefined {
  const { emitWarning } = process
  // Node warns that its SQLite is experimental, which would appear in the output of every program that locks.
  process.emitWarning = () => {}
  try {
    const { DatabaseSync } = process.getBuiltinModule('node:sqlite') as unknown as { DatabaseSync: new (file: string) => Database }
    return (file) => new DatabaseSync(file)
  } catch {
    return undefined
  } finally {
    process.emitWarning = emitWarning
  }
}

function ofPackage(): Open {
  const { found: Database, problem } = requireInstalled<new (file: string) => Database>(PACKAGE)
  if (Database !== undefined) return (file) => new Database(file)
  const remedy = `Node.js ${process.versions.node} has no SQLite: use version 22.13 or later, or npm install ${PACKAGE}@12`
  throw new StoreFailure('refused', `locks in a file need SQLite. ${remedy}`, problem)
}
