/**
 * Which locks are held around a claim: those of the sections that the calling code runs in. The async context tells that, so sections of
 * other requests do not count. Nor do locks of `acquire`, which have no section.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { type HeldLock, SingleHeldLock } from '../locks/held-lock.js'
import { MultiHeldLock } from '../locks/multi-held-lock.js'
import { type Context, within } from '../util/context.js'

/** A lock that is held around a claim. `id`: as the server knows it. */
export interface Hold {
  readonly name: string
  readonly id: string
}

interface Section {
  /** Without locks that it shares with a section around it: they are listed there. */
  readonly locks: readonly SingleHeldLock[]
  /** The server's id of a lock. Undefined: the locksmith does not hold it any more. */
  readonly idOf: (lock: SingleHeldLock) => string | undefined
  outer: Section | undefined
}

const sections = new AsyncLocalStorage<Section>()

/** Runs a section, so that claims in it know of its lock. */
export function inSection<L extends HeldLock, T>(lock: L, idOf: Section['idOf'], fn: (lock: L) => T): T {
  const parts = lock instanceof MultiHeldLock ? lock.locks : [lock]
  return holding(
    parts.filter((part) => part instanceof SingleHeldLock),
    idOf,
    () => fn(lock),
  )
}

/** Runs `work`, so that claims in it know that these locks are held around them. */
export function holding<T>(locks: readonly SingleHeldLock[], idOf: Section['idOf'], work: () => T): T {
  return sections.run({ locks, idOf, outer: withoutEnded(sections.getStore()) }, work)
}

/** The locks that are held around the code that runs now, the innermost first. @param context of earlier code, to look there instead */
export function holdsAround(context?: Context): Hold[] {
  const holds: Hold[] = []
  let section = context === undefined ? sections.getStore() : within(context, () => sections.getStore())
  for (; section !== undefined; section = section.outer) {
    for (const lock of section.locks) {
      const id = isOver(lock) ? undefined : section.idOf(lock)
      if (id !== undefined) holds.push({ name: lock.name, id })
    }
  }
  return holds
}

/** Removes sections that have ended. Otherwise the list would grow for ever, if code that outlives its section begins another one each time. */
function withoutEnded(section: Section | undefined): Section | undefined {
  let first = section
  while (first?.locks.every(isOver)) first = first.outer
  if (first?.outer !== undefined) first.outer = withoutEnded(first.outer)
  return first
}

function isOver({ state }: SingleHeldLock): boolean {
  return state === 'released' || state === 'lost'
}
