/**
 * The empty directory `<file>.lock`, which is the lock itself, as in proper-lockfile. Its mtime is the lease. Its atime is the holder's
 * *tag*, a random time that the claim also contains, so that a dead claim can end the lease of no other holder.
 */

import fs, { type Stats, type StatsFs } from 'node:fs'
import { dirname, join } from 'node:path'
import { createError } from './options.js'
import { call, hasCode, orNull, retryOnce, type Steps } from './steps.js'

/** The claims that version 3.1.0 has left have no tag. It gave their directories an mtime in the middle of this period: the *mark*. */
const PERIOD_MS = 125
/** Windows rounds times. */
const TOLERANCE_MS = 0.005
/** A tag is one to two times this far in the future, because listing a directory replaces an atime that is in the past. */
const TAG_RANGE_SECONDS = 2 ** 25
/** The types of Linux's SMB client. See statfs(2). */
const SMB_FILE_SYSTEMS = [0xff534d42, 0xfe534d42]

const toMarkMs = (timeMs: number): number => (Math.floor(timeMs / PERIOD_MS) + 0.5) * PERIOD_MS
/** Exact in binary, so that `utimes` does not round it. It is neither the mark nor a whole second, which indicates truncation. */
const toLeaseMs = (timeMs: number): number => (Math.floor(timeMs / PERIOD_MS) + 0.75) * PERIOD_MS
const isSameTime = (aMs: number, bMs: number): boolean => Math.abs(aMs - bMs) < TOLERANCE_MS
const isTagged = ({ atimeMs, ctimeMs }: Stats): boolean => (atimeMs - ctimeMs) / 1_000 > TAG_RANGE_SECONDS / 2

/** Whether the directory was created by the holder with this tag. */
export function belongsTo(stats: Stats, tagSeconds: number | undefined): boolean {
  const { atimeMs, mtimeMs, ctimeMs } = stats
  if (tagSeconds !== undefined) return isSameTime(atimeMs, tagSeconds * 1_000)
  // A new directory can have a marked time by chance, but then it has the same ctime.
  return isSameTime(mtimeMs, toMarkMs(mtimeMs)) && mtimeMs !== ctimeMs && !isTagged(stats)
}

export class LockDirectory {
  readonly tagSeconds = Math.floor(Date.now() / 1_000 + (1 + Math.random()) * TAG_RANGE_SECONDS)
  #atimeMs = 0
  #mtimeMs = 0
  /** Whether the file system stores an mtime unchanged. */
  #isExact = false
  /** Added to every mtime on a file system that truncates it to seconds. The lock would otherwise become stale early. */
  #aheadMs = 0

  constructor(
    readonly path: string,
    readonly staleMs: number,
  ) {}

