/**
 * Stores all pools of a lock as its first holder. That has their sum and their last expiry, so versions without pools never count too few.
 * They keep its info unchanged, which has two further elements: the info of each pool slot, and the pools, separated by spaces.
 *
 * A pool is `<start>:<expiry><shares>`. Both times are subtracted from those of the previous pool. The first expiry is subtracted from that
 * of the holder, which any version shifts if the clock was set back.
 */

import { identifyShare, POOL_PREFIX, sumPermits } from '../../pools.js'
import type { HolderEntry, Shares } from '../rules/lock-state.js'
import { getSlotInfos } from '../rules/pool-rules.js'

const PACKED_ID = 'pools.1'

type PooledEntry = HolderEntry & { readonly shares: Shares }

const hasShares = (holder: HolderEntry): holder is PooledEntry => holder.shares !== undefined

/** Equal shares give an equal text, because an unchanged state is not written. */
export function packPools(holders: HolderEntry[]): HolderEntry[] {
  if (!holders.some(hasShares)) return holders
  const pooled = holders.filter(hasShares).sort((a, b) => b.fencingToken - a.fencingToken)
  const last = pooled.reduce((latest, entry) => (entry.expiresAtMs > latest.expiresAtMs ? entry : latest))
  const pools = new Map<number, { expiresAtMs: number; text: string }>()
  let permits = 0
  for (const { claim, shares, expiresAtMs } of pooled) {
    const { startMs, text } = shares
    const pool = pools.get(startMs) ?? { expiresAtMs, text: '' }
    pool.expiresAtMs = Math.max(pool.expiresAtMs, expiresAtMs)
    pool.text += text
    pools.set(startMs, pool)
    permits += claim.permits
  }

  let [previousStartMs, previousEndMs] = [0, last.expiresAtMs]
  const texts = Array.from(pools, ([startMs, { expiresAtMs, text }]) => {
    const startGapMs = previousStartMs - startMs
    const endGapMs = Math.floor(previousEndMs - expiresAtMs)
    previousStartMs = startMs
    previousEndMs -= endGapMs
    return `${startGapMs}:${endGapMs}${text}`
  })

  const info = JSON.stringify([...JSON.parse(last.shares.othersInfo), getSlotInfos(pooled), texts.join(' ')])
  const claim = { ...last.claim, id: PACKED_ID, permits, info }
  return [
    { claim, fencingToken: 1, sinceMs: last.sinceMs, expiresAtMs: last.expiresAtMs },
    ...holders.filter((holder) => !hasShares(holder)),
  ]
}

/** Returns one holder for each pool, followed by the other holders. */
export function unpackPools(holders: HolderEntry[]): HolderEntry[] {
  const [packed] = holders
  if (packed?.claim.id !== PACKED_ID) return holders
  const elements: unknown[] = JSON.parse(packed.claim.info)
  const [infos, pools] = elements.splice(-2) as [Record<string, string>, string]
  const othersInfo = JSON.stringify(elements)
  const entries: HolderEntry[] = []
  let [startMs, offsetMs] = [0, 0]
  for (const pool of pools.split(' ')) {
    startMs -= Number.parseInt(pool, 10)
    offsetMs += Number.parseInt(pool.slice(pool.indexOf(':') + 1), 10)
    const text = pool.slice(pool.indexOf(';'))
    entries.push({
      claim: { ...packed.claim, id: POOL_PREFIX + startMs, permits: sumPermits(text) },
      fencingToken: identifyShare(startMs, text.charAt(1)).fencingToken,
      sinceMs: packed.sinceMs - offsetMs,
      expiresAtMs: packed.expiresAtMs - offsetMs,
      session: undefined,
      isRetained: false,
      shares: { startMs, text, infos, othersInfo },
    })
  }
  return entries.reverse().concat(holders.slice(1))
}
