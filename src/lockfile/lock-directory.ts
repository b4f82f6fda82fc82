/**
 * The empty directory `<file>.lock`, which excludes proper-lockfile. Its mtime shows that the holder is alive.
 *
 * Our holders set an mtime that proper-lockfile never does: the mark. They also own the claim while they use the directory. A process that owns
 * the claim therefore knows that a marked directory is abandoned, even if it is not stale yet.
 */

import type { Stats } from 'node:fs'
import { call, orNull, type Steps } from './steps.js'

/** Marks are odd multiples of 1/16 s. These are exact in binary, and are never whole milliseconds. */
const MARK_PERIOD_MS = 125
/** Windows rounds times. */
const TOLERANCE_MS = 0.005

const toMarkMs = (timeMs: number): number => (Math.floor(timeMs / MARK_PERIOD_MS) + 0.5) * MARK_PERIOD_MS
const isSameTime = (aMs: number, bMs: number): boolean => Math.abs(aMs - bMs) < TOLERANCE_MS

export class LockDirectory {
  private mtimeMs = Number.NaN
  /** Added to every mtime on a file system that truncates it to seconds. The lock would otherwise become stale early. */
  private aheadMs = 0

  constructor(
    private readonly path: string,
    private readonly staleMs: number,
  ) {}

  /** Creates the directory, in place of an abandoned one. The caller must own the claim. Returns false if proper-lockfile has the lock. */
  *tryCreate(): Steps<boolean> {
    if ((yield* orNull(call('mkdir', this.path), 'EEXIST')) === null) {
      const status = yield* this.getStatus()
      if (status === 'held') return false
      if (status === 'abandoned') yield* this.remove()
      if ((yield* orNull(call('mkdir', this.path), 'EEXIST')) === null) return false
    }
    try {
      // Another process that found the same stale directory may have removed the new one.
      return (yield* orNull(this.mark(), 'ENOENT')) !== null
    } catch (error) {
      yield* orNull(this.remove())
      throw error
    }
  }

  /** The status of the directory, given that no other process has a valid claim. */
  *getStatus(): Steps<'missing' | 'held' | 'abandoned'> {
    const nowMs = Date.now()
    const stats = yield* readStats(this.path)
    if (stats === null) return 'missing'
    const { mtimeMs, ctimeMs } = stats
    // A new directory can have a marked time by chance, but then it has the same ctime.
    const isMarked = isSameTime(mtimeMs, toMarkMs(mtimeMs)) && mtimeMs !== ctimeMs
    return isMarked || mtimeMs < nowMs - this.staleMs ? 'abandoned' : 'held'
  }

  /** Whether the directory is as {@link mark} left it. */
  *isOurs(): Steps<boolean> {
    const stats = yield* readStats(this.path)
    return stats !== null && isSameTime(stats.mtimeMs, this.mtimeMs)
  }

  /** The mtime for a renewal, in seconds. */
  get timeSeconds(): number {
    return toMarkMs(Date.now() + this.aheadMs) / 1_000
  }

  *mark(): Steps<void> {
    const { timeSeconds } = this
    yield* call('utimes', this.path, timeSeconds, timeSeconds)
    // The first assignment stands if the time cannot be read back.
    this.mtimeMs = timeSeconds * 1_000
    this.mtimeMs = (yield* call<Stats>('stat', this.path)).mtimeMs
    if (this.mtimeMs % 1_000 !== 0 || this.aheadMs > 0) return
    this.aheadMs = 1_000
    yield* this.mark()
  }

  *remove(): Steps<void> {
    yield* orNull(call('rmdir', this.path), 'ENOENT')
  }
}

/** Returns null if the path does not exist. An NFS client may answer `stat` from its cache, but asks the server on `open`. */
export function* readStats(path: string): Steps<Stats | null> {
  const fd = yield* orNull(call<number>('open', path, 'r'))
  // Opening needs read permission and a free file descriptor.
  if (fd === null) return yield* orNull(call<Stats>('stat', path), 'ENOENT')
  try {
    return yield* orNull(call<Stats>('fstat', fd), 'ENOENT', 'ESTALE')
  } finally {
    yield* call('close', fd)
  }
}
