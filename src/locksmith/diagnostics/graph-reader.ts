/**
 * Reads the locks that may be part of a deadlock. The store does not say what a holder waits for, only what a waiter holds. The search
 * therefore runs backward: it reads the locks that the local waiters hold, then those that their waiters hold, and so on.
 */

import type { StoreSnapshot } from '../../store/store.js'
import { type LockNode, toLockNode } from './wait-for-graph.js'

/** How many locks without known nested waiters are read per step of a search. Further searches read the others in turn. */
export const SAMPLE_SIZE = 32

export class GraphReader {
  /** The locks that had nested waiters in the last search. Every search reads them, so that it finds the same cycles again. */
  private linkedNames: ReadonlySet<string> = new Set()
  private searchCount = 0

  constructor(private readonly query: (name: string) => Promise<StoreSnapshot>) {}

  /**
   * Reads each lock at most once, however many waiters lead to it.
   *
   * @param heldNames the locks that enclose local waiters
   * @param awaitedNames the locks that these waiters wait for
   */
  async read(heldNames: readonly string[], awaitedNames: ReadonlySet<string>): Promise<ReadonlyMap<string, LockNode>> {
    const locks = new Map<string, LockNode>()
    const linkedNames = new Set<string>()
    const seen = new Set<string>()
    for (let names = heldNames; names.length > 0; ) {
      const unseen = [...new Set(names)].filter((name) => !seen.has(name))
      for (const name of unseen) seen.add(name)

      const step = await Promise.all(
        this.select(unseen, awaitedNames).map(async (name) => {
          const lock = toLockNode(await this.query(name))
          const nextNames = lock.waiters.flatMap(({ wait }) => wait?.heldLocks.map((held) => held.name) ?? [])
          locks.set(name, lock)
          if (nextNames.length > 0) linkedNames.add(name)
          return nextNames
        }),
      )
      names = step.flat()
    }
    this.linkedNames = linkedNames
    this.searchCount += 1
    return locks
  }

  private select(names: readonly string[], awaitedNames: ReadonlySet<string>): string[] {
    const isLinked = (name: string) => this.linkedNames.has(name) || awaitedNames.has(name)
    const others = names.filter((name) => !isLinked(name))
    const sampleCount = Math.ceil(others.length / SAMPLE_SIZE)
    const sample = others.filter((_, i) => i % sampleCount === this.searchCount % sampleCount)
    return [...names.filter(isLinked), ...sample]
  }
}
