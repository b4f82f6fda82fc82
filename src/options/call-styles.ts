/** Recognizes calls in the style of other lock libraries, and arguments that have no effect, and says what to write instead. */

import { checkCallOptionsObject, readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'
import type { Warnings } from '../warnings.js'

const replaceWith = (replacement: string, names: readonly string[]) => Object.fromEntries(names.map((name) => [name, replacement]))

/** Replacements for the durations and retry options of redlock, redis-semaphore, async-lock and proper-lockfile. */
export const DURATION_REPLACEMENTS = {
  ...replaceWith('ttlMs, the lease duration in milliseconds', ['ttl', 'duration', 'lockTimeout', 'stale']),
  ...replaceWith('waitMs, the total time to wait', ['wait', 'acquireTimeout', 'acquireAttemptsLimit', 'retries', 'retryCount']),
  ...replaceWith('waitMs, the total time to wait', ['retryDelay', 'retryInterval', 'retryJitter', 'retryTimeout']),
}

/** Replacements for options that a lock request does not have. */
export const REQUEST_REPLACEMENTS = {
  ...DURATION_REPLACEMENTS,
  ...replaceWith('waitMs to limit the wait, or maxHoldMs to limit how long the lock is held', ['timeout', 'timeoutMs']),
  ...replaceWith('maxHoldMs', ['maxExecutionTime', 'maxOccupationTime']),
  ...replaceWith('lock.signal, or throwIfLost', ['onLockLost', 'onCompromised']),
  ...replaceWith('ttlMs: the lease is renewed after a third of it', ['refreshInterval', 'automaticExtensionThreshold', 'update']),
  ...replaceWith('once() or tryOnce(), which cache a result', ['keepMs', 'everyMs']),
  identifier: 'owner',
  ifAvailable: 'tryUsing() or tryAcquire()',
  mode: 'readWriteLock(name).read for a shared lock',
  skipQueue: 'priority',
  weight: 'permits, on a semaphore',
}

const CALLBACK_REASON = 'is a callback, which acquire() and tryAcquire() do not run. Use using() or tryUsing()'

/** Validates the options argument of a lock request. @throws LockOptionError if it is not an object */
export function checkRequestOptions(options: unknown): asserts options is Record<string, unknown> {
  if (typeof options === 'function') throw new LockOptionError('options', options, CALLBACK_REASON)
  if (typeof options === 'number') {
    const forms = `{ ttlMs: ${options} } for the lease, { waitMs: ${options} } for the wait, or { permits: ${options} } on a semaphore`
    throw new LockOptionError('options', options, `must be an object. Use ${forms}`)
  }
  checkCallOptionsObject(options)
}

/** Creates the error for `acquire(name, options, fn)`, which would hold the lock and never call `fn`. */
export function createUnusedCallbackError(fn: unknown): LockOptionError {
  return new LockOptionError('fn', fn, CALLBACK_REASON)
}

const WAITING_METHODS = { tryAcquire: 'acquire', tryUsing: 'using', tryOnce: 'once' } as const

/** @param options those of the call itself: a default `waitMs` is meant for the methods that wait */
export function warnIfWaitIgnored(
  method: keyof typeof WAITING_METHODS,
  options: { readonly waitMs?: unknown } | undefined,
  warnings: Warnings,
): void {
  const waitMs = readOption('options', options, () => options?.waitMs)
  if (typeof waitMs !== 'number' || !(waitMs > 0)) return
  const remedy = `To wait, call ${WAITING_METHODS[method]}() and catch LOCK_TIMEOUT`
  warnings.warnOnce('NO_EFFECT', `The waitMs option has no effect in ${method}(), which makes a single attempt. ${remedy}`)
}
