/** The locksmith that an application injects. It passes each call to the locksmith that accepts claims at that moment: see `shifts.ts`. */

import type { Locksmith } from '../index.js'
import type { LocksmithRotation } from './locksmith-rotation.js'

type Methods = Readonly<Record<string, (...args: readonly unknown[]) => Promise<never>>>

const all = new WeakMap<object, LocksmithRotation>()

/** Undefined: a test has replaced the locksmith by its own. */
export const getRotation = (locksmith: object): LocksmithRotation | undefined => all.get(locksmith)

export function createLocksmithProxy(shifts: LocksmithRotation): Locksmith {
  const method = <Name extends keyof Locksmith>(name: Name) =>
    ((...args: unknown[]) =>
      shifts.call(
        args,
        (locksmith, tracked) => (locksmith as unknown as Methods)[name as string]?.(...tracked) as never,
      )) as Locksmith[Name]

  /** A mutex or the like, whose methods make the same one on the present locksmith at each call. Making one sends nothing. */
  const recipe = <Recipe extends object>(make: (locksmith: Locksmith) => Recipe): Recipe => {
    const follow = ([name, value]: [string, unknown]): [string, unknown] => {
      const part = (locksmith: Locksmith) => (make(locksmith) as Record<string, unknown>)[name]
      if (typeof value === 'object' && value !== null) return [name, recipe(part as (locksmith: Locksmith) => object)]
      if (typeof value !== 'function') return [name, value]
      return [name, (...args: unknown[]) => shifts.call(args, (locksmith, tracked) => (part(locksmith) as Methods[string])(...tracked))]
    }
    return Object.freeze(Object.fromEntries(Object.entries(make(shifts.locksmith)).map(follow))) as Recipe
  }

  const locks = recipe((locksmith) => locksmith.locks)
  const close: Locksmith['close'] = (options) => shifts.close(options)
  const locksmith: Locksmith = {
    acquire: method('acquire'),
    tryAcquire: method('tryAcquire'),
    using: method('using'),
    tryUsing: method('tryUsing'),
    once: method('once'),
    tryOnce: method('tryOnce'),
    forget: method('forget'),
    lead: (...args: unknown[]) => shifts.lead(args, (locksmith, tracked) => (locksmith as unknown as Methods).lead?.(...tracked) as never),
    mutex: (...args) => recipe((locksmith) => locksmith.mutex(...args)),
    semaphore: (...args) => recipe((locksmith) => locksmith.semaphore(...args)),
    readWriteLock: (...args) => recipe((locksmith) => locksmith.readWriteLock(...args)),
    locks,
    query: method('query'),
    forceRelease: method('forceRelease'),
    restore: method('restore'),
    close,
    [Symbol.asyncDispose]: () => close(),
  }
  all.set(locksmith, shifts)
  return locksmith
}
