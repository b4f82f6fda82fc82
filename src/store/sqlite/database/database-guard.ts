/**
 * Keeps the database safe for a process that has lost its POSIX locks, because it opened and closed the files outside SQLite. To other
 * processes, such a process appears to have no connection:
 *
 * - The next one to connect truncates and rebuilds the WAL index, and any of them may write at any time. `database-mutex.ts` keeps both from
 *   happening during an access.
 * - The last one to disconnect deletes the WAL and its index. {@link DatabaseGuard.close} prevents that. Other programs, such as the
 *   `sqlite3` shell, still do it, so each access checks the index first.
 */

import { appendFileSync, type Stats, statSync } from 'node:fs'
import { join } from 'node:path'
import { hrtimeMs } from '../../../util/time/native-timers.js'
import { DATABASE_FILE } from '../directory/file-names.js'
import { openReadOnly, type SqliteConnection, type SqliteDatabase } from '../driver.js'
import { LivenessFiles } from '../peers/liveness-files.js'
import { DatabaseMutex, USES_MUTEX } from './database-mutex.js'

/** SQLite maps the WAL index into memory in regions of this size. */
const WAL_INDEX_REGION_BYTES = 32_768
/** How long to busy-wait for the mutex in order to close a connection, which cannot be postponed. */
const CLOSE_SPIN_MS = 5

/** A file that SQLite has open. Its path may later refer to another file. */
class OpenFile {
  private readonly original: Stats | undefined

  constructor(readonly path: string) {
    this.original = statSync(path, { throwIfNoEntry: false })
  }

  /** Returns the size of the file, or undefined if it has been deleted or replaced. A file that never existed has no size limit. */
  getSize(): number | undefined {
    const { original } = this
    if (original === undefined) return Number.POSITIVE_INFINITY
    const stats = statSync(this.path, { throwIfNoEntry: false })
    return stats?.ino === original.ino && stats.dev === original.dev ? stats.size : undefined
  }
}

export class DatabaseGuard {
  readonly path: string
  private readonly mutex: DatabaseMutex | undefined
  private files: Readonly<Record<'database' | 'wal' | 'walIndex', OpenFile>> | undefined
  private isStale = false

  /** @param id the id of this process or thread */
  constructor(
    private readonly dir: string,
    private readonly id: string,
  ) {
    this.path = join(dir, DATABASE_FILE)
    this.mutex = USES_MUTEX ? new DatabaseMutex(dir, id, true) : undefined
  }

  /** Whether the paths still refer to the opened files. Locks in a deleted or replaced file would exclude no other process. */
  get isIntact(): boolean {
    return !this.isStale && this.files?.database.getSize() !== undefined
  }

  /** Records which files SQLite has opened. Must be called before {@link leave}. */
  rememberFiles(): void {
    const { path } = this
    this.files = { database: new OpenFile(path), wal: new OpenFile(`${path}-wal`), walIndex: new OpenFile(`${path}-shm`) }
  }

  /** Updates {@link isIntact} for the files that are not checked on each access. Returns whether they are all in place. */
  checkFiles(): boolean {
    this.isStale ||= this.files?.wal.getSize() === undefined || this.mutex?.isDeleted === true
    return !this.isStale
  }

  /** Returns whether this process may access the database until it calls {@link leave}. @param untilMs when to stop busy-waiting */
  tryEnter(untilMs: number): boolean {
    const { mutex } = this
    if (this.isStale || mutex === undefined) return !this.isStale
    while (!mutex.tryLock()) if (hrtimeMs() > untilMs) return false
    let isUsable = false
    try {
      isUsable = this.checkWalIndex()
      return isUsable
    } finally {
      if (!isUsable) mutex.unlock()
    }
  }

  leave(): void {
    this.mutex?.unlock()
  }

  /** Closes a connection, and the database guard. Only the last process in the directory lets SQLite delete the WAL. */
  close(db: SqliteConnection | undefined, hasEntered = false): void {
    let reader: SqliteDatabase | undefined
    let isExclusive = hasEntered
    try {
      isExclusive ||= db !== undefined && this.tryEnter(hrtimeMs() + CLOSE_SPIN_MS)
      if (db !== undefined && this.mutex !== undefined && this.needsWalKept(isExclusive)) {
        // A connection deletes nothing while its process has another one, and a read-only connection never does.
        reader = openReadOnly(this.path)
        reader.exec('PRAGMA busy_timeout = 0; PRAGMA schema_version')
      }
    } catch {
      // The database is unusable, or its directory is gone.
    }
    try {
      db?.close()
    } finally {
      reader?.close()
      if (isExclusive) this.leave()
      this.mutex?.close()
      this.isStale = true
    }
  }

  private needsWalKept(isExclusive: boolean): boolean {
    // SQLite itself leaves the files alone if the database was moved.
    if (this.files !== undefined && this.files.database.getSize() === undefined) return false
    return !isExclusive || new LivenessFiles(this.dir, this.id).list().some((id) => id !== this.id)
  }

  private checkWalIndex(): boolean {
    if (this.files === undefined) return true
    const { walIndex } = this.files
    const size = walIndex.getSize()
    this.isStale = size === undefined
    // A process truncated the index and was killed before it had rebuilt it. SQLite rebuilds it, but expects the mapped size.
    if (size !== undefined && size < WAL_INDEX_REGION_BYTES) appendFileSync(walIndex.path, Buffer.alloc(WAL_INDEX_REGION_BYTES - size))
    return !this.isStale
  }
}
