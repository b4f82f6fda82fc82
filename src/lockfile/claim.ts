/**
 * The claim file, `<file>.lock.owner/._<id>.claim`, which excludes our own processes and describes the holder.
 * `model/lockfile.pml` checks the steps.
 *
 * A claim appears together with its directory, through a rename, which fails while another claim is there. An ID is never reused, and
 * `rmdir` removes only an empty directory. So a slow process that removes a dead claim cannot harm its successor. A recursive removal could.
 */

import fs, { type Stats } from 'node:fs'
import { basename, dirname, join, sep } from 'node:path'
import { CLAIM_SUFFIX, type ClaimRecord, FORMAT, inspect, OWNER_SUFFIX, toHolder } from './inspect.js'
import { getIdentity, type Handle, openHandle } from './liveness.js'
import { createPermissionError, type LockDirectory, readStats } from './lock-directory.js'
import { call, hasCode, orNull, retryOnce, type Steps } from './steps.js'
import type { Holder } from './types.js'

/**
 * A round fails at its rename if another process has both published and withdrawn a claim meanwhile, and earlier after an error. Each kind
 * has this limit, so that one error after many lost races does not count as permanent.
 */
const MAX_FAILURES = 10

/** Claims, what an NFS client keeps of a deleted file until its last reader has closed it, and what file managers leave behind. */
const REMOVABLE = /\.claim(\.open)?$|^\.nfs|^(\.DS_Store|Thumbs\.db|desktop\.ini)$/
/** NFS reports `ESTALE` if another client removes the file during the call. */
const MISSING = ['ENOENT', 'ESTALE']
/** How `open` with `O_NOFOLLOW` fails for a link or a socket. The codes differ between systems. */
const UNOPENABLE_FILE = ['ELOOP', 'EMLINK', 'ENXIO', 'EOPNOTSUPP', 'ENOTSUP']

export class Claim {
  /** Otherwise, the holder has only the lease of the lock directory. */
  isPublished = false
  readonly #id = `${process.pid}-${process.hrtime.bigint().toString(36)}-${Math.random().toString(36).slice(2)}`
  /** Package managers never pack a file with this prefix. */
  readonly #name = `._${this.#id}${CLAIM_SUFFIX}`
  readonly #acquiredAt = Date.now()
  readonly #directory: LockDirectory
  readonly #ownerDir: string
  /** The directory that contains the claim: first a draft, and then `.owner`. */
  #dir: string | undefined
  #handle: Handle | undefined
  /** The invalid claims that this one replaces. A mount of object storage may list a deleted file again. */
  readonly #removed: string[] = []

  constructor(directory: LockDirectory) {
    this.#directory = directory
    this.#ownerDir = directory.path + OWNER_SUFFIX
  }

