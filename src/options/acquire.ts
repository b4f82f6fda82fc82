/** Checks the options of a claim, and fills in defaults. The result is a frozen object; the caller's is never changed. */

import { checkBoolean, checkInteger, checkObject, MAX_DURATION_MS, readOption, rejectUnknownOptions } from '../checks.js'
import { LockOptionError } from '../errors.js'
import { safetyMarginMs } from '../util/time/lease-timing.js'
import { warnIfShortLease } from './unit-warning.js'

const DEFAULT_TTL_MS = 30_000

/** Of a shorter lease, the safety margin would leave too little. */
const SHORTEST_TTL_MS = 20
/** A store need not be able to count more. */
const MOST_PERMITS = 2 ** 31 - 1
const MOST_REPLICAS = 100
const LARGEST_METADATA_BYTES = 4_096

/** Options of a claim. Those that are not given are taken from the semaphore, if it has them, and then from the locksmith. */
export interface AcquireOptions {
  /**
   * The lease in ms: how long the lock stays taken if its holder no longer renews it, for instance after a crash. From 20 to a year;
   * default 30,000. It is renewed after a third of this time.
   */
  ttlMs?: number | undefined
  /** How long to wait for a busy lock, in ms. Default Infinity. 0: one attempt. */
  waitMs?: number | undefined
  /** Ends the wait when it aborts: the claim rejects with its reason. It has no effect on a lock that is held. Default: none. */
  signal?: AbortSignal | undefined
  /** Higher goes first; equal ones go in the order of their arrival. A whole number from −1,000,000 to 1,000,000. Default 0. */
  priority?: number | undefined
  /** Whether to renew the lease while the lock is held. Default true. */
  autoExtend?: boolean | undefined
  /** How long after the grant the lock is lost at the latest, in ms, because it is no longer renewed. At least 20; default Infinity. */
  maxHoldMs?: number | undefined
  /** How long after the grant others can get the lock at the earliest, in ms. A release resolves at once all the same. Default 0. */
  minHoldMs?: number | undefined
  /**
   * How many replicas must confirm the grant and each renewal. Up to 100; default 0. With fewer, the claim rejects with `LOCK_UNAVAILABLE`,
   * and a held lock is `unknown` until enough replicas answer or its lease ends.
   */
  minReplicas?: number | undefined
  /**
   * Whether a claim inside a function of `using` or `tryUsing` that holds the same lock shares it, instead of waiting for it. The outer
   * call needs this option too. Both have the same fencing token, and the lock is released when the outer function ends. Default false.
   */
  reentrant?: boolean | undefined
  /** Texts that `query` shows with the claim. At most 4,096 bytes as JSON. Default: none. */
  metadata?: Record<string, string> | undefined
}

export interface ResolvedAcquireOptions {
  readonly ttlMs: number
  readonly waitMs: number
  readonly signal: AbortSignal | undefined
  readonly priority: number
  readonly autoExtend: boolean
  readonly maxHoldMs: number
  readonly minHoldMs: number
  readonly minReplicas: number
  readonly reentrant: boolean
  readonly metadata: Readonly<Record<string, string>> | undefined
  /** Not an option: a function runs under the lock, and `close()` waits for its end. */
  readonly isSection?: boolean | undefined
  /** Not an option: the claim is one of the v2 API, which checks its units itself and has keys of any length. */
  readonly isV2Api?: boolean | undefined
}

export const ACQUIRE_DEFAULTS: ResolvedAcquireOptions = Object.freeze({
  ttlMs: DEFAULT_TTL_MS,
  waitMs: Number.POSITIVE_INFINITY,
  signal: undefined,
  priority: 0,
  autoExtend: true,
  maxHoldMs: Number.POSITIVE_INFINITY,
  minHoldMs: 0,
  minReplicas: 0,
  reentrant: false,
  metadata: undefined,
})

const ACQUIRE_KEYS = new Set(Object.keys(ACQUIRE_DEFAULTS))

/** @param base what applies where an option is not given */
export function resolveAcquireOptions(options: AcquireOptions | undefined, base: ResolvedAcquireOptions): ResolvedAcquireOptions {
  return options === undefined ? base : readOption('options', options, () => resolveGiven(options, base))
}

