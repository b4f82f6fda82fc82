/**
 * `once`: many ask for some work, and one does it, under the lock of that name. The store releases the lock and tells the others the
 * outcome in one step. So somebody who has lost the lock can't tell them anything.
 */

import type { CacheHit } from '../../acquire/claim.js'
import { LockOnceFailedError, LockOptionError, REDACTED } from '../../errors.js'
import type { SingleHeldLock } from '../../locks/held-lock.js'
import type { CriticalSection, LockMode, TryResult } from '../../locks/lock-definition.js'
import { EXCLUSIVE } from '../../locks/mutex.js'
import { checkName } from '../../options/names.js'
import { type OnceOptions, type ResolvedOnceOptions, resolveOnceOptions } from '../../options/once.js'
import { warn } from '../../warnings.js'
import type { LockManager } from '../lock-manager.js'
import { checkCallback, runSection, type SectionCompletion } from '../section/run-section.js'
import { decodeResult, encodeError, encodeResult } from './result-codec.js'

/** The texts in the store for results that are objects, for `forget(name, seen)`. The caller may have changed the object since. */
const texts = new WeakMap<object, string>()

const ONCE: LockMode = Object.freeze({ ...EXCLUSIVE, acceptCachedResult: true })

export async function once<T>(claims: LockManager, name: string, given: OnceOptions | undefined, fn: CriticalSection<T>): Promise<T> {
  const options = resolve(claims, name, given, fn)
  const { acquireOptions: acquire } = options
  const askedMs = claims.clock.now()
  const found = (await claims.acquireWithMode(name, ONCE, acquire)) as SingleHeldLock | CacheHit
  if (!('cachedResult' in found)) return run(claims, found, options, askedMs, fn)
  const told = decodeResult(found.cachedResult)
  if ('value' in told) return remember(told.value, found.cachedResult) as T
  if ('isTooLong' in told) {
    // The result was too long to send. So run `fn` here too, and keep the outcome that the store has.
    const waitMs = Math.max(0, Math.ceil(askedMs + acquire.waitMs - claims.clock.now()))
    const lock = (await claims.acquireWithMode(name, EXCLUSIVE, { ...acquire, waitMs })) as SingleHeldLock
    return runSection(lock, claims.wrapSection(EXCLUSIVE, acquire, fn), () => lock.release())
  }
  const by = `${JSON.stringify(name)} was run by another caller, and`
  if ('reason' in told) throw new LockOnceFailedError(`${by} its result can't be sent: ${told.reason}`, { key: name })
  throw new LockOnceFailedError(`${by} failed: ${told.error.message}`, { key: name, cause: told.error })
}

export async function tryOnce<T>(
  claims: LockManager,
  name: string,
  given: OnceOptions | undefined,
  fn: CriticalSection<T>,
): Promise<TryResult<T>> {
  const options = resolve(claims, name, given, fn)
  const askedMs = claims.clock.now()
  const found = await claims.acquireWithMode(name, ONCE, options.acquireOptions, true)
  if (found === null || 'cachedResult' in found) return { ran: false }
  return { ran: true, value: await run(claims, found, options, askedMs, fn) }
}

function resolve(claims: LockManager, name: string, options: OnceOptions | undefined, fn: unknown): ResolvedOnceOptions {
  checkName(name)
  checkCallback(fn)
  if (!claims.cachesResults) throw new LockOptionError('store', REDACTED, 'must have forget(): without it, it knows no results of `once`')
  return resolveOnceOptions(options, claims.sectionDefaults)
}

function run<T>(
  claims: LockManager,
  lock: SingleHeldLock,
  { getKeepMs: keepMs, acquireOptions: acquire }: ResolvedOnceOptions,
  askedMs: number,
  fn: CriticalSection<T>,
): Promise<T> {
  return runSection(lock, claims.wrapSection(ONCE, acquire, fn), async (ending) => {
    // The function was told to stop. So release the lock without an outcome, and the next caller runs it, as after a crash.
    if ('error' in ending && wasStopped(ending.error, [lock.signal, acquire.signal])) return lock.release()
    return lock.releaseWithResult({ text: write(lock.name, ending), keepMs: 'error' in ending ? 0 : keepMs(claims.clock.now() - askedMs) })
  })
}

/** The codes of errors that functions throw when they are told to stop: of Node and fetch, of axios and got, and of a closed locksmith. */
const STOPPED: ReadonlySet<unknown> = new Set(['ABORT_ERR', 'ERR_CANCELED', 'LOCK_CLOSED'])

/** Whether the function failed only because it was told to stop. */
function wasStopped(error: unknown, signals: readonly (AbortSignal | undefined)[]): boolean {
  const { name, code } = Object(error) as { name?: unknown; code?: unknown }
  return signals.some((signal) => signal?.aborted) || name === 'AbortError' || STOPPED.has(code)
}

function write(name: string, ending: SectionCompletion): string {
  if ('error' in ending) return encodeError(ending.error)
  const { encoded: text, incompleteReason: problem } = encodeResult(ending.value)
  if (problem !== undefined) {
    warn('ONCE_RESULT', `the result of once(${JSON.stringify(name)}) can't be sent to others who asked for it: ${problem}`, name)
  }
  remember(ending.value, text)
  return text
}

function remember(value: unknown, text: string): unknown {
  if (typeof value === 'object' && value !== null) texts.set(value, text)
  return value
}

/** The text in the store for a result of `once`, or for an equal value. */
export function getEncodedResult(seen: unknown): string {
  return texts.get(seen as object) ?? encodeResult(seen).encoded
}
