/**
 * Spare fencing tokens, which come with the grants of semaphores and readers. A holder takes one when permits are handed off to it (see
 * `Grant.canHandOn`). All holders of one name in this locksmith take from the newest grant, whoever it was for. So tokens grow from holder
 * to holder here. They have no order with those of other processes.
 */

import { SPARE_TOKENS } from '../store/store.js'
import { RecentMap } from '../util/recent-map.js'

/** How many names are remembered. The others begin anew with their next grant, whose tokens are larger. */
const REMEMBERED = 1_000

export class Spare {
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

export class SpareTokens {
  private readonly byName = new RecentMap<string, Spare>(REMEMBERED)

  /** Returns the spare tokens of a name, with those of a new grant. */
  granted(name: string, fencingToken: number): Spare {
    const known = this.byName.get(name)
    if (known !== undefined) {
      known.refill(fencingToken)
      return known
    }
    const spare = new Spare(fencingToken)
    this.byName.set(name, spare)
    return spare
  }
}
