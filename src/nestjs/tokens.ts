/** Dependency injection of a `Locksmith`: its token, the `@InjectLocksmith` decorator, and the hidden property that `@Locked` reads. */

import { Inject } from '@nestjs/common'
import { LockOptionError } from '../api.js'

/** The decorator that `InjectLocksmith()` returns. Applies to a constructor parameter, a property or a class. */
export interface InjectLocksmithDecorator {
  /** Injects the `Locksmith` instance for the `@Locked` methods of a class. Needed only with standard decorators. */
  // biome-ignore lint/complexity/noBannedTypes: any class must be assignable
  (target: Function, context?: ClassDecoratorContext): void
  /** Injects the `Locksmith` instance into a constructor parameter or a property. */
  (target: object, key: string | symbol | undefined, index?: number): void
}

/**
 * Returns the injection token of a `Locksmith` instance, for `inject: [getLocksmithToken()]` and `overrideProvider()`.
 *
 * @param locksmith the instance's name, if the application has several
 * @throws {LockOptionError} if the name is not a non-empty string
 */
export function getLocksmithToken(locksmith?: string): string {
  if (locksmith === undefined) return 'halocksmith'
  if (typeof locksmith === 'string' && locksmith !== '') return `halocksmith:${locksmith}`
  throw new LockOptionError('locksmith', locksmith, 'must be a non-empty string')
}

/** Injects a `Locksmith` instance. @param locksmith the instance's name, if the application has several */
export function InjectLocksmith(locksmith?: string): InjectLocksmithDecorator {
  const token = getLocksmithToken(locksmith)
  return (target: object | undefined, key?: unknown, index?: number): void => {
    const kind = (key as DecoratorContext | undefined)?.kind
    if (kind !== undefined && kind !== 'class') {
      throw new LockOptionError('@InjectLocksmith()', kind, 'can only decorate a class when used as a standard decorator')
    }
    if (typeof target === 'function' && index === undefined) injectLocksmithProperty(target.prototype, locksmith)
    else Inject(token)(target as object, key as string | symbol | undefined, index as number)
  }
}

/** Returns the key of the property from which locked methods read their locksmith. Nest prints its description if injection fails. */
export function getLocksmithPropertyKey(locksmith?: string): symbol {
  return Symbol.for(`${getLocksmithToken(locksmith)}, provided by HalocksmithModule.forRoot()`)
}

/** Makes Nest inject the locksmith into each instance of a class, so that every application in the process uses its own. */
export function injectLocksmithProperty(prototype: object, locksmith?: string): void {
  const key = getLocksmithPropertyKey(locksmith)
  if (key in prototype) return
  Inject(getLocksmithToken(locksmith))(prototype, key)
  // Not enumerable, so that the property does not appear when the instance is printed, compared or copied.
  Object.defineProperty(prototype, key, {
    configurable: true,
    get: () => undefined,
    set(value) {
      Object.defineProperty(this, key, { value, configurable: true })
    },
  })
}
