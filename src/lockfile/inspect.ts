/** Finds out who holds a lock, from its claims and its lock directory. Writes nothing. */

import fs, { type Stats, type StatsFs } from 'node:fs'
import { join } from 'node:path'
import { attempt, type Evidence, judge, type Verdict } from './liveness.js'
import { belongsTo, getTombstonePath, type LockDirectory, type ReadFlag, readLease, readStats } from './lock-directory.js'
import { call, orNull, type Steps } from './steps.js'
import type { Holder } from './types.js'

/** One line of JSON in a claim. The last complete line counts, and unknown members are ignored. */
export interface ClaimRecord extends Evidence, Holder {
  readonly v?: number
  readonly stale?: number
  readonly tag?: number
}

interface Inspection {
  readonly holder: Holder | null
  /** If the lock is free: the entries of `.owner`, or null if it is not a directory. */
  readonly entries?: readonly string[] | null
  /** The claim that proves a fresh lock directory abandoned, and the path of its tombstone. */
  readonly move?: readonly [from: string, to: string]
}

export const FORMAT = 1
export const CLAIM_SUFFIX = '.claim'
export const OWNER_SUFFIX = '.owner'

/** These errors show that there is no claim, or none that this process will ever read. After any other, its holder may be alive. */
const NO_CLAIM = ['ENOENT', 'ENOTDIR', 'EISDIR', 'ELOOP', 'ENAMETOOLONG', 'EACCES']
/** See statfs(2). */
const NFS_FILE_SYSTEM = 0x6969

export function* inspect(directory: LockDirectory): Steps<Inspection> {
  const dir = directory.path + OWNER_SUFFIX
  // A process without a free file descriptor cannot list a directory, but can see that there is none.
  const entries = (yield* orNull(readStats(dir), ...NO_CLAIM)) && (yield* orNull(call<string[]>('readdir', dir), ...NO_CLAIM))
  const dead: [path: string, record: ClaimRecord][] = []
  for (const entry of entries?.filter((name) => name.endsWith(CLAIM_SUFFIX)) ?? []) {
    const path = join(dir, entry)
    const flag = yield* getReadFlag(path)
    const record = parseClaim((yield* orNull(readClaim(path, flag), ...NO_CLAIM)) ?? '')
    if (!record) continue
    const verdict = yield* judgeClaim(record, path, flag, directory)
    if (verdict === 'dead') dead.push([path, record])
    if (verdict === 'alive') return { holder: toHolder(record) }
  }
  const { stats, isFresh } = yield* directory.read()
  if (!isFresh) return { holder: null, entries }
  const tombstone = getTombstonePath(directory.path, stats)
  const proof = dead.find(([, { tag }]) => belongsTo(stats, tag))
  if (proof) return { holder: null, entries, move: [proof[0], tombstone] }
  return { holder: (yield* orNull(call<Stats>('lstat', tombstone))) ? null : {}, entries }
}

/**
 * With `O_DIRECT`, an NFS 4.1 client asks for no delegation. The holder's next renewal would have to wait for its recall, which outlasts
 * `stale` if this machine has become unreachable.
 */
function* getReadFlag(path: string): Steps<ReadFlag> {
  return (yield* orNull(call<StatsFs>('statfs', path)))?.type === NFS_FILE_SYSTEM ? fs.constants.O_DIRECT : 'r'
}

function* readClaim(path: string, flag: ReadFlag): Steps<string> {
  const text = flag === 'r' ? null : yield* orNull(call<string>('readFile', path, { encoding: 'utf8', flag }), 'EINVAL')
  return text ?? (yield* call<string>('readFile', path, 'utf8'))
}

/** Without direct evidence, a claim counts as alive while its lease is fresh. */
function* judgeClaim(record: ClaimRecord, path: string, flag: ReadFlag, directory: LockDirectory): Steps<Verdict> {
  const staleMs = Math.max(directory.staleMs, Number(record.stale) || 0)
  const verdict = yield* judge(record, path, staleMs)
  return verdict === 'unknown' && (yield* orNull(readLease(path, staleMs, flag), 'ENOENT'))?.isFresh ? 'alive' : verdict
}

/** Returns undefined for a damaged claim, and no members for one of a later or unknown format. */
function parseClaim(text: string): ClaimRecord | undefined {
  for (const line of text.split('\n').reverse()) {
    const record: ClaimRecord | undefined = line && attempt(() => JSON.parse(line)).result
    if (record?.v === undefined) continue
    // These members are converted to numbers or strings, which can fail for an object.
    const hasWrongType = [record.stale, record.tag, record.start].some((member: unknown) => member instanceof Object)
    return record.v === FORMAT && !hasWrongType ? record : {}
  }
  return undefined
}

export function toHolder({ pid, hostname, acquiredAt, metadata }: ClaimRecord): Holder {
  return Object.fromEntries(Object.entries({ pid, hostname, acquiredAt, metadata }).filter(([, value]) => value !== undefined))
}
