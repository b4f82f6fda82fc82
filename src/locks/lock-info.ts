/**
 * What `query` shows of holders and waiters, and the text about a claimant that the server keeps with each claim. Anybody may have written
 * such a text, so it is checked.
 */

import type { ClaimRecord, HolderRecord, WaiterRecord } from '../store/store.js'
import { getClientId } from '../util/claim-id.js'

/**
 * One holder of a lock, or one waiter for it, as {@link Locksmith.query} lists them. A lock that was released before its `minHoldMs` was over is
 * still listed as held until then.
 */
export interface LockInfo {
  /** The lock's name, without the locksmith's prefix. */
  name: string
  /** `exclusive`: a mutex, or the writer of a read-write lock. `shared`: permits of a semaphore, or a reader. */
  mode: 'exclusive' | 'shared'
  /** How many permits it holds, or waits for. Always 1, except for a semaphore. */
  permits: number
  /** How many permits the name has in all: 1 if `exclusive`, the limit of a semaphore, null for readers, who have no limit. */
  limit: number | null
  /** Identifies the locksmith that made the claim: the same for all of its claims. Not a secret: nothing can be done with it. */
  clientId: string
  /** The `name` option of that locksmith. Absent if it has none. */
  label?: string
  /** The name of the machine on which its process runs. Absent only if the entry in Redis can't be read. */
  host?: string
  /** The id of its process on that machine. Absent only if the entry in Redis can't be read. */
  pid?: number
  /** The `metadata` option of the acquire. Absent if it had none. */
  metadata?: Record<string, string>
  /** The holder's fencing token. Absent for a waiter. */
  fencingToken?: number
  /** How long the lock has been held, in ms. Absent for a waiter. */
  heldMs?: number
  /** How long the lease still lasts if it is not renewed, in ms. Absent for a waiter. */
  expiresInMs?: number
  /** How long the claim has waited, in ms. Absent for a holder. */
  waitingMs?: number
  /** The place in the queue: 1 is next. Absent for a holder. */
  position?: number
  /** The `priority` option of the acquire: higher goes first. Absent for a holder. */
  priority?: number
  /** How many claims of its process wait at this place, if there are more than this one. Absent for a holder. */
  claims?: number
}

declare module '../errors.js' {
  interface LockTimeoutError {
    /** Who had the lock when the wait was over. Empty if the server did not answer, or the lock had just been released. */
    readonly holders: readonly LockInfo[]
  }
  interface LockDeadlockError {
    /**
     * The locks of the circle with their holders. The first is the lock that was waited for; the holder of each waits for the next one; the
     * last is held by the section that the claim was made in.
     */
    readonly cycle: readonly LockInfo[]
  }
}

/** The result of `tryUsing` and `tryOnce` when the function was skipped. */
export interface SkippedResult {
  /** The function did not run. */
  ran: false
  /** There is no result. */
  value?: undefined
  /**
   * Who has the lock. Empty if it has just been released, or the server did not answer. Not enumerable, so that results can be compared, and sent to
   * browsers without it.
   */
  holders?: readonly LockInfo[]
}

export function createSkippedResult(holders: readonly LockInfo[]): SkippedResult {
  return Object.defineProperty({ ran: false }, 'holders', { value: holders }) as SkippedResult
}

/** What each claim says about its locksmith. */
export interface ClientIdentity {
  /** The locksmith's `name` option. */
  readonly label: string | undefined
  /** The name of this machine. */
  readonly host: string
  /** The id of this process. */
  readonly pid: number
}

/**
 * The text about a claimant: `[host, pid, label, metadata]` as JSON, without missing parts at its end. It is short, because Redis needs half the
 * memory for texts of up to 63 bytes.
 */
export function encodeClaimInfo({ host, pid, label }: ClientIdentity, metadata?: Readonly<Record<string, string>>): string {
  if (metadata !== undefined) return JSON.stringify([host, pid, label ?? null, metadata])
  return JSON.stringify(label === undefined ? [host, pid] : [host, pid, label])
}

/** What a claim tells about itself when it has waited for a while inside a section. Deadlocks are found by it. */
export interface NestedWait {
  /** When the wait began, in ms since 1970. */
  readonly sinceMs: number
  /** The locks that the sections around the claim hold, with their ids as {@link shownId} shortens them. */
  readonly heldLocks: readonly { readonly name: string; readonly id: string }[]
}

/** Appends it to a claimant's text. Older versions ignore it. */
export function appendNestedWait(info: string, { sinceMs, heldLocks: holds }: NestedWait): string {
  const [host, pid, label = null, metadata = null] = JSON.parse(info)
  return JSON.stringify([host, pid, label, metadata, [sinceMs, ...holds.flatMap(({ name, id }) => [name, id])]])
}

/** Appends how many claims wait at one place in the queue. */
export function appendClaimCount(info: string, claims: number): string {
  const [host, pid, label = null, metadata = null, wait = null] = JSON.parse(info)
  return JSON.stringify([host, pid, label, metadata, wait, claims])
}

export function parseNestedWait(info: string): NestedWait | undefined {
  const wait = partsOf(info)[4]
  if (!Array.isArray(wait)) return undefined
  const [sinceMs, ...texts] = wait as unknown[]
  if (typeof sinceMs !== 'number' || !texts.every((text) => typeof text === 'string')) return undefined
  return { sinceMs, heldLocks: texts.flatMap((name, i) => (i % 2 === 0 ? [{ name, id: texts[i + 1] ?? '' }] : [])) }
}

/** What `query` shows of a holder. */
export function toHolderInfo(record: HolderRecord): LockInfo {
  return { ...common(record), fencingToken: record.fencingToken, heldMs: record.ageMs, expiresInMs: record.expiresInMs }
}

/** What `query` shows of a waiter. */
export function toWaiterInfo(record: WaiterRecord): LockInfo {
  const claims = partsOf(record.info)[5]
  return {
    ...common(record),
    waitingMs: record.ageMs,
    position: record.position,
    priority: record.priority,
    ...(Number.isSafeInteger(claims) && { claims: claims as number }),
  }
}

function common(record: ClaimRecord): LockInfo {
  const exclusive = record.mode === 'exclusive'
  return {
    name: record.name,
    mode: exclusive ? 'exclusive' : 'shared',
    permits: record.permits,
    limit: exclusive ? 1 : record.limit || null,
    clientId: getClientId(record.id),
    ...parseInfo(record.info),
  }
}

function partsOf(info: string): unknown[] {
  try {
    const parsed: unknown = JSON.parse(info)
    return Array.isArray(parsed) ? parsed : []
  } catch {
    return []
  }
}

function parseInfo(info: string): Pick<LockInfo, 'label' | 'host' | 'pid' | 'metadata'> {
  const [host, pid, label, metadata] = partsOf(info)
  return {
    ...(typeof label === 'string' && { label }),
    ...(typeof host === 'string' && { host }),
    ...(typeof pid === 'number' && { pid }),
    ...(isTexts(metadata) && { metadata }),
  }
}

function isTexts(value: unknown): value is Record<string, string> {
  return (
    typeof value === 'object' && value !== null && !Array.isArray(value) && Object.values(value).every((text) => typeof text === 'string')
  )
}
