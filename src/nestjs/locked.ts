/** The decorator for methods that run under a lock. */

import { type AcquireOptions, type HeldLock, LockOptionError, type Locksmith } from '../index.js'
import { runWithCurrentLock } from './current-lock.js'
import { compileLockNames, type LockNames } from './lock-names.js'
import { getLocksmithPropertyKey, injectLocksmithProperty } from './tokens.js'

/** Options of `@Locked`, besides those of a claim. */
export interface LockedOptions extends AcquireOptions {
  /**
   * Whether to skip the call if the lock is busy, instead of waiting for it: it then resolves to undefined. `waitMs` has no effect. Default
   * false.
   */
  skipIfBusy?: boolean | undefined
  /** The name of the locksmith, if the application has several. Default: the one without a name. */
  locksmith?: string | undefined
}

/** A method that can be locked. It must return a promise or nothing, because callers of a locked method always get a promise. */
// biome-ignore lint/suspicious/noConfusingVoidType: a method that returns nothing is declared so
export type LockableMethod = (...args: never[]) => Promise<unknown> | void

/** Works as a decorator of TypeScript's `experimentalDecorators`, which Nest uses, and as a standard one. */
export interface LockedDecorator {
  /** As a standard decorator. */
  <Method extends LockableMethod>(method: Method, context: ClassMethodDecoratorContext): Method
  /** With `experimentalDecorators`. */
  <Method extends LockableMethod>(target: object, key: string | symbol, descriptor: TypedPropertyDescriptor<Method>): void
}

/**
 * Runs the method under a lock: `@Locked('invoice:{0}')` or `@Locked((id) => `invoice:${id}`)`. In the method, `currentLock()` returns the
 * lock. Calls reject with the same errors as {@link Locksmith.using}.
 *
 * @throws LockOptionError the names or options are wrong, or this is no method of an object
 */
export function Locked<Args extends unknown[]>(names: LockNames<Args>, options: LockedOptions = {}): LockedDecorator {
  const namesOf = compileLockNames(names as LockNames<never[]>)
  const { skipIfBusy = false, locksmith, ...acquireOptions } = options
  if (typeof skipIfBusy !== 'boolean') throw new LockOptionError('skipIfBusy', skipIfBusy, 'must be true or false')
  const key = getLocksmithPropertyKey(locksmith)

  const lock = (method: Method): Method =>
    likeOriginal(method, async function (this: object, ...args) {
      const names = namesOf(args)
      const run = (held: HeldLock) => runWithCurrentLock(held, () => method.apply(this, args))
      const theirs = locksmithOf(this, key)
      if (!skipIfBusy) return theirs.using(names, acquireOptions, run)
      const tried = await theirs.tryUsing(names, acquireOptions, run)
      return tried.ran ? tried.value : undefined
    })

  const decorate = (target: unknown, place: unknown, descriptor?: PropertyDescriptor): unknown => {
    if (isContext(place)) return lock(checkMethod(target, place.kind === 'method' && !place.static))
    const method = checkMethod(descriptor?.value, typeof target !== 'function')
    injectLocksmithProperty(target as object, locksmith)
    return { ...descriptor, value: lock(method) }
  }
  return decorate as LockedDecorator
}

type Method = (this: object, ...args: unknown[]) => unknown

/** Whether the second argument is that of a standard decorator; the others get the method's name. */
function isContext(place: unknown): place is DecoratorContext {
  return typeof place === 'object' && place !== null
}

function checkMethod(value: unknown, isOfObject: boolean): Method {
  if (typeof value === 'function' && isOfObject) return value as Method
  throw new LockOptionError('@Locked()', value, 'can be only on a method, and not on a static one: Nest gives a locksmith to objects')
}

function locksmithOf(instance: object, key: symbol): Locksmith {
  const locksmith = (instance as Record<symbol, Locksmith | undefined> | undefined)?.[key]
  if (locksmith !== undefined) return locksmith
  const reason =
    'is missing: Nest gives it to the objects that it makes, after their constructor. With standard decorators, put @InjectLocksmith() on the class'
  throw new LockOptionError(`the locksmith of ${instance?.constructor?.name ?? 'a method without its object'}`, locksmith, reason)
}

/** What the package reflect-metadata, which Nest loads, adds to Reflect. */
interface ReflectMetadata {
  getOwnMetadataKeys(target: object): unknown[]
  getOwnMetadata(key: unknown, target: object): unknown
  defineMetadata(key: unknown, value: unknown, target: object): void
}

/** Copies what other decorators have stored on the original function, such as the path of a route. */
function likeOriginal(original: Method, replacement: Method): Method {
  for (const key of Reflect.ownKeys(original)) {
    // Every function has these of its own.
    if (key === 'prototype' || key === 'arguments' || key === 'caller') continue
    Object.defineProperty(replacement, key, Object.getOwnPropertyDescriptor(original, key) as PropertyDescriptor)
  }
  const metadata = Reflect as unknown as ReflectMetadata
  for (const key of metadata.getOwnMetadataKeys(original)) {
    metadata.defineMetadata(key, metadata.getOwnMetadata(key, original), replacement)
  }
  return replacement
}
