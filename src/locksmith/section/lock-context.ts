/**
 * Which locks are held around a claim: those of the sections that the calling code runs in. The async context tells that, so sections of
 * other requests do not count. Nor do locks of `acquire`, which have no section.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { type HeldLock, SingleHeldLock } from '../../locks/held-lock.js'
import { MultiHeldLock } from '../../locks/multi-held-lock.js'
import { type AsyncContext, runInContext } from '../../util/async/context.js'

/** A lock that is held around a claim. `id`: as the server knows it. */
export interface HeldLockRef {
  readonly name: string
  readonly id: string
}

interface LockContext {
  /** Without locks that it shares with a section around it: they are listed there. */
  readonly locks: readonly SingleHeldLock[]
  /** The server's id of a lock. Undefined: the locksmith does not hold it any more. */
  readonly getStoreId: (lock: SingleHeldLock) => string | undefined
  outer: LockContext | undefined
}

const sections = new AsyncLocalStorage<LockContext>()

/** Runs a section, so that claims in it know of its lock. */
export function runInLockContext<L extends HeldLock, T>(lock: L, idOf: LockContext['getStoreId'], fn: (lock: L) => T): T {
  const parts = lock instanceof MultiHeldLock ? lock.locks : [lock]
  return runWithHeldLocks(
    parts.filter((part) => part instanceof SingleHeldLock),
    idOf,
    () => fn(lock),
  )
}

/** Runs `work`, so that claims in it know that these locks are held around them. */
export function runWithHeldLocks<T>(locks: readonly SingleHeldLock[], idOf: LockContext['getStoreId'], work: () => T): T {
  return sections.run({ locks, getStoreId: idOf, outer: withoutEnded(sections.getStore()) }, work)
}

/** The locks that are held around the code that runs now, the innermost first. @param context of earlier code, to look there instead */
export function getEnclosingLocks(context?: AsyncContext): HeldLockRef[] {
  const holds: HeldLockRef[] = []
  let section = context === undefined ? sections.getStore() : runInContext(context, () => sections.getStore())
  for (; section !== undefined; section = section.outer) {
    for (const lock of section.locks) {
      const id = isOver(lock) ? undefined : section.getStoreId(lock)
      if (id !== undefined) holds.push({ name: lock.name, id })
    }
  }
  return holds
}

/** Removes sections that have ended. Otherwise the list would grow for ever, if code that outlives its section begins another one each time. */
function withoutEnded(section: LockContext | undefined): LockContext | undefined {
  let first = section
  while (first?.locks.every(isOver)) first = first.outer
  if (first?.outer !== undefined) first.outer = withoutEnded(first.outer)
  return first
}

function isOver({ state }: SingleHeldLock): boolean {
  return state === 'released' || state === 'lost'
}
