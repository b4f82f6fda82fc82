/** The locksmith: the object that a program creates once, with all methods that it calls. */

import { hostname } from 'node:os'
import { checkInteger, checkObject, MAX_DURATION_MS, readOption, rejectUnknownOptions } from '../checks.js'
import { LockClosedError, LockConflictError, LockOptionError, LockUnavailableError, REDACTED } from '../errors.js'
import type { HeldLock } from '../locks/held-lock.js'
import { type ClaimRunner, type CriticalSection, parseSectionArgs, type TryResult } from '../locks/lock-definition.js'
import { type LockInfo, toHolderInfo, toWaiterInfo } from '../locks/lock-info.js'
import { createMutex, EXCLUSIVE, type Mutex } from '../locks/mutex.js'
import { createReadWriteLock, type ReadWriteLock } from '../locks/read-write-lock.js'
import { createSemaphore, type Semaphore } from '../locks/semaphore.js'
import type { AcquireOptions } from '../options/acquire.js'
import { type LocksmithOptions, type LocksmithSettings, resolveLocksmithOptions } from '../options/locksmith.js'
import { checkName } from '../options/names.js'
import type { OnceOptions } from '../options/once.js'
import { type OpenedStore, openStore } from '../store/factory.js'
import { OptionFailure, StoreFailure, supportsConditionalForget, supportsReleaseByHolder } from '../store/store.js'
import { mapYielding } from '../util/async/yielding.js'
import { lazy } from '../util/lazy.js'
import { storeClock } from '../util/time/clock.js'
import { isError } from '../util/time/native-timers.js'
import type { WebLockManager } from './features/web-locks.js'
import { closeWhenCollected, type FinalizerState } from './finalizers.js'
import { LockManager } from './lock-manager.js'

const thread = lazy((): typeof import('../lease/renewal-worker-client.js') => require('../lease/renewal-worker-client.js'))
const webLocks = lazy((): typeof import('./features/web-locks.js') => require('./features/web-locks.js'))

/** Which locks to look at. Default: all under the locksmith's `prefix` option. */
export interface QueryFilter {
  /** The lock with this name. */
  name?: string | undefined
  /** All locks whose names begin with this text. */
  prefix?: string | undefined
}

/** How a locksmith is closed. */
export interface CloseOptions {
  /** How long holders may go on undisturbed before their signals abort, in ms. Default 0. */
  drainMs?: number | undefined
}

