/**
 * Detects whether a process or worker thread is alive. Each one holds a SQLite lock on a small file of its own, which the kernel releases
 * when the process exits for any reason. This also works between containers that share the directory.
 */

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { copyDirectoryPermissions } from '../directory/permissions.js'
import { tryRemoveFile } from '../directory/remove-file.js'
import { isBusyError, openDatabase, type SqliteDatabase } from '../driver.js'

const SUFFIX = '.life'

export class LivenessFiles {
  private ownFile: SqliteDatabase | undefined

  constructor(
    private readonly dir: string,
    /** The id of this process or thread. */
    readonly id: string,
  ) {}

  /** Creates and locks this process's file. Must be called in a write transaction, or a peer could find the file before it is locked. */
  lockOwnFile(): void {
    const file = this.getPath(this.id)
    this.ownFile?.close()
    this.ownFile = openDatabase(file)
    copyDirectoryPermissions(this.dir, file)
    // The file is never written, so it needs no journal file.
    this.ownFile.exec('PRAGMA journal_mode = MEMORY')
    // A peer's probe can cause SQLITE_BUSY, and Deno reports no result code from `exec()`. Elsewhere, a statement can outlast `close()`.
    if ('Deno' in globalThis) this.ownFile.prepare('BEGIN EXCLUSIVE').run()
    else this.ownFile.exec('BEGIN EXCLUSIVE')
  }

  /** Whether this process's file still exists. A cleanup of the directory may have deleted it. */
  get ownFileExists(): boolean {
    return existsSync(this.getPath(this.id))
  }

  /** `unknown` means that the file is missing: the process deleted it on exit, or the directory was cleaned up. */
  getStatus(id: string): 'alive' | 'ended' | 'unknown' {
    if (id === this.id) return 'alive'
    const file = this.getPath(id)
    // Opening a missing file would create it.
    if (!existsSync(file)) return 'unknown'
    let db: SqliteDatabase | undefined
    try {
      db = openDatabase(file)
      db.exec('PRAGMA busy_timeout = 0; SELECT 1 FROM sqlite_schema')
      return 'ended'
    } catch (error) {
      // If unsure, assume that it is alive: a lock held for too long does less harm than a lock with two holders.
      return isBusyError(error) || existsSync(file) ? 'alive' : 'unknown'
    } finally {
      db?.close()
    }
  }

  isAnyAlive(): boolean {
    return this.list().some((id) => this.getStatus(id) === 'alive')
  }

  /** Returns the ids of all processes that have a liveness file. */
  list(): string[] {
    return readdirSync(this.dir).flatMap((file) => (file.endsWith(SUFFIX) ? [file.slice(0, -SUFFIX.length)] : []))
  }

  remove(id: string): void {
    tryRemoveFile(this.getPath(id))
  }

  close(removeFile: boolean): void {
    // Close first, because Windows cannot delete an open file.
    this.ownFile?.close()
    this.ownFile = undefined
    if (removeFile) this.remove(this.id)
  }

  private getPath(id: string): string {
    return join(this.dir, id + SUFFIX)
  }
}
