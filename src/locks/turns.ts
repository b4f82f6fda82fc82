/** An idempotent turn is the mutex that orders the attempts of one owner to acquire a lock with `idempotent`. */

import { createHash } from 'node:crypto'

/** A digest, because a name and an owner together can be too long for a name. Processes of all releases must compute the same name. */
export function getTurnName(name: string, owner: string): string {
  const digest = createHash('sha256').update(JSON.stringify([name, owner]))
  return `idempotent:${digest.digest('base64url').slice(0, 22)}`
}