/** Acquires locks, and shows who has them. A program makes one with {@link createLocksmith}. */
export interface Locksmith extends AsyncDisposable {
  /**
   * Waits until the lock is granted. Several names are held as one lock. They are always acquired in the same order, whatever order they
   * are given in.
   *
   * @throws LockTimeoutError it was busy for all of `waitMs`
   * @throws LockUnavailableError the server could not be reached within `waitMs`, or refused
   * @throws LockConflictError the name is used both for a semaphore and for readers, or other data is in its place
   * @throws LockClosedError the locksmith was closed
   * @throws LockOptionError a name or an option is wrong
   * @throws the signal's reason, when `signal` aborts first
   */
  acquire(names: string | readonly string[], options?: AcquireOptions): Promise<HeldLock>
  /** Makes one attempt. Resolves to null if the lock is busy. The errors are those of `acquire`. */
  tryAcquire(names: string | readonly string[], options?: AcquireOptions): Promise<HeldLock | null>
  /**
   * Waits for the lock, holds it while `fn` runs, and resolves to the result of `fn`. If `fn` throws, it rejects with that error. A problem at the
   * release is attached to that error as `releaseError`, or published as a warning if there is none.
   */
  using<T>(names: string | readonly string[], fn: CriticalSection<T>): Promise<T>
  /** The same with options: they stand before the function. */
  using<T>(names: string | readonly string[], options: AcquireOptions, fn: CriticalSection<T>): Promise<T>
  /**
   * Runs `fn` if the lock is free at this moment, and skips it otherwise. Then `holders` says who has the lock. The errors are those of
   * `using`, and `waitMs` has no effect.
   */
  tryUsing<T>(names: string | readonly string[], fn: CriticalSection<T>): Promise<TryResult<T>>
  /** The same with options: they stand before the function. */
  tryUsing<T>(names: string | readonly string[], options: AcquireOptions, fn: CriticalSection<T>): Promise<TryResult<T>>
  /**
   * Runs `fn` once for all callers of the same name, in one process, under the lock of that name. Callers that come meanwhile get a copy of
   * the result; with `keepMs` or `everyMs`, so do callers that come later. If `fn` fails, its caller gets the error, and the others get
   * LOCK_ONCE_FAILED with that error as `cause`. If `fn` is told to stop, or its process dies or loses the lock, the next caller runs it.
   *
   * @throws LockOptionError an option is wrong, or the store can't keep results: several independent servers, or `protocol: 'setnx'`
   * @throws LockOnceFailedError another caller ran `fn`, and it failed there, or its result can't be sent
   * @throws what `fn` throws, and the errors of `acquire`
   */
  once<T>(name: string, fn: CriticalSection<T>): Promise<T>
  /** The same with options: they stand before the function. */
  once<T>(name: string, options: OnceOptions, fn: CriticalSection<T>): Promise<T>
  /**
   * The same without waiting: skips `fn` if somebody else runs it now, or has run it within `keepMs` or `everyMs`. Without one of these, an
   * instance whose clock is a little behind runs a job again after its end. If the instance that runs `fn` crashes, no other takes over:
   * use `once` for that.
   */
  tryOnce<T>(name: string, fn: CriticalSection<T>): Promise<TryResult<T>>
  /** The same with options: they stand before the function. */
  tryOnce<T>(name: string, options: OnceOptions, fn: CriticalSection<T>): Promise<TryResult<T>>
  /**
   * Forgets the result that `once` keeps for a name, so that the next call runs its function. Resolves to whether there was one.
   *
   * @param seen a result of `once`: only this one is forgotten, and a newer one stays
   * @throws LockOptionError `seen` was given, and the store can't tell results apart: that is possible only with a store of your own
   */
  forget(name: string, seen?: unknown): Promise<boolean>
  /**
   * Keeps `fn` running in one process: waits for the lock and runs `fn` under it. When `fn` returns, `lead` resolves; when it throws,
   * `lead` rejects with that error. Either way the lock is released.
   *
   * - *The lock is lost:* its `signal` aborts. When `fn` has ended, `lead` ignores its result or error and waits for the lock again.
   * - *`options.signal` aborts:* if `lead` still waits, it rejects with the signal's reason. If `fn` runs, the lock's `signal` aborts too,
   *   and the lock is kept until `fn` has ended.
   * - *The locksmith is closed:* the same, but `lead` resolves, even if `fn` never ran.
   */
  lead(name: string, fn: CriticalSection<void>): Promise<void>
  /** The same with options: they stand before the function. */
  lead(name: string, options: AcquireOptions, fn: CriticalSection<void>): Promise<void>
  /** One holder at a time. */
  mutex(name: string, options?: AcquireOptions): Mutex
  /**
   * At most `limit` permits in use at a time. If programs name different limits, each claim is let in by its own. On several independent
   * servers the limit must be 1; otherwise an acquire rejects with LockOptionError.
   */
  semaphore(name: string, limit: number, options?: AcquireOptions): Semaphore
  /** Many readers or one writer. */
  readWriteLock(name: string, options?: AcquireOptions): ReadWriteLock
  /**
   * The Web Locks interface of browsers, `navigator.locks`, across processes: `request(name, options?, callback)` and `query()`. Waits are
   * first come, first served between processes too.
   */
  readonly locks: WebLockManager
  /** Who holds and who waits, now. */
  query(filter?: QueryFilter): Promise<{ held: LockInfo[]; pending: LockInfo[] }>
  /**
   * For operators: takes the lock from its holders, whose signals abort. Resolves to how many holders there were.
   *
   * @param holder one that `query` lists: takes the lock only from this one. If it has released the lock meanwhile, nothing happens
   * @throws LockOptionError `holder` is not a holder of this name. Or the store can't remove a single holder: that is possible only with a
   * store of your own
   */
  forceRelease(name: string, holder?: LockInfo): Promise<number>
  /**
   * Takes over a lock that another process has serialized, with what was left of its `maxHoldMs` and `minHoldMs`. The other process should not use
   * the lock any more, although it still could.
   */
  restore(serialized: string): Promise<HeldLock>
  /**
   * Refuses new claims, rejects waiting ones, and aborts the signals of all held locks. Then it releases the locks of `acquire`. Functions
   * of `using` that still run keep their locks, and have two seconds to end. At last it closes the connections that the locksmith opened
   * itself.
   */
  close(options?: CloseOptions): Promise<void>
}

/** Implements `createLocksmith` of the package, which documents it. */
export function createLocksmith(options?: LocksmithOptions, second?: unknown): Locksmith {
  // An object only: `clients.map(createLocksmith)` passes a number.
  if (typeof second === 'object' && second !== null) {
    throw new LockOptionError('options', second, 'must be one object, with the client in it: createLocksmith({ client, prefix, … })')
  }
  return new StoreLocksmith(setUp(options))
}

