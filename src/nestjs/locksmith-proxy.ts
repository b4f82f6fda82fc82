/** The injected `Locksmith`: a proxy that forwards each call to the current instance of a {@link LocksmithRotation}. */

import type { Locksmith } from '../api.js'
import { LIMITER_SERVICES } from '../limiter-contract.js'
import type { LocksmithRotation } from './locksmith-rotation.js'

type Methods = Readonly<Record<string, (...args: readonly unknown[]) => Promise<never>>>

const rotations = new WeakMap<object, LocksmithRotation>()

/** Returns `undefined` if a test has overridden the provider. */
export const getRotation = (locksmith: object): LocksmithRotation | undefined => rotations.get(locksmith)

export function createLocksmithProxy(rotation: LocksmithRotation): Locksmith {
  const method = <Name extends keyof Locksmith>(name: Name) =>
    ((...args: unknown[]) =>
      rotation.call(
        args,
        (locksmith, tracked) => (locksmith as unknown as Methods)[name as string]?.(...tracked) as never,
      )) as Locksmith[Name]

  /** Proxies a primitive such as a mutex. Each method call recreates it on the current locksmith, which needs no request to the store. */
  const proxyPrimitive = <T extends object>(create: (locksmith: Locksmith) => T): T => {
    const proxyMember = ([name, value]: [string, unknown]): [string, unknown] => {
      const getMember = (locksmith: Locksmith) => (create(locksmith) as Record<string, unknown>)[name]
      if (typeof value === 'object' && value !== null) return [name, proxyPrimitive(getMember as (locksmith: Locksmith) => object)]
      if (typeof value !== 'function') return [name, value]
      const invoke = (locksmith: Locksmith, tracked: readonly unknown[]) => (getMember(locksmith) as Methods[string])(...tracked)
      return [name, (...args: unknown[]) => rotation.call(args, invoke)]
    }
    return Object.freeze(Object.fromEntries(Object.entries(create(rotation.locksmith)).map(proxyMember))) as T
  }

  const locks = proxyPrimitive((locksmith) => locksmith.locks)
  const close: Locksmith['close'] = (options) => rotation.close(options)
  const locksmith: Locksmith = {
    acquire: method('acquire'),
    tryAcquire: method('tryAcquire'),
    using: method('using'),
    tryUsing: method('tryUsing'),
    once: method('once'),
    tryOnce: method('tryOnce'),
    forget: method('forget'),
    lead: (...args: unknown[]) =>
      rotation.lead(args, (locksmith, tracked) => (locksmith as unknown as Methods).lead?.(...tracked) as never),
    mutex: (...args) => proxyPrimitive((locksmith) => locksmith.mutex(...args)),
    semaphore: (...args) =>
      Object.freeze({
        ...proxyPrimitive((locksmith) => locksmith.semaphore(...args)),
        [LIMITER_SERVICES]: () => Reflect.get(rotation.locksmith.semaphore(...args), LIMITER_SERVICES)(),
      }),
    readWriteLock: (...args) => proxyPrimitive((locksmith) => locksmith.readWriteLock(...args)),
    locks,
    query: method('query'),
    forceRelease: method('forceRelease'),
    restore: method('restore'),
    close,
    [Symbol.asyncDispose]: () => close(),
  }
  // The dashboard reads the description of the store from it.
  Object.defineProperty(locksmith, 'toJSON', { value: () => JSON.parse(JSON.stringify(rotation.locksmith)) })
  rotations.set(locksmith, rotation)
  return locksmith
}