function resolveGiven(options: AcquireOptions, base: ResolvedAcquireOptions): ResolvedAcquireOptions {
  checkObject('options', options)
  // A semaphore has taken it out of its options. Anywhere else it would be ignored silently.
  if ('permits' in options) throw new LockOptionError('permits', options.permits, 'is an option of a semaphore only')
  rejectUnknownOptions(options, ACQUIRE_KEYS, 'a lock request')
  const { isSection, isV2Api: isOfV2 } = base
  const ttlMs = options.ttlMs === undefined ? base.ttlMs : checkTtlMs(options.ttlMs, 'ttlMs', isOfV2)
  const resolved: ResolvedAcquireOptions = Object.freeze({
    ttlMs,
    waitMs: options.waitMs === undefined ? base.waitMs : checkWaitMs(options.waitMs),
    signal: options.signal === undefined ? base.signal : checkSignal(options.signal),
    priority: options.priority === undefined ? base.priority : checkInteger('priority', options.priority, -1_000_000, 1_000_000),
    autoExtend: options.autoExtend === undefined ? base.autoExtend : checkBoolean('autoExtend', options.autoExtend),
    maxHoldMs: options.maxHoldMs === undefined ? base.maxHoldMs : checkMaxHoldMs(options.maxHoldMs),
    minHoldMs: options.minHoldMs === undefined ? base.minHoldMs : checkInteger('minHoldMs', options.minHoldMs, 0, MAX_DURATION_MS),
    minReplicas: options.minReplicas === undefined ? base.minReplicas : checkMinReplicas(options.minReplicas),
    reentrant: options.reentrant === undefined ? base.reentrant : checkBoolean('reentrant', options.reentrant),
    metadata: options.metadata === undefined ? base.metadata : checkMetadata(options.metadata),
    isSection,
    isV2Api: isOfV2,
  })
  if (resolved.minHoldMs > resolved.maxHoldMs) {
    throw new LockOptionError('minHoldMs', resolved.minHoldMs, `must not be larger than maxHoldMs, which is ${resolved.maxHoldMs}`)
  }
  return resolved
}

export function checkLimit(limit: unknown): number {
  return checkInteger('limit', limit, 1, MOST_PERMITS)
}

export function checkPermits(permits: unknown, limit: number): number {
  const checked = checkInteger('permits', permits, 1, MOST_PERMITS)
  if (checked > limit)
    throw new LockOptionError('permits', permits, `must not be larger than the limit of the semaphore, which is ${limit}`)
  return checked
}

export function checkTtlMs(value: unknown, option = 'ttlMs', isOfV2 = false): number {
  if (Number.isInteger(value) && (value as number) > 0 && (value as number) < SHORTEST_TTL_MS) {
    const margin = safetyMarginMs(value as number).toFixed(1)
    throw new LockOptionError(option, value, `must be at least ${SHORTEST_TTL_MS} ms: ${margin} ms of it are kept back as safety margin`)
  }
  const ttlMs = checkInteger(option, value, SHORTEST_TTL_MS, MAX_DURATION_MS)
  if (!isOfV2) warnIfShortLease(option, ttlMs)
  return ttlMs
}

export function checkWaitMs(value: unknown): number {
  return value === Number.POSITIVE_INFINITY ? value : checkInteger('waitMs', value, 0, MAX_DURATION_MS, ', or Infinity')
}

export function checkMinReplicas(value: unknown): number {
  return checkInteger('minReplicas', value, 0, MOST_REPLICAS)
}

function checkMaxHoldMs(value: unknown): number {
  return value === Number.POSITIVE_INFINITY ? value : checkInteger('maxHoldMs', value, SHORTEST_TTL_MS, MAX_DURATION_MS, ', or Infinity')
}

function checkSignal(value: unknown): AbortSignal {
  const signal = value as Partial<AbortSignal> | null
  if (
    typeof signal !== 'object' ||
    signal === null ||
    typeof signal.addEventListener !== 'function' ||
    typeof signal.aborted !== 'boolean'
  ) {
    throw new LockOptionError('signal', value, 'must be an AbortSignal')
  }
  return signal as AbortSignal
}

function checkMetadata(value: unknown): Readonly<Record<string, string>> {
  checkObject('metadata', value)
  // Assignment would lose a key `__proto__`.
  const copy = Object.fromEntries(
    Object.entries(value).map(([key, text]) => {
      if (typeof text !== 'string') throw new LockOptionError(`metadata.${key}`, text, 'must be a string')
      return [key, text]
    }),
  )
  const bytes = Buffer.byteLength(JSON.stringify(copy))
  if (bytes > LARGEST_METADATA_BYTES) {
    throw new LockOptionError('metadata', value, `must have at most ${LARGEST_METADATA_BYTES} bytes as JSON, this has ${bytes}`)
  }
  return Object.freeze(copy)
}
