/** Injects locksmiths: by token, by decorator, and into objects with locked methods. */

import { Inject } from '@nestjs/common'
import { LockOptionError } from '../index.js'

/** Injects a locksmith into a parameter of a constructor, a property, or the locked methods of a class. */
export interface InjectLocksmithDecorator {
  /** On a class, for its locked methods. Only needed with standard decorators. */
  // biome-ignore lint/complexity/noBannedTypes: a class is a function of any kind
  (target: Function, context?: ClassDecoratorContext): void
  /** On a parameter or property. */
  (target: object, key: string | symbol | undefined, index?: number): void
}

/**
 * The injection token of a locksmith, for `inject: [getLocksmithToken()]` and `overrideProvider()`.
 *
 * @param locksmith its name, if the application has several
 * @throws LockOptionError it is no name
 */
export function getLocksmithToken(locksmith?: string): string {
  if (locksmith === undefined) return 'halocksmith'
  if (typeof locksmith === 'string' && locksmith !== '') return `halocksmith:${locksmith}`
  throw new LockOptionError('locksmith', locksmith, 'must be the name of a locksmith')
}

/** Injects a locksmith. @param locksmith its name, if the application has several */
export function InjectLocksmith(locksmith?: string): InjectLocksmithDecorator {
  const token = getLocksmithToken(locksmith)
  return (target: object | undefined, key?: unknown, index?: number): void => {
    const kind = (key as DecoratorContext | undefined)?.kind
    if (kind !== undefined && kind !== 'class') {
      throw new LockOptionError('@InjectLocksmith()', kind, 'can be on the class only where decorators are standard ones')
    }
    if (typeof target === 'function' && index === undefined) injectLocksmithProperty(target.prototype, locksmith)
    else Inject(token)(target as object, key as string | symbol | undefined, index as number)
  }
}

/** The property in which locked methods find their locksmith. Nest shows its description if there is no locksmith. */
export function getLocksmithPropertyKey(locksmith?: string): symbol {
  return Symbol.for(`${getLocksmithToken(locksmith)}, provided by HalocksmithModule.forRoot()`)
}

/** Makes Nest inject the locksmith into each object of a class, so that every application in the process uses its own. */
export function injectLocksmithProperty(prototype: object, locksmith?: string): void {
  const key = getLocksmithPropertyKey(locksmith)
  if (key in prototype) return
  Inject(getLocksmithToken(locksmith))(prototype, key)
  // Not enumerable, so that it does not appear when the object is printed, compared or copied.
  Object.defineProperty(prototype, key, {
    configurable: true,
    get: () => undefined,
    set(value) {
      Object.defineProperty(this, key, { value, configurable: true })
    },
  })
}