interface Setup extends Omit<LocksmithSettings, 'storeConfig'>, OpenedStore {}

function setUp(options: LocksmithOptions | undefined): Setup {
  const { storeConfig: place, ...settings } = resolveLocksmithOptions(options)
  return { ...settings, ...openStore(place) }
}

/** For the v2 API: keys may have any length, and every held lock counts as that of a running section. */
export function createV2Locksmith(options: LocksmithOptions): Locksmith {
  const setup = setUp(options)
  return new StoreLocksmith({ ...setup, defaults: { ...setup.defaults, isSection: true, isV2Api: true } })
}

const FILTER_KEYS = new Set(['name', 'prefix'])
const CLOSE_KEYS = new Set(['drainMs'])

function checkDrainMs(options: CloseOptions): number {
  checkObject('options', options)
  rejectUnknownOptions(options, CLOSE_KEYS, 'close()')
  return checkInteger('drainMs', options.drainMs ?? 0, 0, MAX_DURATION_MS)
}

function checkFilter(filter: QueryFilter): { name?: string; prefix?: string } {
  checkObject('filter', filter)
  rejectUnknownOptions(filter, FILTER_KEYS, 'query()')
  const { name, prefix } = filter
  return {
    ...(name !== undefined && { name: checkName(name) }),
    ...(prefix !== undefined && { prefix: checkName(prefix, 'prefix') }),
  }
}

/** The holder's fencing token, which identifies it among the holders of a name. @throws LockOptionError it is no holder of this name */
function tokenOfHolder(name: string, holder: LockInfo): number {
  checkObject('holder', holder)
  if (holder.name !== name)
    throw new LockOptionError('holder.name', holder.name, `must be the name that is released, ${JSON.stringify(name)}`)
  if (typeof holder.fencingToken === 'number') return holder.fencingToken
  throw new LockOptionError('holder', holder, 'must be one of those that query() lists as held, with its fencingToken')
}

async function closeAll(claims: LockManager, { ownsStore, store }: Setup, drainMs?: number): Promise<void> {
  await claims.close(drainMs)
  if (ownsStore) await store.close()
}

/** Not in the constructor of {@link StoreLocksmith}: a function made there would refer to the locksmith, which would then never be collected. */
function withoutHandle(claims: LockManager, setup: Setup): FinalizerState {
  return { isIdle: () => claims.isIdle, close: () => closeAll(claims, setup) }
}

class StoreLocksmith implements Locksmith {
  // Private, so that printing a locksmith does not show the client's password.
  readonly #setup: Setup
  readonly #claims: LockManager
  readonly #runner: ClaimRunner
  private closing: Promise<void> | undefined
  #locks: WebLockManager | undefined

  constructor(setup: Setup) {
    this.#setup = setup
    const claimant = { label: setup.label, host: hostname(), pid: process.pid }
    const clock = setup.store.clock ?? storeClock
    const { storeConfig: source, stallHint: remedy } = setup.renewInThread
    const makeThread = source && ((session: string) => new (thread().RenewalWorkerClient)(source, session, clock))
    const claims = new LockManager(
      setup.store,
      clock,
      setup.defaults,
      claimant,
      setup.handoffLimits,
      { createWorker: makeThread, stallHint: remedy },
      setup.detectDeadlocks,
    )
    this.#claims = claims
    // These refer to the locksmith, so that it is not collected while somebody has a mutex of it.
    this.#runner = {
      acquire: ((...claim: Parameters<ClaimRunner['acquire']>) => this.#claims.acquire(...claim)) as ClaimRunner['acquire'],
      run: (...claim) => this.#claims.run(...claim),
    }
    if (setup.ownsStore) closeWhenCollected(this, withoutHandle(claims, setup))
  }

  acquire(names: string | readonly string[], options?: AcquireOptions): Promise<HeldLock> {
    return this.#claims.acquire(names, EXCLUSIVE, options)
  }

  tryAcquire(names: string | readonly string[], options?: AcquireOptions): Promise<HeldLock | null> {
    return this.#claims.acquire(names, EXCLUSIVE, options, true)
  }

