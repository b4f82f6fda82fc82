/**
 * Spare fencing tokens, which come with the grants of semaphores and readers. A holder takes one when permits are handed off to it (see
 * `Grant.canHandOn`). All holders of one name in this locksmith take from the newest grant, whoever it was for. So tokens grow from holder
 * to holder here. They have no order with those of other processes.
 */

import { SPARE_TOKENS } from '../store/store.js'
import { BoundedMap } from '../util/collections/bounded-map.js'

/** How many names are remembered. The others begin anew with their next grant, whose tokens are larger. */
const REMEMBERED = 1_000

export class TokenRange {
  private next: number
  private last: number

  constructor(fencingToken: number) {
    this.next = fencingToken + 1
    this.last = fencingToken + SPARE_TOKENS
  }

  /** Takes the spare tokens of a newer grant. */
  refill(fencingToken: number): void {
    if (fencingToken < this.next) return
    this.next = fencingToken + 1
    this.last = fencingToken + SPARE_TOKENS
  }

  /** Takes the next token. Undefined: none is left. */
  take(): number | undefined {
    if (this.next > this.last) return undefined
    this.next += 1
    return this.next - 1
  }
}

export class TokenRanges {
  private readonly byName = new BoundedMap<string, TokenRange>(REMEMBERED)

  /** Returns the spare tokens of a name, with those of a new grant. */
  addGrant(name: string, fencingToken: number): TokenRange {
    const known = this.byName.get(name)
    if (known !== undefined) {
      known.refill(fencingToken)
      return known
    }
    const spare = new TokenRange(fencingToken)
    this.byName.set(name, spare)
    return spare
  }
}
