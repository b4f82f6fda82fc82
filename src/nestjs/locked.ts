/** The `@Locked` decorator, which runs a method while holding a lock, and `currentLock()`. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { type AcquireOptions, type HeldLock, LockOptionError, type Locksmith } from '../api.js'
import { checkCallback, checkCallOptionsObject } from '../checks.js'
import { compileLockNames, type LockNames } from './lock-names.js'
import { getLocksmithPropertyKey, injectLocksmithProperty } from './tokens.js'

/** Options for `@Locked`, in addition to those of `acquire()`. */
export interface LockedOptions extends AcquireOptions {
  /** If the lock is busy, skips the method and resolves to `undefined` instead of waiting. `waitMs` has no effect. @default false */
  skipIfBusy?: boolean | undefined
  /** The name of the `Locksmith` instance to use, if the application has several. Defaults to the unnamed instance. */
  locksmith?: string | undefined
}

/** A method that `@Locked` can decorate. It must return a promise or nothing, because the decorated method always returns a promise. */
// biome-ignore lint/suspicious/noConfusingVoidType: `void` is the return type of a method that returns nothing
export type LockableMethod = (...args: never[]) => Promise<unknown> | void

/** The decorator that `Locked()` returns. Supports both standard decorators and `experimentalDecorators`, which Nest uses. */
export interface LockedDecorator {
  /** Decorates a method as a standard decorator. */
  <Method extends LockableMethod>(method: Method, context: ClassMethodDecoratorContext): Method
  /** Decorates a method with `experimentalDecorators`. */
  <Method extends LockableMethod>(target: object, key: string | symbol, descriptor: TypedPropertyDescriptor<Method>): void
}

/** Exposes the lock through the async context, because a locked method's arguments belong to its caller. */
const lockStorage = new AsyncLocalStorage<HeldLock>()

/**
 * Returns the lock of the running `@Locked` method, also in functions that the method calls. If locked methods are nested, returns the
 * innermost lock. Its `signal` aborts when the method should stop.
 *
 * @throws {Error} if no `@Locked` method is running
 * @example
 * import { currentLock } from 'halocksmith/nestjs'
 * await fetch(url, { signal: currentLock().signal })
 */
export function currentLock(): HeldLock {
  const lock = lockStorage.getStore()
  if (lock === undefined) throw new Error('currentLock() must be called inside a @Locked method')
  return lock
}

/**
 * Runs the decorated method while holding a lock, which `currentLock()` returns inside the method. Calls reject with the same errors as
 * {@link Locksmith.using}.
 *
 * @param names one or more name templates, as in `@Locked('invoice:{0}')`, or a function, as in `@Locked((order: Order) => order.id)`
 * @throws {LockOptionError} if `names` or an option is invalid, or the target is a generator or not an instance method
 */
export function Locked<Args extends unknown[]>(names: LockNames<Args>, options: LockedOptions = {}): LockedDecorator {
  const resolveNames = compileLockNames(names as LockNames<never[]>)
  checkCallOptionsObject(options as unknown)
  const { skipIfBusy = false, locksmith, ...acquireOptions } = options
  if (typeof skipIfBusy !== 'boolean') throw new LockOptionError('skipIfBusy', skipIfBusy, 'must be true or false')
  const key = getLocksmithPropertyKey(locksmith)

  const wrap = (method: Method): Method =>
    copyMetadata(method, async function (this: object, ...args) {
      const names = resolveNames(args)
      const run = (held: HeldLock) => lockStorage.run(held, () => method.apply(this, args))
      const injected = getInjectedLocksmith(this, key)
      if (!skipIfBusy) return injected.using(names, acquireOptions, run)
      const result = await injected.tryUsing(names, acquireOptions, run)
      return result.ran ? result.value : undefined
    })

  const decorate = (target: unknown, keyOrContext: unknown, descriptor?: PropertyDescriptor): unknown => {
    if (isContext(keyOrContext)) return wrap(checkMethod(target, keyOrContext.kind === 'method' && !keyOrContext.static))
    const method = checkMethod(descriptor?.value, typeof target !== 'function')
    injectLocksmithProperty(target as object, locksmith)
    return { ...descriptor, value: wrap(method) }
  }
  return decorate as LockedDecorator
}

type Method = (this: object, ...args: unknown[]) => unknown

/** A standard decorator receives a context object as its second argument. A legacy decorator receives the method's name. */
function isContext(value: unknown): value is DecoratorContext {
  return typeof value === 'object' && value !== null
}

function checkMethod(value: unknown, isInstanceMember: boolean): Method {
  const isInstanceMethod = typeof value === 'function' && isInstanceMember
  if (!isInstanceMethod) throw new LockOptionError('@Locked()', value, 'can only decorate an instance method')
  checkCallback(value)
  return value as Method
}

function getInjectedLocksmith(instance: object, key: symbol): Locksmith {
  const locksmith = (instance as Record<symbol, Locksmith | undefined> | undefined)?.[key]
  if (locksmith !== undefined) return locksmith
  const reason =
    'is missing. Nest injects it only into instances that it creates, after the constructor returns. With standard decorators, add @InjectLocksmith() to the class'
  throw new LockOptionError(`the locksmith of ${instance?.constructor?.name ?? 'an unbound method'}`, locksmith, reason)
}

/** The methods that reflect-metadata, which Nest loads, adds to `Reflect`. */
interface ReflectMetadata {
  getOwnMetadataKeys(target: object): unknown[]
  getOwnMetadata(key: unknown, target: object): unknown
  defineMetadata(key: unknown, value: unknown, target: object): void
}

/** Copies the properties and metadata that other decorators stored on the original method, such as a route's path. */
function copyMetadata(original: Method, replacement: Method): Method {
  for (const key of Reflect.ownKeys(original)) {
    // These properties belong to the function itself.
    if (key === 'prototype' || key === 'arguments' || key === 'caller') continue
    Object.defineProperty(replacement, key, Object.getOwnPropertyDescriptor(original, key) as PropertyDescriptor)
  }
  const metadata = Reflect as unknown as ReflectMetadata
  for (const key of metadata.getOwnMetadataKeys(original)) {
    metadata.defineMetadata(key, metadata.getOwnMetadata(key, original), replacement)
  }
  return replacement
}
