/**
 * Tells a lock directory that has moved with its project from one that was cleaned away. Only the latter may be created again: processes
 * that start in the moved project use the moved directory, so a new one at the old path would not exclude them.
 */

import { closeSync, existsSync, fstatSync, openSync, realpathSync, statSync } from 'node:fs'
import { dirname, sep } from 'node:path'
import { createDirectoryFailure } from './failures.js'

export class MoveDetector {
  /** The working directory at the time when a relative URL was resolved. */
  private readonly initialCwd = readWorkingDirectory()
  /** The lock directory as it was last opened, wherever it is now. */
  private fd: number | undefined

  constructor(private readonly dir: string) {}

  /** Called when the lock directory has been opened. */
  track(): void {
    this.close()
    try {
      // Windows does not rename a directory that contains open files.
      if (process.platform !== 'win32') this.fd = openSync(this.dir, 'r')
    } catch {
      // The check of the working directory still applies.
    }
  }

  /** @throws StoreFailure if a directory that contains the lock directory was moved or renamed */
  assertNotMoved(): void {
    const hasParentMoved = this.fd !== undefined && fstatSync(this.fd).nlink > 0 && !existsSync(dirname(this.dir))
    if (!hasParentMoved && !this.hasMovedWithCwd()) return
    const reason = 'a directory in this path was moved or renamed, so locks here would not exclude processes that use its new path'
    throw createDirectoryFailure('refused', this.dir, `${reason}. Restart this process, or move the directory back`)
  }

  close(): void {
    if (this.fd !== undefined) closeSync(this.fd)
    this.fd = undefined
  }

  /** Also detects a move before the first lock, and one after which another directory has taken the old name. */
  private hasMovedWithCwd(): boolean {
    const { initialCwd } = this
    if (initialCwd === undefined || !`${this.dir}${sep}`.startsWith(`${initialCwd.path}${sep}`)) return false
    const cwd = readWorkingDirectory()
    return cwd?.id === initialCwd.id && (cwd.realPath !== initialCwd.realPath || !existsSync(initialCwd.path))
  }
}

/** Returns undefined if the directory was deleted or is inaccessible. Node.js caches `path`, so only `realPath` follows a move. */
function readWorkingDirectory(): { id: string; path: string; realPath: string } | undefined {
  try {
    const { dev, ino } = statSync('.', { bigint: true })
    return { id: `${dev}:${ino}`, path: process.cwd(), realPath: realpathSync.native('.') }
  } catch {
    return undefined
  }
}
