/**
 * Finds out whether a process or worker thread is still alive. Each keeps a small file locked by SQLite, which the system unlocks when the
 * process ends, whatever ends it. This also works between containers that share the folder.
 */

import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { copyDirectoryPermissions } from './directory.js'
import { isBusyError, openDatabase, type SqliteDatabase } from './sqlite.js'

const SUFFIX = '.life'

export class LivenessFiles {
  private own: SqliteDatabase | undefined

  constructor(
    private readonly folder: string,
    /** The id of this process or thread. */
    readonly id: string,
  ) {}

  /** Creates and locks the file. Call it within a change, or another process may find the file before it is locked. */
  lockOwnFile(): void {
    const file = this.fileOf(this.id)
    this.own?.close()
    this.own = openDatabase(file)
    copyDirectoryPermissions(this.folder, file)
    // Nothing is ever written to it, so it needs no journal.
    this.own.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE')
  }

  /** Whether the file still exists: somebody may have cleaned the folder. */
  get ownFileExists(): boolean {
    return existsSync(this.fileOf(this.id))
  }

  /** `unknown`: the file is gone. Either the process has deleted it on exit, or somebody has cleaned the folder. */
  getStatus(id: string): 'alive' | 'ended' | 'unknown' {
    if (id === this.id) return 'alive'
    const file = this.fileOf(id)
    // Opening a missing file would create it.
    if (!existsSync(file)) return 'unknown'
    let life: SqliteDatabase | undefined
    try {
      life = openDatabase(file)
      life.exec('PRAGMA busy_timeout = 0; SELECT 1 FROM sqlite_schema')
      return 'ended'
    } catch (error) {
      // In doubt it is alive: a lock that is kept too long does less harm than one with two holders.
      return isBusyError(error) || existsSync(file) ? 'alive' : 'unknown'
    } finally {
      life?.close()
    }
  }

  /** Whether any process whose id passes the filter is alive. */
  isAnyAlive(filter: (id: string) => boolean = () => true): boolean {
    return this.list().some((id) => filter(id) && this.getStatus(id) === 'alive')
  }

  /** The ids of all files. */
  list(): string[] {
    return readdirSync(this.folder).flatMap((file) => (file.endsWith(SUFFIX) ? [file.slice(0, -SUFFIX.length)] : []))
  }

  /** Deletes the file of a process that has ended. */
  remove(id: string): void {
    rmSync(this.fileOf(id), { force: true })
  }

  close(isTidy: boolean): void {
    if (isTidy) this.remove(this.id)
    this.own?.close()
    this.own = undefined
  }

  private fileOf(id: string): string {
    return join(this.folder, id + SUFFIX)
  }
}
