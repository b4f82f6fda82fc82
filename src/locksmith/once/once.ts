/**
 * `once()` and `tryOnce()`: one of many callers runs the callback under the lock, and the others receive its result. The store releases the
 * lock and publishes the result atomically, so a caller that has lost the lock cannot publish.
 */

import { LockOnceFailedError, LockOptionError, REDACTED } from '../../errors.js'
import type { SingleHeldLock } from '../../locks/held-lock.js'
import type { CriticalSection, TryResult } from '../../locks/lock-definition.js'
import { EXCLUSIVE } from '../../locks/mutex.js'
import { checkName } from '../../options/names.js'
import { type OnceOptions, type ResolvedOnceOptions, resolveOnceOptions } from '../../options/once.js'
import { warn } from '../../warnings.js'
import type { LockManager } from '../lock-manager.js'
import { checkCallback, runSection, type SectionCompletion } from '../section/run-section.js'
import { decodeResult, encodeError, encodeResult } from './result-codec.js'

/** The stored encoding of each object result, for `forget(name, seen)`. The caller may have mutated the object since. */
const encodings = new WeakMap<object, string>()

const ONCE = Object.freeze({ ...EXCLUSIVE, acceptCachedResult: true } as const)

export async function once<T>(manager: LockManager, name: string, rawOptions: OnceOptions | undefined, fn: CriticalSection<T>): Promise<T> {
  const options = checkArguments(manager, name, rawOptions, fn)
  const { acquireOptions } = options
  const calledAtMs = manager.clock.now()
  const result = await manager.acquireWithMode(name, ONCE, acquireOptions)
  if ('fencingToken' in result) return run(manager, result, options, calledAtMs, fn)
  const decoded = decodeResult(result.cachedResult)
  if ('value' in decoded) return rememberEncoding(decoded.value, result.cachedResult) as T
  if ('isTooLong' in decoded) {
    // The result was too large to store: run `fn` here too, and leave the cached result in place.
    const waitMs = Math.max(0, Math.ceil(calledAtMs + acquireOptions.waitMs - manager.clock.now()))
    const lock = await manager.acquireWithMode(name, EXCLUSIVE, { ...acquireOptions, waitMs })
    return runSection(lock, manager.wrapSection(EXCLUSIVE, acquireOptions, fn), () => lock.release())
  }
  const prefix = `Another caller ran once(${JSON.stringify(name)})`
  if ('reason' in decoded) throw new LockOnceFailedError(`${prefix}, but its result is not serializable: ${decoded.reason}`, { key: name })
  throw new LockOnceFailedError(`${prefix}, and its callback failed: ${decoded.error.message}`, { key: name, cause: decoded.error })
}

export async function tryOnce<T>(
  manager: LockManager,
  name: string,
  rawOptions: OnceOptions | undefined,
  fn: CriticalSection<T>,
): Promise<TryResult<T>> {
  const options = checkArguments(manager, name, rawOptions, fn)
  const calledAtMs = manager.clock.now()
  const result = await manager.acquireWithMode(name, ONCE, options.acquireOptions, true)
  if (result === null || !('fencingToken' in result)) return { ran: false }
  return { ran: true, value: await run(manager, result, options, calledAtMs, fn) }
}

function checkArguments(manager: LockManager, name: string, options: OnceOptions | undefined, fn: unknown): ResolvedOnceOptions {
  checkName(name)
  checkCallback(fn)
  if (!manager.cachesResults) throw new LockOptionError('store', REDACTED, 'must implement forget() to cache the results of once()')
  return resolveOnceOptions(options, manager.sectionDefaults)
}

function run<T>(
  manager: LockManager,
  lock: SingleHeldLock,
  { getKeepMs, acquireOptions }: ResolvedOnceOptions,
  calledAtMs: number,
  fn: CriticalSection<T>,
): Promise<T> {
  return runSection(lock, manager.wrapSection(ONCE, acquireOptions, fn), async (completion) => {
    // The callback was aborted. Release without a result so that the next caller runs it, as after a crash.
    if ('error' in completion && wasAborted(completion.error, [lock.signal, acquireOptions.signal])) return lock.release()
    return lock.releaseWithResult({
      text: encodeCompletion(lock.name, completion),
      keepMs: 'error' in completion ? 0 : getKeepMs(manager.clock.now() - calledAtMs),
    })
  })
}

/** The error codes that signal cancellation: from Node.js and fetch, from axios and got, and from a closed locksmith. */
const ABORT_CODES: ReadonlySet<unknown> = new Set(['ABORT_ERR', 'ERR_CANCELED', 'LOCK_CLOSED'])

/** Whether the callback failed only because it was aborted. */
function wasAborted(error: unknown, signals: readonly (AbortSignal | undefined)[]): boolean {
  const { name, code } = Object(error) as { name?: unknown; code?: unknown }
  return signals.some((signal) => signal?.aborted) || name === 'AbortError' || ABORT_CODES.has(code)
}

function encodeCompletion(name: string, completion: SectionCompletion): string {
  if ('error' in completion) return encodeError(completion.error)
  const { encoded, incompleteReason } = encodeResult(completion.value)
  if (incompleteReason !== undefined) {
    warn(
      'ONCE_RESULT',
      `The result of once(${JSON.stringify(name)}) cannot be shared with other callers: ${incompleteReason}. Return small, plain data`,
      name,
    )
  }
  rememberEncoding(completion.value, encoded)
  return encoded
}

function rememberEncoding(value: unknown, encoded: string): unknown {
  if (typeof value === 'object' && value !== null) encodings.set(value, encoded)
  return value
}

/** Returns the stored encoding of a result of `once()`, or of an equal value. */
export function getEncodedResult(seen: unknown): string {
  return encodings.get(seen as object) ?? encodeResult(seen).encoded
}
