/**
 * Tracks the locks that enclose a claim: those of the critical sections in which the calling code runs. The async context determines this,
 * so sections of concurrent requests do not count. Neither do locks from `acquire()`, which have no section.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { type HeldLock, SingleHeldLock } from '../../locks/held-lock.js'
import { MultiHeldLock } from '../../locks/multi-held-lock.js'
import { type AsyncContext, runInContext } from '../../util/async/context.js'

/** An enclosing lock, with its ID in the store. */
export interface HeldLockRef {
  readonly name: string
  readonly id: string
}

interface LockContext {
  /** Excludes locks shared with an enclosing section, which lists them itself. */
  readonly locks: readonly SingleHeldLock[]
  /** Returns a lock's ID in the store, or undefined if the locksmith no longer holds it. */
  readonly getStoreId: (lock: SingleHeldLock) => string | undefined
  outer: LockContext | undefined
}

const storage = new AsyncLocalStorage<LockContext>()

/** Runs a section so that nested claims can see its lock. */
export function runInLockContext<L extends HeldLock, T>(lock: L, getStoreId: LockContext['getStoreId'], fn: (lock: L) => T): T {
  const parts = lock instanceof MultiHeldLock ? lock.locks : [lock]
  return runWithHeldLocks(
    parts.filter((part) => part instanceof SingleHeldLock),
    getStoreId,
    () => fn(lock),
  )
}

/** Runs `work` so that its claims see `locks` as enclosing locks. */
export function runWithHeldLocks<T>(locks: readonly SingleHeldLock[], getStoreId: LockContext['getStoreId'], work: () => T): T {
  return storage.run({ locks, getStoreId, outer: pruneFinished(storage.getStore()) }, work)
}

/** Returns the enclosing locks, innermost first. @param context a captured context to inspect instead of the current one */
export function getEnclosingLocks(context?: AsyncContext): HeldLockRef[] {
  const enclosing: HeldLockRef[] = []
  let section = context === undefined ? storage.getStore() : runInContext(context, () => storage.getStore())
  for (; section !== undefined; section = section.outer) {
    for (const lock of section.locks) {
      const id = isReleasedOrLost(lock) ? undefined : section.getStoreId(lock)
      if (id !== undefined) enclosing.push({ name: lock.name, id })
    }
  }
  return enclosing
}

/** Unlinks finished sections. The chain would otherwise grow forever when code that outlives its section keeps starting new ones. */
function pruneFinished(section: LockContext | undefined): LockContext | undefined {
  let first = section
  while (first?.locks.every(isReleasedOrLost)) first = first.outer
  if (first?.outer !== undefined) first.outer = pruneFinished(first.outer)
  return first
}

function isReleasedOrLost({ state }: SingleHeldLock): boolean {
  return state === 'released' || state === 'lost'
}
