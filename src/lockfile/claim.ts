/**
 * The file `<file>.lock.owner/<id>.claim`, which excludes our own processes and describes the holder. `model/lockfile.pml` checks the steps.
 *
 * A claim appears together with its directory, through a rename, which fails while another claim is there. An ID is never reused, and
 * `rmdir` removes only an empty directory. So a slow process that removes a dead claim cannot harm its successor. A recursive removal could.
 */

import { constants, type Stats } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import { attempt, getIdentity, type Identity, isAlive, OPEN_SUFFIX, openLivenessFile } from './liveness.js'
import { readStats } from './lock-directory.js'
import { createError } from './options.js'
import { call, hasCode, orNull, type Steps } from './steps.js'
import type { Holder } from './types.js'

/** One line of JSON in a claim. The last complete line counts, and unknown members are ignored. */
interface ClaimRecord extends Partial<Identity>, Holder {
  readonly v?: number
  readonly stale?: number
}

const FORMAT = 1
const SUFFIX = '.claim'
/** A round is repeated only if another process has both taken and given up the claim meanwhile, or if an error may be transient. */
const MAX_ROUNDS = 10

export class Claim {
  private readonly id = `${process.pid}-${process.hrtime.bigint().toString(36)}-${Math.random().toString(36).slice(2)}`
  private readonly acquiredAt = Date.now()
  private readonly dir: string
  private readonly path: string
  private closeLivenessFile: (() => void) | undefined

  constructor(
    lockPath: string,
    private readonly staleMs: number,
  ) {
    this.dir = `${lockPath}.owner`
    this.path = this.dir + sep + this.id + SUFFIX
  }

  /** Returns null on success, and otherwise the holder. Call it only once, because other processes may have condemned the ID since. */
  *tryCreate(metadata: unknown): Steps<Holder | null> {
    for (let round = 1; ; round++) {
      const entries = yield* this.list()
      const holder = yield* this.findHolderIn(entries)
      if (holder !== null) return holder
      if (entries !== null) yield* this.removeAbandoned(entries)
      const error = yield* this.publish(metadata)
      if (error === undefined) break
      // On Windows, a deleted claim can remain until another process has finished reading it.
      const isOccupied = entries?.[0] || hasCode(error, 'ENOTEMPTY', 'EEXIST')
      // Windows and sticky directories report another claim as a missing permission. If none shows up, the error is what it says.
      if (!isOccupied && (round === MAX_ROUNDS || !hasCode(error, 'EPERM', 'EBUSY', 'EACCES'))) throw error
      if (round === MAX_ROUNDS) return {}
      if (round > 1) yield Math.random() * 4 * round
    }
    this.closeLivenessFile = openLivenessFile(this.path)
    return null
  }

  /** Returns the holder of a valid claim. Writes nothing. */
  *findHolder(): Steps<Holder | null> {
    return yield* this.findHolderIn(yield* this.list())
  }

  *touch(timeSeconds: number): Steps<void> {
    yield* call('utimes', this.path, timeSeconds, timeSeconds)
  }

  /** Without `O_CREAT`, because the directory may have a new owner. The first newline ends a line that a failed write has left. */
  *setMetadata(metadata: unknown): Steps<void> {
    const fd = yield* call<number>('open', this.path, constants.O_WRONLY | constants.O_APPEND)
    try {
      yield* call('writeFile', fd, `\n${this.toLine(metadata)}`)
    } finally {
      yield* call('close', fd)
    }
  }

  *withdraw(): Steps<void> {
    if (this.closeLivenessFile !== undefined) {
      this.closeLivenessFile()
      this.closeLivenessFile = undefined
      yield* orNull(call('unlink', this.path + OPEN_SUFFIX))
    }
    yield* orNull(call('unlink', this.path), 'ENOENT')
    // A successor may have replaced the empty directory.
    yield* orNull(call('rmdir', this.dir))
  }

