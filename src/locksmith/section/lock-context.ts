/**
 * Tracks the locks that enclose an acquire call (claim), for deadlock detection and reentrancy: those of the locked callbacks (sections) in
 * which it is made. The async context determines this, so sections of concurrent requests do not count. Nor do locks from `acquire()`.
 */

import type { AsyncLocalStorage } from 'node:async_hooks'
import type { HeldLock } from '../../locks/held-lock.js'
import type { LockMode } from '../../locks/lock-definition.js'
import { MultiHeldLock } from '../../locks/multi-held-lock.js'
import { type AsyncContext, runInContext } from '../../util/async/context.js'
import { contextStorage } from './context-storage.js'

/** An enclosing lock, with its ID in the store. */
export interface HeldLockRef {
  readonly name: string
  readonly id: string
}

/** One section, linked to the section that encloses it. */
export interface LockContext {
  readonly locks: readonly HeldLock[]
  /** Returns a lock's ID in the store, if the locksmith still holds it. Undefined if deadlock detection is off. */
  readonly getStoreId: ((lock: HeldLock) => string | undefined) | undefined
  /** Set if claims of the same `manager` may share the locks. Two locksmiths in one process still exclude each other. */
  readonly reentrancy: { readonly manager: object; readonly lockMode: LockMode } | undefined
  outer: LockContext | undefined
}

const storage = contextStorage as AsyncLocalStorage<LockContext>

/** Runs `work` so that its claims see `locks` as enclosing locks. The caller must have retained the storage: see context-storage.ts. */
export function runWithHeldLocks<T>(
  locks: readonly HeldLock[],
  getStoreId: LockContext['getStoreId'],
  work: () => T,
  reentrancy?: LockContext['reentrancy'],
): T {
  return storage.run({ locks, getStoreId, reentrancy, outer: pruneFinished(storage.getStore()) }, work)
}

/**
 * Like {@link runWithHeldLocks}, but only until the caller appends the claim's lock to `locks`. The listeners of that lock later run in
 * the same context, and their own claims must not count as enclosed by `locks`.
 */
export function claimWithHeldLocks<T>(
  locks: readonly HeldLock[],
  getStoreId: LockContext['getStoreId'],
  claim: () => Promise<T>,
): Promise<T> {
  // The length of `locks` shows when the claim has succeeded. A second handler on its promise would too, but that would remove the caller
  // from the stack traces of its errors.
  const countBeforeClaim = locks.length
  const context: LockContext = {
    get locks() {
      return locks.length === countBeforeClaim ? locks : []
    },
    getStoreId,
    reentrancy: undefined,
    outer: pruneFinished(storage.getStore()),
  }
  return storage.run(context, claim)
}

export function getLockContext(): LockContext | undefined {
  return storage.getStore()
}

/** Returns the enclosing locks, innermost first. @param context a captured context to inspect instead of the current one */
export function getEnclosingLocks(context?: AsyncContext): HeldLockRef[] {
  const enclosing: HeldLockRef[] = []
  let section = context === undefined ? getLockContext() : runInContext(context, getLockContext)
  for (; section !== undefined; section = section.outer) {
    for (const lock of section.locks) {
      const id = isReleasedOrLost(lock) ? undefined : section.getStoreId?.(lock)
      if (id !== undefined) enclosing.push({ name: lock.name, id })
    }
  }
  return enclosing
}

/** Unlinks finished sections. The chain would otherwise grow forever when code that outlives its section keeps starting new ones. */
function pruneFinished(section: LockContext | undefined): LockContext | undefined {
  const first = skipFinished(section)
  for (let current = first; current !== undefined; current = current.outer) current.outer = skipFinished(current.outer)
  return first
}

function skipFinished(section: LockContext | undefined): LockContext | undefined {
  let first = section
  while (first?.locks.every(isReleasedOrLost)) first = first.outer
  return first
}

/** Returns one lock per name. */
export function getLockParts(lock: HeldLock): readonly HeldLock[] {
  return lock instanceof MultiHeldLock ? lock.locks : [lock]
}

export function isReleasedOrLost({ state }: HeldLock): boolean {
  return state === 'released' || state === 'lost'
}
