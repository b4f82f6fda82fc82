/**
 * The common implementation of mutexes, semaphores and read-write locks. Each is a lock definition: a name with default options, which
 * holds nothing until it is acquired. They differ only in their `LockMode`.
 */

import { checkCallback, isPromise, readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'
import type { LimiterServices } from '../limiter-contract.js'
import type { AcquireOptions } from '../options/acquire.js'
import { checkRequestOptions, createUnusedCallbackError } from '../options/call-styles.js'
import { createInspector, INSPECT } from '../util/inspect.js'
import type { HeldLock } from './held-lock.js'
import type { SkippedResult } from './lock-info.js'

/** The kind of access that a claim requests. */
export interface LockMode {
  /** `exclusive`: one holder (mutex, writer). `counted`: several holders, whose `permits` count toward `limit` (semaphore, readers). */
  readonly mode: 'exclusive' | 'counted'
  /** The number of permits; 1 if exclusive. */
  readonly permits: number
  /** The total number of permits. 0 means no limit, as for readers and exclusive claims. */
  readonly limit: number
  /** For `once`: accept another caller's cached result, if there is one, instead of the lock. Default: false. */
  readonly acceptCachedResult?: boolean
  /** Preserves arrival order across processes: the claim gets its own queue slot, and local handoff is disabled. Default: false. */
  readonly strictOrder?: boolean
  /** Takes the lock from its holder, ahead of all waiters. Default: false. */
  readonly steal?: boolean
}

/** A callback that runs while a lock is held. Stop when `lock.signal` aborts, and send `lock.fencingToken` with each write. */
export type CriticalSection<T> = (lock: HeldLock) => T | Promise<T>

/** The result of `tryUsing` and `tryOnce`: the callback's value, or `ran: false` if it was skipped. */
export type TryResult<T> = { ran: true; value: T } | SkippedResult

/** A named lock with default options. Creating one does not contact the store, and any number of them can share a name. */
export interface LockDefinition<Options extends AcquireOptions = AcquireOptions> {
  /** The lock name. */
  readonly name: string
  /**
   * Waits for the lock and resolves to a handle, which the caller must release.
   * @throws LockTimeoutError if the lock is still busy after `waitMs`. See {@link Locksmith.acquire} for the other errors
   * @example await using lock = await locksmith.mutex('report').acquire({ waitMs: 5_000 })
   */
  acquire(this: void, options?: Options): Promise<HeldLock>
  /** Acquires the lock without waiting. Resolves to null if it is busy. */
  tryAcquire(this: void, options?: Options): Promise<HeldLock | null>
  /**
   * Acquires the lock, runs `fn`, then releases the lock, even if `fn` throws. Resolves to the result of `fn`. See {@link Locksmith.using}.
   * @example await locksmith.semaphore('api', 5).using(({ signal }) => fetch('https://example.com', { signal }))
   */
  using<T>(this: void, fn: CriticalSection<T>): Promise<T>
  /** Acquires the lock, runs `fn`, then releases the lock, even if `fn` throws. `options` override the lock's defaults for this call. */
  using<T>(this: void, options: Options, fn: CriticalSection<T>): Promise<T>
  /** Runs `fn` under the lock if it is free, and skips `fn` otherwise. See {@link Locksmith.tryUsing}. */
  tryUsing<T>(this: void, fn: CriticalSection<T>): Promise<TryResult<T>>
  /** Runs `fn` under the lock if it is free, and skips `fn` otherwise. `options` override the lock's defaults for this call. */
  tryUsing<T>(this: void, options: Options, fn: CriticalSection<T>): Promise<TryResult<T>>
}

/** Executes the acquire calls (claims) of a mutex, semaphore or read-write lock on its behalf. Implemented by `LockManager`. */
export interface ClaimRunner {
  getLimiterServices(): LimiterServices
  /** Like {@link Locksmith.acquire}, for any lock mode. */
  acquire(names: string | readonly string[], mode: LockMode, options: AcquireOptions | undefined, isTry?: false): Promise<HeldLock>
  /** Like {@link Locksmith.tryAcquire}, for any lock mode. */
  acquire(names: string | readonly string[], mode: LockMode, options: AcquireOptions | undefined, isTry: true): Promise<HeldLock | null>
  /** Runs `fn` under the lock, like {@link Locksmith.using}, or like {@link Locksmith.tryUsing} if `isTry`. */
  run<T>(
    names: string | readonly string[],
    mode: LockMode,
    options: AcquireOptions | undefined,
    fn: CriticalSection<T>,
    isTry?: boolean,
  ): Promise<TryResult<T>>
}

/** Parses `using(fn)` and `using(options, fn)`. @throws LockOptionError if the arguments have another form */
export function parseSectionArgs<Options, T>(
  first: Options | CriticalSection<T>,
  second: CriticalSection<T> | undefined,
): [Options | undefined, CriticalSection<T>] {
  if (typeof first !== 'function') {
    readOption('options', first, () => {
      if (second === undefined && isPromise(first)) checkCallback(first)
      if (first !== undefined) checkRequestOptions(first)
    })
    return [first, second as CriticalSection<T>]
  }
  if (second !== undefined) throw new LockOptionError('options', second, 'must come before the callback: (…, options, fn)')
  return [undefined, first as CriticalSection<T>]
}

const inspectMutex = createInspector('Mutex', 'name')

/** Returns `options` on top of `defaults`. An option that is undefined counts as omitted. */
function applyDefaults<Options extends AcquireOptions>(defaults: AcquireOptions, options: Options | undefined, isTry: boolean): Options {
  const merged: Record<string, unknown> = { ...defaults, ...options }
  for (const name of Object.keys(defaults)) if (merged[name] === undefined) merged[name] = defaults[name as keyof AcquireOptions]
  // A default wait is meant for the methods that wait, and must not cause a warning in the others.
  if (isTry) merged.waitMs = options?.waitMs
  return merged as Options
}

/** Each call may override `defaults`. `toClaim` derives the lock mode and the acquire options from the merged options. */
export function createLockDefinition<Options extends AcquireOptions>(
  runner: ClaimRunner,
  name: string,
  defaults: AcquireOptions | undefined,
  toClaim: (options: Options | undefined) => [LockMode, AcquireOptions | undefined],
): LockDefinition<Options> {
  const merge = (options: Options | undefined, isTry = false, extra?: unknown): [LockMode, AcquireOptions | undefined] =>
    readOption('options', options, () => {
      if (typeof extra === 'function') throw createUnusedCallbackError(extra)
      if (options !== undefined) checkRequestOptions(options)
      if (defaults === undefined) return toClaim(options)
      checkRequestOptions(defaults)
      return toClaim(options === undefined && !isTry ? (defaults as Options) : applyDefaults(defaults, options, isTry))
    })
  const run = <T>(first: Options | CriticalSection<T>, second: CriticalSection<T> | undefined, isTry: boolean) => {
    const [options, fn] = parseSectionArgs(first, second)
    return runner.run(name, ...merge(options, isTry), fn, isTry)
  }
  // These are async, so that invalid options reject like all other failures.
  return Object.freeze({
    name,
    [INSPECT]: inspectMutex,
    acquire: async (options?: Options, extra?: unknown) => runner.acquire(name, ...merge(options, false, extra)),
    tryAcquire: async (options?: Options, extra?: unknown) => runner.acquire(name, ...merge(options, true, extra), true),
    using: async <T>(first: Options | CriticalSection<T>, second?: CriticalSection<T>) => (await run(first, second, false)).value as T,
    tryUsing: async <T>(first: Options | CriticalSection<T>, second?: CriticalSection<T>) => run(first, second, true),
  })
}
