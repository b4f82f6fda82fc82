/**
 * Supplies fencing tokens when a semaphore permit or read lock passes from one holder to the next within this process, without a request to
 * the store. For that purpose the store reserves a few tokens after each one that it issues (`SPARE_TOKENS`). Only a name's newest range is
 * used, so a locksmith issues them in increasing order. They are not ordered relative to those of other processes.
 */

import { SPARE_TOKENS } from '../store/store.js'
import { BoundedMap } from '../util/collections/bounded-map.js'

/** The number of names to remember. An evicted name starts over with its next grant, whose tokens are larger. */
const CACHE_SIZE = 1_000

export class TokenRange {
  private next: number
  last: number

  constructor(fencingToken: number) {
    this.next = fencingToken + 1
    this.last = fencingToken + SPARE_TOKENS
  }

  /** Switches to the reserved tokens of a newer grant. */
  refill(fencingToken: number): void {
    if (fencingToken < this.next) return
    this.next = fencingToken + 1
    this.last = fencingToken + SPARE_TOKENS
  }

  /** Returns the next token, or undefined if the range is exhausted. */
  take(): number | undefined {
    if (this.next > this.last) return undefined
    this.next += 1
    return this.next - 1
  }
}

export class TokenRanges {
  private readonly byName = new BoundedMap<string, TokenRange>(CACHE_SIZE)

  /** Returns the name's token range, refilled from a new grant. */
  addGrant(name: string, fencingToken: number): TokenRange {
    const existing = this.byName.get(name)
    if (existing !== undefined) {
      existing.refill(fencingToken)
      return existing
    }
    const range = new TokenRange(fencingToken)
    this.byName.set(name, range)
    return range
  }
}
