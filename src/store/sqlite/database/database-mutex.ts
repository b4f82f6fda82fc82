/**
 * A mutex around every access to the database, which does not depend on file locks.
 *
 * SQLite's own locks are POSIX locks, and a process loses them when any of its threads closes any descriptor of the file, as a backup does.
 * Another process could then write at the same time, or truncate the WAL index while this process uses it, which raises SIGBUS. The mutex
 * also keeps writes apart from checkpoints, whose race can corrupt the database before SQLite 3.51.3 (the WAL-reset bug).
 *
 * The mutex is a log file, and relies on the atomicity of appends. A process appends `[>claim]` and reads the log: the first claim in the
 * last line owns the mutex, and releases it by appending a newline. `[old>new]` takes over from an owner that has exited. Claims are unique,
 * so a takeover that comes too late has no effect. The file stays in place, because a backup fails on files that come and go.
 */

import { closeSync, constants, fstatSync, ftruncateSync, openSync, readSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { copyDirectoryPermissions } from '../directory/permissions.js'
import { getErrorCode } from '../error-codes.js'

export const MUTEX_FILE = 'locks.db-mutex'
/** On Windows, a file lock belongs to its handle, so closing another handle does not release it. */
export const USES_MUTEX = process.platform !== 'win32'

const { O_APPEND, O_NOFOLLOW, O_RDWR } = constants
/** The owner empties a log of this size. It then fits into one block of the file system. */
const MAX_LOG_BYTES = 3_500
const NEWLINE = 0x0a
/** Anything else is ignored, such as a partial record after a power failure. */
const RECORD = /\[([\w. -]*)>([\w.-]+ \d+)\]/g

let buffer = Buffer.allocUnsafe(2 * MAX_LOG_BYTES)
/** Shared by all instances, because several may have the same id. */
let claimCount = 0

export class DatabaseMutex {
  private readonly fd: number
  private logBytes = 0
  /** If set, the next attempt reads before it appends, so that retries do not grow the log. */
  private mayBeOwned = true

  /**
   * @param id the id of this process or thread, by which others find out whether it is alive
   * @param create whether to create a missing file
   */
  constructor(
    dir: string,
    private readonly id: string,
    create = false,
  ) {
    const path = join(dir, MUTEX_FILE)
    if (create) createLog(dir, path)
    this.fd = openSync(path, O_RDWR | O_APPEND | O_NOFOLLOW)
  }

  /** Whether the file has been deleted. Other processes then use a new one. */
  get isDeleted(): boolean {
    return fstatSync(this.fd).nlink === 0
  }

  /** Returns the claim that owns the mutex, or an empty string if it is free. */
  readOwner(): string {
    return findOwner(this.readLastLine())
  }

  tryLock(): boolean {
    const owner = this.mayBeOwned ? this.readOwner() : ''
    // An earlier claim of this process remains if an I/O error prevented its release.
    return (owner === '' || getClaimant(owner) === this.id) && this.tryTakeOver(owner)
  }

  /** Locks the mutex if `owner` still owns it. */
  tryTakeOver(owner: string): boolean {
    const claim = `${this.id} ${claimCount++}`
    const record = `[${owner}>${claim}]`
    this.mayBeOwned = true
    writeSync(this.fd, record)
    const line = this.readLastLine()
    this.mayBeOwned = line !== `[>${claim}]` && findOwner(line) !== claim
    return !this.mayBeOwned
  }

  /** Never throws, because the transaction has already been committed. */
  unlock(): void {
    try {
      if (this.logBytes >= MAX_LOG_BYTES || !this.tryEndLine()) ftruncateSync(this.fd, 0)
    } catch {
      this.mayBeOwned = true
    }
  }

  close(): void {
    closeSync(this.fd)
  }

  /** Returns false if the disk is full. */
  private tryEndLine(): boolean {
    try {
      return writeSync(this.fd, '\n') === 1
    } catch {
      return false
    }
  }

  private readLastLine(): string {
    for (; ; buffer = Buffer.allocUnsafe(2 * buffer.length)) {
      const bytes = readSync(this.fd, buffer, 0, buffer.length, 0)
      if (bytes === buffer.length) continue
      this.logBytes = bytes
      return bytes === 0 ? '' : buffer.toString('latin1', buffer.lastIndexOf(NEWLINE, bytes - 1) + 1, bytes)
    }
  }
}

/** Calls `work` with the mutex of a directory whose database need not be open. */
export function withMutex<Result>(dir: string, id: string, work: (mutex: DatabaseMutex) => Result): Result {
  const mutex = new DatabaseMutex(dir, id)
  try {
    return work(mutex)
  } finally {
    mutex.close()
  }
}

/** Returns the claim that owns the mutex, or an empty string if it is free or unreadable. An attempt to lock it reports the error. */
export function readMutexOwner(dir: string): string {
  try {
    return USES_MUTEX ? withMutex(dir, '', (mutex) => mutex.readOwner()) : ''
  } catch {
    return ''
  }
}

/** Returns the id of the process that made a claim. */
export function getClaimant(claim: string): string {
  return claim.slice(0, claim.indexOf(' '))
}

function findOwner(line: string): string {
  let owner = ''
  for (const [, previous, claim] of line.matchAll(RECORD)) if (previous === owner) owner = claim as string
  return owner
}

function createLog(dir: string, path: string): void {
  try {
    closeSync(openSync(path, 'wx'))
    copyDirectoryPermissions(dir, path)
  } catch (error) {
    if (getErrorCode(error) !== 'EEXIST') throw error
  }
}
