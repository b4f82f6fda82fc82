/** Stops renewing held locks that the program has lost: nobody could release them, and they would stay locked for ever. */

import type { Keeper } from '../lease/keeper.js'
import type { Lease } from '../lease/lease.js'
import { warn } from '../warnings.js'

interface Kept {
  readonly lease: Lease
  readonly keeper: Keeper
}

let warned = false

const registry = new FinalizationRegistry<Kept>(({ lease, keeper }) => {
  if (!keeper.keeps(lease)) return
  keeper.drop(lease)
  lease.tell('halocksmith:dropped', {})
  if (warned || lease.isPassedOn) return
  warned = true
  const message = `the held lock ${JSON.stringify(lease.terms.name)} was dropped without release(); it is not renewed any more and ends with its lease`
  warn('FORGOTTEN', message, lease.terms.name)
})

/** Stops renewing when `handle`, which is all that the program has of the lock, has been collected. Warns once in a process. */
export function dropWhenForgotten(handle: object, lease: Lease, keeper: Keeper): void {
  // Most locks are released before their first renewal, and need no registration, which costs time.
  lease.watchLater(handle, (watched) => registry.register(watched, { lease, keeper }))
}
