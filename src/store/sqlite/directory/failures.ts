/** Translates file system and SQLite errors into failures that say what is wrong and how to fix it. */

import { accessSync, constants } from 'node:fs'
import { StoreFailure, type StoreFailureKind } from '../../store.js'
import { getErrorCode } from '../error-codes.js'
import { type AccessProblem, findAccessProblem } from './access.js'

interface ErrorClass {
  readonly codes: readonly string[]
  /** Only `unreachable` is retried. */
  readonly kind: StoreFailureKind
  readonly text: string
}

const NO_PERMISSION: ErrorClass = {
  codes: ['EACCES', 'EPERM', 'SQLITE_PERM', 'SQLITE_READONLY'],
  kind: 'refused',
  text: 'this user has no write permission. Use another directory, or have its owner grant write access',
}

const CANNOT_OPEN: ErrorClass = {
  codes: ['SQLITE_CANTOPEN'],
  kind: 'refused',
  text: 'a file cannot be opened. Check the permissions of the files in the directory, and the limit on open files',
}

/** An error with any other code is permanent. */
const ERROR_CLASSES: readonly ErrorClass[] = [
  NO_PERMISSION,
  CANNOT_OPEN,
  { codes: ['EROFS'], kind: 'refused', text: 'the file system is read-only. Use another directory' },
  { codes: ['ENOTDIR', 'EEXIST'], kind: 'refused', text: 'a component of the path is a file. Use a dedicated directory for locks' },
  {
    codes: ['ENOENT', 'ELOOP'],
    kind: 'refused',
    text: 'the directory does not exist and cannot be created. Check the path for broken symbolic links',
  },
  { codes: ['ENAMETOOLONG'], kind: 'refused', text: 'the path is too long. Use a shorter path' },
  { codes: ['EMFILE', 'ENFILE'], kind: 'refused', text: 'too many files are open. Raise the limit on open files' },
  { codes: ['EIO', 'SQLITE_IOERR'], kind: 'refused', text: 'a file cannot be read or written. Check the disk and the disk quota' },
  {
    codes: ['SQLITE_NOTADB', 'SQLITE_CORRUPT'],
    kind: 'refused',
    text: 'locks.db is corrupt or not a SQLite database. Stop all processes that use it, delete it, and restart them',
  },
  {
    codes: ['ENOSPC', 'EDQUOT', 'SQLITE_FULL', 'SQLITE_IOERR_SHMSIZE'],
    kind: 'unreachable',
    text: 'the disk is full. Held locks are not released. Free some disk space',
  },
  { codes: ['SQLITE_PROTOCOL'], kind: 'unreachable', text: 'other processes kept the database locked. Try again' },
]

export function createDirectoryFailure(kind: StoreFailureKind, dir: string, message: string, cause?: unknown): StoreFailure {
  return new StoreFailure(kind, `SQLite store at ${dir}: ${message}`, cause)
}

/** Returns a StoreFailure or, if the problem may resolve by itself, an error that is retried like a locked database. */
export function createAccessError(dir: string, { what, remedy, mayResolve }: AccessProblem): Error {
  if (mayResolve) return Object.assign(new Error(what), { code: 'SQLITE_BUSY' })
  return createDirectoryFailure('refused', dir, `${what}. ${remedy}`)
}

/** Whether the permissions of a file may have caused an error. */
export function isAccessError(error: unknown): boolean {
  const errorClass = classify(error)
  return errorClass === NO_PERMISSION || errorClass === CANNOT_OPEN
}

/** Converts a system or SQLite error to a StoreFailure whose message says how to fix it. */
export function translateFileError(dir: string, error: unknown): StoreFailure {
  if (error instanceof StoreFailure) return error
  const problem = isAccessError(error) ? findAccessProblem(dir) : undefined
  if (problem !== undefined) return createDirectoryFailure('refused', dir, `${problem.what}. ${problem.remedy}`, error)
  const reason = (isAccessError(error) ? getReadOnlyError(dir) : undefined) ?? error
  const message = reason instanceof Error ? reason.message : String(reason)
  const errorClass = classify(reason)
  if (errorClass === undefined) return createDirectoryFailure('refused', dir, message, error)
  return createDirectoryFailure(errorClass.kind, dir, `${errorClass.text} (${message})`, error)
}

function classify(error: unknown): ErrorClass | undefined {
  const code = getErrorCode(error)
  return ERROR_CLASSES.find(({ codes }) => code !== undefined && codes.includes(code))
}

/** SQLite reports a read-only file system with the same codes as a missing permission. */
function getReadOnlyError(dir: string): unknown {
  try {
    accessSync(dir, constants.W_OK)
  } catch (error) {
    if (getErrorCode(error) === 'EROFS') return error
  }
  return undefined
}