  async using<T>(names: string | readonly string[], first: AcquireOptions | CriticalSection<T>, second?: CriticalSection<T>): Promise<T> {
    const [options, fn] = parseSectionArgs(first, second)
    return (await this.#claims.run(names, EXCLUSIVE, options, fn)).value as T
  }

  async tryUsing<T>(
    names: string | readonly string[],
    first: AcquireOptions | CriticalSection<T>,
    second?: CriticalSection<T>,
  ): Promise<TryResult<T>> {
    const [options, fn] = parseSectionArgs(first, second)
    return this.#claims.run(names, EXCLUSIVE, options, fn, true)
  }

  async once<T>(name: string, first: OnceOptions | CriticalSection<T>, second?: CriticalSection<T>): Promise<T> {
    const [options, fn] = parseSectionArgs(first, second)
    return (await import('./once/once.js')).once(this.#claims, name, options, fn)
  }

  async tryOnce<T>(name: string, first: OnceOptions | CriticalSection<T>, second?: CriticalSection<T>): Promise<TryResult<T>> {
    const [options, fn] = parseSectionArgs(first, second)
    const tried = await (await import('./once/once.js')).tryOnce(this.#claims, name, options, fn)
    return tried.ran ? tried : this.#claims.getSkippedResult(name)
  }

  async lead(name: string, first: AcquireOptions | CriticalSection<void>, second?: CriticalSection<void>): Promise<void> {
    const [options, fn] = parseSectionArgs(first, second)
    return (await import('./features/lead.js')).lead(this.#claims, name, options, fn)
  }

  async forget(name: string, seen?: unknown): Promise<boolean> {
    checkName(name)
    const { store } = this.#setup
    if (store.forget === undefined) return false
    if (seen === undefined) return this.answer(async () => store.forget?.(name) ?? false, name)
    if (!supportsConditionalForget(store))
      throw new LockOptionError('seen', REDACTED, 'needs a store whose forget() takes the text of an outcome, too')
    const { getEncodedResult: textOf } = await import('./once/once.js')
    return this.answer(async () => store.forget?.(name, textOf(seen)) ?? false, name)
  }

  mutex(name: string, options?: AcquireOptions): Mutex {
    return createMutex(this.#runner, checkName(name), options)
  }

  semaphore(name: string, limit: number, options?: AcquireOptions): Semaphore {
    return createSemaphore(this.#runner, checkName(name), limit, options)
  }

  readWriteLock(name: string, options?: AcquireOptions): ReadWriteLock {
    return createReadWriteLock(this.#runner, checkName(name), options)
  }

  get locks(): WebLockManager {
    this.#locks ??= webLocks().createWebLockManager(this.#claims, () => this.query())
    return this.#locks
  }

  async query(filter: QueryFilter = {}): Promise<{ held: LockInfo[]; pending: LockInfo[] }> {
    const checked = readOption('filter', filter, () => checkFilter(filter))
    const found = await this.answer(() => this.#claims.query(checked), checked.name)
    return { held: await mapYielding(found.held, toHolderInfo), pending: await mapYielding(found.pending, toWaiterInfo) }
  }

  async forceRelease(name: string, holder?: LockInfo): Promise<number> {
    checkName(name)
    const { store } = this.#setup
    if (holder === undefined) return this.answer(() => store.forceRelease(name), name)
    const fencingToken = readOption('holder', holder, () => tokenOfHolder(name, holder))
    if (!supportsReleaseByHolder(store))
      throw new LockOptionError('holder', REDACTED, 'needs a store whose forceRelease() takes the id of a holder, too')
    const { held } = await this.answer(() => this.#claims.query({ name, holdersOnly: true }), name)
    const record = held.find((one) => one.fencingToken === fencingToken)
    return record === undefined ? 0 : this.answer(() => store.forceRelease(name, record.id), name)
  }

  async restore(serialized: string): Promise<HeldLock> {
    return this.#claims.restore(serialized)
  }

  async close(options: CloseOptions = {}): Promise<void> {
    const drainMs = readOption('options', options, () => checkDrainMs(options))
    this.closing ??= closeAll(this.#claims, this.#setup, drainMs)
    return this.closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** Asks the store, and turns its failures into errors of this library. */
  private async answer<T>(ask: () => Promise<T>, key?: string): Promise<T> {
    if (this.closing !== undefined) throw new LockClosedError('the locksmith was closed', { key })
    try {
      return await ask()
    } catch (error) {
      const message = isError(error) ? error.message : String(error)
      if (error instanceof OptionFailure) throw new LockOptionError(error.option, error.value, error.reason)
      if (error instanceof StoreFailure && error.kind === 'conflict') throw new LockConflictError(message, { key, cause: error })
      throw new LockUnavailableError(`the server did not answer: ${message}`, { key, cause: error })
    }
  }
}