  get #path(): string {
    return this.#dir + sep + this.#name
  }

  /**
   * Returns the holder, or null if the claim was published or cannot be: see {@link isPublished}. An unknown holder is `{}`.
   *
   * Call it only once. Another process may have found this ID abandoned since, and would remove a second claim that has it.
   */
  *tryPublish(metadata: unknown): Steps<Holder | null> {
    // A holder that uses proper-lockfile has a lock directory but no claim. A claim beside that directory would name this process as
    // the holder, so the first inspection is skipped only if both are missing.
    const seemsFree = (yield* isMissing(this.#ownerDir)) && (yield* isMissing(this.#directory.path))
    for (let errors = 0, renames = 0; errors < MAX_FAILURES && renames < MAX_FAILURES; ) {
      const { holder, entries, move } = errors + renames === 0 && seemsFree ? {} : yield* retryOnce(() => inspect(this.#directory))
      if (holder) return holder

      try {
        if (entries && !(yield* this.#removeAbandoned(entries, move))) break
        if (!this.#dir) yield* this.#writeDraft(metadata)
      } catch (error) {
        errors += 1
        // The holder is dead, but this user may not remove its claim. Its lock directory belongs to the same user as the claim, so
        // waiting until that is stale would not help.
        if (errors === MAX_FAILURES && move && hasCode(error, 'EPERM')) throw createPermissionError(this.#directory.path)
        yield* this.withdraw()
        continue
      }

      const error = yield* this.#renameDraft(this.#ownerDir)
      this.isPublished = !error
      if (this.isPublished) return null

      renames += 1
      if (renames < MAX_FAILURES) yield* this.#prepareRetry(error, renames)
      else if (yield* this.#isContended(error)) return {}
    }

    // No claim can be published here, so the caller relies on the lock directory alone.
    yield* this.withdraw()
    return null
  }

  /** What others read in this claim. */
  getHolder(metadata: unknown): Holder {
    return this.isPublished ? toHolder(JSON.parse(this.#toLine(metadata))) : {}
  }

  /** Whether another claim has joined or replaced this one. On mounts of object storage, a rename merges directories. */
  *hasRival(): Steps<boolean> {
    const names = this.isPublished ? yield* orNull(call<string[]>('readdir', this.#ownerDir)) : null
    return names?.some((name) => name.endsWith(CLAIM_SUFFIX) && name !== this.#name && !this.#removed.includes(name)) === true
  }

  /** Never fails: without its claim, the holder still has the lease of the lock directory. */
  *touch(): Steps<void> {
    const timeSeconds = this.#directory.nowMs / 1_000
    if (this.isPublished) yield* orNull(call('utimes', this.#path, timeSeconds, timeSeconds))
  }

  /** Without `O_CREAT`, because the directory may have a new owner. The first newline ends a line that a failed write has left. */
  *setMetadata(metadata: unknown): Steps<void> {
    if (!this.isPublished) return
    const fd = yield* call<number>('open', this.#path, fs.constants.O_WRONLY | fs.constants.O_APPEND)
    try {
      yield* call('writeFile', fd, `\n${this.#toLine(metadata)}`)
    } finally {
      yield* call('close', fd)
    }
  }

  /** Never fails: a claim that stays behind is void once its handle is closed, or else becomes stale. */
  *withdraw(): Steps<void> {
    const [dir, path, handle] = [this.#dir, this.#path, this.#handle]
    if (!dir) return
    this.#dir = this.#handle = undefined
    if (handle) yield* orNull(handle.close(path))
    yield* orNull(retryOnce(() => call('unlink', path)))
    // A successor may have replaced the empty directory.
    yield* orNull(call('rmdir', dir))
  }

  /** Returns false if `.owner` is a link or has other files, which are not ours to delete. */
  *#removeAbandoned(entries: readonly string[], move: readonly string[] | undefined): Steps<boolean> {
    const ownerDir = this.#ownerDir
    if ((yield* orNull(call<Stats>('lstat', ownerDir), ...MISSING))?.isSymbolicLink()) return false
    if (move) yield* orNull(call('rename', ...move))
    const names = entries.filter((name) => REMOVABLE.test(name))
    this.#removed.push(...names)
    for (const name of names) yield* orNull(call('unlink', join(ownerDir, name)), ...MISSING, 'EBUSY')
    // Windows cannot rename onto an empty directory.
    yield* orNull(call('rmdir', ownerDir), ...MISSING, 'ENOTEMPTY', 'EEXIST')
    return names.length === entries.length
  }

  *#prepareRetry(error: unknown, renames: number): Steps<void> {
    if (hasCode(error, 'ENOENT', 'ENOTDIR')) {
      // A clean-up may have removed the draft. The next round writes a new one.
      yield* this.withdraw()
    } else if (renames > 1 && hasCode(error, 'EPERM', 'EBUSY', 'EACCES')) {
      // On Windows, a virus scanner may have the draft open, and a deleted claim remains until its last reader has closed it.
      // Yielding a number sleeps for that many milliseconds.
      yield Math.random() * 4 * renames
    }
  }

  /**
   * Whether other claims explain this error of a rename, and not a lasting obstacle. The code alone does not tell: it differs between file
   * systems, and may come from a client's cache. So an obstacle must show itself, as a file at `.owner` or as a failed rename to an unused name.
   */
  *#isContended(error: unknown): Steps<boolean> {
    if (hasCode(error, 'ENAMETOOLONG') || (hasCode(error, 'ENOTDIR') && (yield* isOtherFile(this.#ownerDir)))) return false
    // No shorter than the real name, because Windows reports one that is too long as missing.
    const unusedName = `.lock-${this.#id}-2`.padEnd(basename(this.#ownerDir).length, '2')
    return (yield* this.#renameDraft(join(dirname(this.#ownerDir), unusedName))) === undefined
  }

  *#writeDraft(metadata: unknown): Steps<void> {
    this.#dir = join(dirname(this.#ownerDir), `.lock-${this.#id}`)
    yield* orNull(call('mkdir', this.#dir), 'EEXIST')
    this.#handle = yield* openHandle(this.#path)
    yield* call('writeFile', this.#path, this.#toLine(metadata), { encoding: 'utf8', flag: 'wx' })
    yield* orNull(shareDraft(this.#path))
  }

  /** Returns the error. */
  *#renameDraft(dir: string): Steps<unknown> {
    try {
      // Not through `call`, which would retry on Windows while another claim is there.
      yield ['rename', this.#dir, dir]
    } catch (error) {
      // NFS repeats a request whose reply was lost, and then reports the failure of the repetition.
      if ((yield* orNull(readStats(dir + sep + this.#name))) === null) return error
    }
    this.#dir = dir
    return undefined
  }

  #toLine(metadata: unknown): string {
    const record: ClaimRecord = {
      v: FORMAT,
      dir: this.#ownerDir,
      handle: this.#handle?.name,
      tag: this.#directory.tagSeconds,
      acquiredAt: this.#acquiredAt,
      stale: this.#directory.staleMs,
      metadata,
      ...getIdentity(),
    }
    return `${JSON.stringify(record)}\n`
  }
}

/** The path is usually missing, and an error takes longer to create than this call. */
function* isMissing(path: string): Steps<boolean> {
  return !(yield* orNull(call<Stats | undefined>('lstat', path, { throwIfNoEntry: false })))
}

/**
 * Whether something other than a directory has this name. An SMB client can cache a directory that is being removed as a regular file, and
 * only `open` then asks the server.
 */
function* isOtherFile(path: string): Steps<boolean> {
  try {
    // Opening a FIFO would otherwise block.
    const fd = yield* call<number>('open', path, fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW | fs.constants.O_NONBLOCK)
    const stats = yield* orNull(call<Stats>('fstat', fd))
    yield* orNull(call('close', fd))
    return stats !== null && !stats.isDirectory()
  } catch (error) {
    return hasCode(error, ...UNOPENABLE_FILE)
  }
}

/** Lets all users who may write to the parent directory read the claim and remove it after a crash, whatever the umask. */
function* shareDraft(draft: string): Steps<void> {
  const userId = process.geteuid?.()
  if (typeof userId !== 'number') return
  const draftDir = dirname(draft)
  const { mode, uid, gid } = yield* call<Stats>('stat', dirname(draftDir))
  if ((mode & 0o022) === 0 && uid === userId) return
  for (const path of [draft, draftDir]) {
    // Those users could replace the draft with a link.
    const fd = yield* call<number>('open', path, fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW)
    if (path === draftDir) yield* orNull(call('fchown', fd, userId === 0 ? uid : userId, gid))
    yield* orNull(call('fchmod', fd, path === draftDir ? (mode & 0o7777) | 0o755 : 0o644))
    yield* call('close', fd)
  }
}
