/** Reads the pools that `lua/ops/pool.lua` writes. */

import { identifyShare, POOL_PREFIX, parseShares } from '../../pools.js'
import type { HolderRecord } from '../../store.js'

/** Replaces each pool with its shares. @param slots the field of the state hash that lists the pool slots */
export function listShares(held: HolderRecord[], slots: string | undefined): HolderRecord[] {
  if (slots === undefined) return held
  const infos = new Map(slots.split('\n').map((line) => [line.charAt(0), line.slice(line.indexOf(' ') + 1)]))
  return held.flatMap((holder) => {
    const { id, info } = holder
    const shares = id.startsWith(POOL_PREFIX) ? parseShares(info) : []
    if (shares.length === 0) return holder
    const [startMs, othersInfo] = [Number(id.slice(POOL_PREFIX.length)), `${info.slice(0, info.lastIndexOf(',"'))}]`]
    return shares.map(({ slot, permits }) => ({ ...holder, ...identifyShare(startMs, slot), permits, info: infos.get(slot) ?? othersInfo }))
  })
}
