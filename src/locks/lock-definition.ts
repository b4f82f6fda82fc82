/**
 * What mutex, semaphore and read-write lock have in common. Each is a *recipe*: it describes a lock, and holds nothing itself. They differ
 * only in the shape of their claims.
 */

import { checkObject, readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'
import type { AcquireOptions } from '../options/acquire.js'
import type { HeldLock } from './held-lock.js'
import type { SkippedResult } from './lock-info.js'

/** What a claim wants of a name. */
export interface LockMode {
  /** `exclusive`: the name to itself. `counted`: some of its permits. */
  readonly mode: 'exclusive' | 'counted'
  /** How many permits; 1 if exclusive. */
  readonly permits: number
  /** How many permits there are in all; 0: no limit, as for readers and exclusive claims. */
  readonly limit: number
  /** For `once`: takes the outcome of somebody else's section instead of the lock, if there is one. Absent: false. */
  readonly acceptCachedResult?: boolean
  /**
   * Keeps the order of arrival between processes: the claim has a place of its own in the server's queue, and the lock is not handed off inside the
   * process. Absent: false.
   */
  readonly strictOrder?: boolean
  /** Takes the lock from its holder, and goes before all waiters. Absent: false. */
  readonly steal?: boolean
}

/** A function that runs while a lock is held. It gets the lock, whose `signal` says when to stop. Send its `fencingToken` along with each write. */
export type CriticalSection<T> = (lock: HeldLock) => T | Promise<T>

/** The result of `tryUsing` and `tryOnce`: that of the function, or that it was skipped. */
export type TryResult<T> = { ran: true; value: T } | SkippedResult

/** A lock that can be acquired in several ways. Making one sends nothing, so a program can make as many with the same name as it likes. */
export interface LockDefinition<Options extends AcquireOptions = AcquireOptions> {
  /** The name that it locks. */
  readonly name: string
  /** Waits until the lock is granted. The errors are those of {@link Locksmith.acquire}. */
  acquire(this: void, options?: Options): Promise<HeldLock>
  /** Makes one attempt. Resolves to null if somebody else holds the lock. */
  tryAcquire(this: void, options?: Options): Promise<HeldLock | null>
  /** Waits for the lock, holds it while `fn` runs, and resolves to the result of `fn`. See {@link Locksmith.using}. */
  using<T>(this: void, fn: CriticalSection<T>): Promise<T>
  /** The same with options for this one acquire. They take precedence over those that the lock was made with. */
  using<T>(this: void, options: Options, fn: CriticalSection<T>): Promise<T>
  /** Runs `fn` if the lock is free at this moment, and skips it otherwise. See {@link Locksmith.tryUsing}. */
  tryUsing<T>(this: void, fn: CriticalSection<T>): Promise<TryResult<T>>
  /** The same with options for this one acquire. */
  tryUsing<T>(this: void, options: Options, fn: CriticalSection<T>): Promise<TryResult<T>>
}

/** How recipes reach the claims of their locksmith. */
export interface ClaimRunner {
  /** As {@link Locksmith.acquire}, for any shape of claim. */
  acquire(names: string | readonly string[], shape: LockMode, options: AcquireOptions | undefined, isTry?: false): Promise<HeldLock>
  /** As {@link Locksmith.tryAcquire}. */
  acquire(names: string | readonly string[], shape: LockMode, options: AcquireOptions | undefined, isTry: true): Promise<HeldLock | null>
  /** Runs `fn` under the lock, as {@link Locksmith.using} and, if `isTry`, {@link Locksmith.tryUsing}. */
  run<T>(
    names: string | readonly string[],
    shape: LockMode,
    options: AcquireOptions | undefined,
    fn: CriticalSection<T>,
    isTry?: boolean,
  ): Promise<TryResult<T>>
}

/**
 * Reads the arguments of `using(fn)` and `using(options, fn)`.
 *
 * @throws LockOptionError the function comes first: the options behind it would be ignored
 */
export function parseSectionArgs<Options, T>(
  first: Options | CriticalSection<T>,
  second: CriticalSection<T> | undefined,
): [Options | undefined, CriticalSection<T>] {
  if (typeof first !== 'function') return [first, second as CriticalSection<T>]
  if (second !== undefined) throw new LockOptionError('options', second, 'must stand before the function: (…, options, fn)')
  return [undefined, first as CriticalSection<T>]
}

/**
 * Makes a recipe.
 *
 * @param defaults options for all calls; each call may override them
 * @param claim makes the shape and the options of a claim from the merged options
 */
export function createLockDefinition<Options extends AcquireOptions>(
  runner: ClaimRunner,
  name: string,
  defaults: AcquireOptions | undefined,
  claim: (options: Options | undefined) => [LockMode, AcquireOptions | undefined],
): LockDefinition<Options> {
  const merge = (options: Options | undefined): [LockMode, AcquireOptions | undefined] =>
    readOption('options', options, () => {
      if (defaults !== undefined) checkObject('options', defaults)
      if (options === undefined) return claim(defaults as Options | undefined)
      checkObject('options', options)
      return claim(defaults === undefined ? options : { ...defaults, ...options })
    })
  // These are async, so that wrong options reject, as all other failures do.
  return Object.freeze({
    name,
    acquire: async (options?: Options) => runner.acquire(name, ...merge(options)),
    tryAcquire: async (options?: Options) => runner.acquire(name, ...merge(options), true),
    using: async <T>(first: Options | CriticalSection<T>, second?: CriticalSection<T>) => {
      const [options, fn] = parseSectionArgs(first, second)
      return (await runner.run(name, ...merge(options), fn)).value as T
    },
    tryUsing: async <T>(first: Options | CriticalSection<T>, second?: CriticalSection<T>) => {
      const [options, fn] = parseSectionArgs(first, second)
      return runner.run(name, ...merge(options), fn, true)
    },
  })
}
