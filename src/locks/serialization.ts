/** The text form of held locks, with which another process takes them over. */

import { checkInteger, MAX_DURATION_MS } from '../checks.js'
import { LockOptionError, REDACTED } from '../errors.js'
import type { LeaseTerms } from '../lease/lease.js'
import { checkMinReplicas, checkTtlMs } from '../options/acquire.js'
import { checkName } from '../options/names.js'

export interface SerializedLock extends Pick<LeaseTerms, 'name' | 'ttlMs' | 'autoExtend' | 'minReplicas'> {
  readonly id: string
  readonly fencingToken: number
  /** How much of `maxHoldMs` was left. Absent: there is no limit. */
  readonly maxHoldMs?: number
  /** How much of `minHoldMs` was left. Absent: nothing. */
  readonly minHoldMs?: number
}

/** To be raised when older versions of this library can't read the text any more. */
const VERSION = 1

/** @param heldMs for how long the lock has been held. The text says how much time is left, because the clocks of two processes can't be compared */
export function serializeLock(terms: LeaseTerms, id: string, fencingToken: number, heldMs: number): string {
  const { name, ttlMs, autoExtend, minReplicas = 0, maxHoldMs, minHoldMs } = terms
  const limits = {
    ...(minReplicas > 0 && { minReplicas }),
    ...(maxHoldMs < Number.POSITIVE_INFINITY && { maxHoldMs: Math.max(1, Math.floor(maxHoldMs - heldMs)) }),
    ...(minHoldMs > heldMs && { minHoldMs: Math.ceil(minHoldMs - heldMs) }),
  }
  const lock = { name, id, ttlMs, autoExtend, fencingToken, ...limits }
  return JSON.stringify({ version: VERSION, locks: [lock] })
}

/** Several serialized locks as one text. */
export function mergeSerializedLocks(texts: readonly string[]): string {
  return JSON.stringify({ version: VERSION, locks: texts.flatMap(parseSerializedLocks) })
}

/** @throws LockOptionError the text is not from `serialize()` */
export function parseSerializedLocks(text: unknown): SerializedLock[] {
  // Whoever has the text can use the lock, so errors don't show it.
  const refuse = (reason: string) => new LockOptionError('serialized', typeof text === 'string' ? REDACTED : text, reason)
  if (typeof text !== 'string') throw refuse('must be the text that serialize() returned')
  let parsed: { version?: unknown; locks?: unknown }
  try {
    parsed = JSON.parse(text) ?? {}
  } catch {
    throw refuse('must be the text that serialize() returned: it is not JSON')
  }
  if (parsed.version !== VERSION) throw refuse(`must be of version ${VERSION}`)
  if (!Array.isArray(parsed.locks) || parsed.locks.length === 0) throw refuse('must hold at least one lock')
  return parsed.locks.map((lock: Record<string, unknown>) => {
    const { name, id, ttlMs, autoExtend, fencingToken, minReplicas, maxHoldMs, minHoldMs } = lock ?? {}
    if (typeof id !== 'string' || !/^[\w-]{22}\.[0-9a-z]{1,16}$/.test(id)) throw refuse('must have the id of each lock')
    if (typeof autoExtend !== 'boolean' || !Number.isSafeInteger(fencingToken)) throw refuse('must be complete')
    return {
      name: checkName(name),
      id,
      ttlMs: checkTtlMs(ttlMs),
      autoExtend,
      fencingToken: fencingToken as number,
      ...(minReplicas !== undefined && { minReplicas: checkMinReplicas(minReplicas) }),
      ...(maxHoldMs !== undefined && { maxHoldMs: checkInteger('maxHoldMs', maxHoldMs, 1, MAX_DURATION_MS) }),
      ...(minHoldMs !== undefined && { minHoldMs: checkInteger('minHoldMs', minHoldMs, 0, MAX_DURATION_MS) }),
    }
  })
}