  /** Creates the directory, in place of an abandoned one. Returns false if the lock is held. Only a claim makes the replacement safe. */
  *tryCreate(claim: { hasRival(): Steps<boolean> }): Steps<boolean> {
    if ((yield* orNull(call('mkdir', this.path), 'EEXIST')) === null) {
      if (yield* claim.hasRival()) return false
      const { stats, isFresh } = yield* this.read()
      if (stats) {
        const isDead = (yield* orNull(call('unlink', getTombstonePath(this.path, stats)))) !== null
        if (isFresh && !isDead) return false
        if ((yield* orNull(this.remove(), 'EPERM')) === null) throw createPermissionError(this.path)
      }
      if ((yield* orNull(call('mkdir', this.path), 'EEXIST')) === null) return false
    }
    try {
      // Another process that found the same stale directory may have removed the new one.
      return (yield* retryOnce(() => orNull(this.#access(this.touch()), 'ENOENT'))) !== null
    } catch (error) {
      yield* orNull(this.remove())
      throw error
    }
  }

  *read(): Steps<Lease> {
    const lease = yield* this.#readOnce()
    if (lease.isFresh || !lease.stats) return lease
    // An SMB client answers from its cache even after `open`, but listing the parent refreshes it. Node.js 16 has no `statfs`.
    const fileSystem = yield* orNull(call<StatsFs>('statfs', this.path))
    if (!fileSystem || SMB_FILE_SYSTEMS.includes(fileSystem.type >>> 0)) yield* orNull(call('readdir', dirname(this.path)))
    // On every file system, so that no other call lies between this reading and the removal.
    return yield* this.#readOnce()
  }

  *#readOnce(): Steps<Lease> {
    return (yield* orNull(readLease(this.path, this.staleMs), 'ENOENT')) ?? { stats: null, isFresh: false }
  }

  /** Returns why the directory is no longer as {@link touch} left it. */
  *findLoss(): Steps<Error | undefined> {
    try {
      const stats = yield* this.#access(readStats(this.path))
      const isOurs = isSameTime(getMtimeMs(stats), this.#mtimeMs) && (!isTagged(stats) || isSameTime(stats.atimeMs, this.#atimeMs))
      if (isOurs) return undefined
      if (!this.#isRounded(stats)) return new Error('Unable to update lock within the stale threshold')
      this.#aheadMs = 1_000
      return undefined
    } catch (error) {
      if (hasCode(error, 'ENOENT')) return error as Error
      throw error
    }
  }

  /** The mtime for a renewal. */
  get nowMs(): number {
    return Date.now() + this.#aheadMs
  }

  *touch(): Steps<void> {
    const mtimeMs = toLeaseMs(this.nowMs)
    yield* call('utimes', this.path, this.tagSeconds, mtimeMs / 1_000)
    // The first assignment stands if the times cannot be read back.
    this.#mtimeMs = mtimeMs
    // After a pause, a renewal would read the times of a successor, and never notice its loss.
    if (this.#isExact) return
    const stats = yield* call<Stats>('stat', this.path)
    this.#atimeMs ||= stats.atimeMs
    this.#mtimeMs = getMtimeMs(stats)
    this.#isExact = isSameTime(this.#mtimeMs, mtimeMs)
    if (this.#mtimeMs % 1_000 !== 0 || this.#aheadMs > 0) return
    this.#aheadMs = 1_000
    yield* this.touch()
  }

  *remove(): Steps<void> {
    yield* orNull(this.#access(call('rmdir', this.path)), 'ENOENT')
  }

  /** Whether these are our times in whole seconds. An SMB client reads back what it has sent, and learns only later what the server stored. */
  #isRounded(stats: Stats): boolean {
    return belongsTo(stats, this.tagSeconds) && stats.mtimeMs % 1_000 === 0 && Math.abs(stats.mtimeMs - this.#mtimeMs) < 1_000
  }

  /** Throws `ENOENT` instead of `ESTALE` if the directory is gone. `ESTALE` alone proves nothing: the export may have been lost for a moment. */
  *#access<Result>(steps: Steps<Result>): Steps<Result> {
    try {
      return yield* steps
    } catch (error) {
      if (hasCode(error, 'ESTALE')) yield* readStats(this.path)
      throw error
    }
  }
}

/** Where the claim of a lock directory's dead holder is moved, so that the evidence reaches the process that publishes the next claim. */
export function getTombstonePath(path: string, { ino, atimeMs }: Stats): string {
  return join(dirname(path), `.lock-${ino}-${Math.round(atimeMs)}`)
}

export function createPermissionError(path: string): Error {
  const advice = 'Have its owner remove it, or set lockfilePath to a directory without the sticky bit'
  return createError('EPERM', `EPERM: not permitted to remove the abandoned lock ${path}. ${advice}`, { path })
}

type Lease = { readonly stats: null; readonly isFresh: false } | { readonly stats: Stats; readonly isFresh: boolean }

export type ReadFlag = 'r' | number

/** @throws `ENOENT` */
export function* readLease(path: string, staleMs: number, flag?: ReadFlag): Steps<Lease> {
  // Read first, so that a pause of this process does not count against the holder.
  const nowMs = Date.now()
  const stats = yield* readStats(path, flag)
  return { stats, isFresh: getMtimeMs(stats) >= nowMs - staleMs }
}

/** An `fs` option that was written for proper-lockfile may provide only `mtime`. */
function getMtimeMs(stats: Stats): number {
  return stats.mtimeMs ?? Number(stats.mtime)
}

/**
 * An NFS client may answer `stat` from its cache, but asks the server on `open`. That needs read permission and a file descriptor.
 * Without `O_NONBLOCK`, a FIFO of that name would block the call. Windows and some mocks lack that flag.
 */
export function* readStats(path: string, flag: ReadFlag = fs.constants?.O_NONBLOCK ?? 'r'): Steps<Stats> {
  const fd = yield* orNull(call<number>('open', path, flag))
  const stats = fd === null ? null : yield* orNull(call<Stats>('fstat', fd))
  if (fd !== null) yield* orNull(call('close', fd))
  return stats ?? (yield* call<Stats>('stat', path))
}