  private *list(): Steps<string[] | null> {
    // The directory is usually missing, and an error takes longer to create than this call.
    if (!(yield* orNull(call<Stats | undefined>('lstat', this.dir, { throwIfNoEntry: false }), 'ENOENT'))) return null
    return yield* orNull(call<string[]>('readdir', this.dir), 'ENOENT')
  }

  private *findHolderIn(entries: readonly string[] | null): Steps<Holder | null> {
    for (const entry of entries?.filter((name) => name.endsWith(SUFFIX)) ?? []) {
      const path = join(this.dir, entry)
      const record = parseClaim((yield* orNull(call<string>('readFile', path, 'utf8'), 'ENOENT', 'ESTALE', 'EACCES')) ?? '')
      if (!(isAlive(record, path) ?? (yield* this.isLeaseValid(record, path)))) continue
      const { pid, hostname, acquiredAt, metadata } = record
      return Object.fromEntries(Object.entries({ pid, hostname, acquiredAt, metadata }).filter(([, value]) => value !== undefined))
    }
    return null
  }

  private *isLeaseValid({ stale }: ClaimRecord, path: string): Steps<boolean> {
    // Read first, so that a pause of this process does not count against the holder.
    const nowMs = Date.now()
    const stats = yield* readStats(path)
    return stats !== null && stats.mtimeMs >= nowMs - Math.max(this.staleMs, Number(stale) || 0)
  }

  private *removeAbandoned(entries: readonly string[]): Steps<void> {
    const isLink = (yield* orNull(call<Stats>('lstat', this.dir), 'ENOENT'))?.isSymbolicLink()
    // An NFS client renames a deleted file until its last reader has closed it.
    const names = entries.filter((name) => !name.startsWith('.nfs'))
    const foreign = isLink ? '' : names.find((name) => !name.endsWith(SUFFIX) && !name.endsWith(SUFFIX + OPEN_SUFFIX))
    if (foreign !== undefined) {
      const path = join(this.dir, foreign)
      throw createError('EEXIST', `${path} is not part of a lock. Move it, or set lockfilePath`, { path })
    }
    for (const name of names) yield* orNull(call('unlink', join(this.dir, name)), 'ENOENT')
    // Windows cannot rename onto an empty directory.
    yield* orNull(call('rmdir', this.dir))
  }

  /** Writes the claim into a new directory, and renames that. Returns the error of the rename. */
  private *publish(metadata: unknown): Steps<unknown> {
    const draftDir = join(dirname(this.dir), `.lock-${this.id}`)
    const draft = draftDir + sep + this.id + SUFFIX
    let isPublished = false
    yield* call('mkdir', draftDir)
    try {
      yield* call('writeFile', draft, this.toLine(metadata), { encoding: 'utf8', flag: 'wx' })
      yield* orNull(shareDraft(draft))
      try {
        // Not through `call`, which would retry on Windows while another claim is there.
        yield ['rename', draftDir, this.dir]
      } catch (error) {
        // NFS repeats a request whose reply was lost, and then reports the failure of the repetition.
        if ((yield* readStats(this.path)) === null) return error
      }
      isPublished = true
      return undefined
    } finally {
      if (!isPublished) {
        yield* orNull(call('unlink', draft))
        yield* orNull(call('rmdir', draftDir))
      }
    }
  }

  private toLine(metadata: unknown): string {
    const record: ClaimRecord = { v: FORMAT, ...getIdentity(), acquiredAt: this.acquiredAt, stale: this.staleMs, metadata }
    return `${JSON.stringify(record)}\n`
  }
}

function parseClaim(text: string): ClaimRecord {
  for (const line of text.split('\n').reverse()) {
    const record: ClaimRecord | undefined = line === '' ? undefined : attempt(() => JSON.parse(line)).result
    if (record?.v === FORMAT) return record
  }
  return {}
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
    const fd = yield* call<number>('open', path, constants.O_RDONLY | constants.O_NOFOLLOW)
    if (path === draftDir) yield* orNull(call('fchown', fd, userId === 0 ? uid : userId, gid))
    yield* orNull(call('fchmod', fd, path === draftDir ? (mode & 0o7777) | 0o755 : 0o644))
    yield* call('close', fd)
  }
}
