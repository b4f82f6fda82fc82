/** The JSON format of `lock.serialize()`, which `restore()` parses to take over a lock in another process. */

import { checkInteger, MAX_DURATION_MS, MAX_NAME_COUNT } from '../checks.js'
import { LockOptionError, REDACTED } from '../errors.js'
import type { LeaseTerms } from '../lease/lease.js'
import { checkLimit, checkMinReplicas, checkOwner, checkPermits, checkTtlMs } from '../options/acquire.js'
import { checkName } from '../options/names.js'
import type { ClaimRequest } from '../store/store.js'

type LockMode = Pick<ClaimRequest, 'mode' | 'permits' | 'limit'>

export interface SerializedLock extends Pick<LeaseTerms, 'name' | 'ttlMs' | 'autoExtend' | 'minReplicas' | 'owner'> {
  readonly id: string
  readonly fencingToken: number
  /** The remainder of `maxHoldMs`. Absent if there is no limit. */
  readonly maxHoldMs?: number
  /** The remainder of `minHoldMs`. Absent if it has elapsed. */
  readonly minHoldMs?: number
  /** Present for a semaphore, and for a read lock, whose limit is 0. A text that 3.0.0 has written lacks it. */
  readonly shared?: Pick<LockMode, 'permits' | 'limit'>
}

/** Increment this when older versions of the library can no longer read the format. */
const VERSION = 1
/** Fits the most names that a lock can have, with the longest name and owner. */
const MAX_LENGTH = 32 * 1_048_576

/** @param heldMs how long the lock has been held. Limits are stored as remaining durations, because clocks differ between processes */
export function serializeLock(
  terms: LeaseTerms,
  id: string,
  fencingToken: number,
  heldMs: number,
  { mode, permits, limit }: LockMode,
): string {
  const { name, ttlMs, autoExtend, minReplicas = 0, maxHoldMs, minHoldMs, owner } = terms
  const limits = {
    ...(minReplicas > 0 && { minReplicas }),
    ...(maxHoldMs < Number.POSITIVE_INFINITY && { maxHoldMs: Math.max(1, Math.floor(maxHoldMs - heldMs)) }),
    ...(minHoldMs > heldMs && { minHoldMs: Math.ceil(minHoldMs - heldMs) }),
  }
  const lock = { name, id, ttlMs, autoExtend, fencingToken, owner, ...limits, ...(mode === 'counted' && { shared: { permits, limit } }) }
  return JSON.stringify({ version: VERSION, locks: [lock] })
}

export function mergeSerializedLocks(serializedLocks: readonly string[]): string {
  return JSON.stringify({ version: VERSION, locks: serializedLocks.flatMap(parseSerializedLocks) })
}

/** @throws LockOptionError if the value did not come from `serialize()` */
export function parseSerializedLocks(serialized: unknown): SerializedLock[] {
  // The string gives full control of the lock, so errors must not include it.
  const createError = (reason: string) => new LockOptionError('serialized', typeof serialized === 'string' ? REDACTED : serialized, reason)
  if (typeof serialized !== 'string') throw createError('must be a string returned by serialize(), or { name, owner }')
  if (serialized.length > MAX_LENGTH) throw createError(`must be a string returned by serialize(), of at most ${MAX_LENGTH} characters`)
  let parsed: { version?: unknown; locks?: unknown }
  try {
    parsed = JSON.parse(serialized) ?? {}
  } catch {
    throw createError('must be a string returned by serialize(), but is not valid JSON. For the lock of an owner, pass { name, owner }')
  }
  if (parsed.version !== VERSION) throw createError(`must have format version ${VERSION}`)
  if (!Array.isArray(parsed.locks) || parsed.locks.length === 0) throw createError('must contain at least one lock')
  if (parsed.locks.length > MAX_NAME_COUNT) throw createError(`must contain at most ${MAX_NAME_COUNT} locks`)
  return parsed.locks.map((lock: Record<string, unknown>) => {
    const { name, id, ttlMs, autoExtend, fencingToken, minReplicas, maxHoldMs, minHoldMs, shared, owner } = lock ?? {}
    if (typeof id !== 'string' || !/^[\w-]{22}\.[0-9a-z]{1,16}$/.test(id)) throw createError('must contain a valid id for each lock')
    if (typeof autoExtend !== 'boolean' || !Number.isSafeInteger(fencingToken))
      throw createError('must contain autoExtend and fencingToken for each lock')
    return {
      name: checkName(name),
      id,
      ttlMs: checkTtlMs(ttlMs, undefined),
      autoExtend,
      fencingToken: fencingToken as number,
      ...(minReplicas !== undefined && { minReplicas: checkMinReplicas(minReplicas) }),
      ...(maxHoldMs !== undefined && { maxHoldMs: checkInteger('maxHoldMs', maxHoldMs, 1, MAX_DURATION_MS) }),
      ...(minHoldMs !== undefined && { minHoldMs: checkInteger('minHoldMs', minHoldMs, 0, MAX_DURATION_MS) }),
      ...(owner !== undefined && { owner: checkOwner(owner) }),
      ...(shared !== undefined && { shared: checkShared(Object(shared)) }),
    }
  })
}

function checkShared({ permits, limit }: Record<string, unknown>): Pick<LockMode, 'permits' | 'limit'> {
  const checkedLimit = limit === 0 ? 0 : checkLimit(limit)
  // A reader holds one permit.
  return { permits: checkPermits(permits, checkedLimit || 1), limit: checkedLimit }
}
