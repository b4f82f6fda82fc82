/**
 * Stores all pools of a lock as its first holder. That has their sum and their last expiry, so versions without pools never count too few.
 * They keep its info unchanged, which has two further elements: the info of each slot, and the pools, separated by spaces.
 *
 * A pool is `<start>:<expiry><shares>`. Both times are subtracted from those of the previous pool. The first expiry is subtracted from that
 * of the holder, which any version shifts if the clock was set back.
 */

import { formatShare, identifyShare, OTHERS_SLOT, parseShares } from '../../pools.js'
import type { HolderEntry, ShareParams } from '../rules/lock-state.js'

const PACKED_ID = 'pools.1'

type ShareEntry = HolderEntry & { readonly share: ShareParams }

const isShare = (holder: HolderEntry): holder is ShareEntry => holder.share !== undefined

/** Equal shares give an equal text, because an unchanged state is not written. */
export function packPools(holders: HolderEntry[]): HolderEntry[] {
  if (!holders.some(isShare)) return holders
  const shares = holders.filter(isShare).sort((a, b) => b.fencingToken - a.fencingToken)
  const last = shares.reduce((latest, entry) => (entry.expiresAtMs > latest.expiresAtMs ? entry : latest))
  const infos: Record<string, string> = {}
  const pools = new Map<number, { expiresAtMs: number; text: string }>()
  let permits = 0
  for (const { claim, share, expiresAtMs } of shares) {
    const { startMs, slot, receipts } = share
    const pool = pools.get(startMs) ?? { expiresAtMs, text: '' }
    pool.expiresAtMs = Math.max(pool.expiresAtMs, expiresAtMs)
    pool.text += formatShare({ slot, permits: claim.permits, receipts })
    pools.set(startMs, pool)
    if (slot !== OTHERS_SLOT) infos[slot] = claim.info
    permits += claim.permits
  }
  let [previousStartMs, previousEndMs] = [0, last.expiresAtMs]
  const texts = Array.from(pools, ([startMs, { expiresAtMs, text }]) => {
    const [startGapMs, endGapMs] = [previousStartMs - startMs, Math.floor(previousEndMs - expiresAtMs)]
    previousStartMs = startMs
    previousEndMs -= endGapMs
    return `${startGapMs}:${endGapMs}${text}`
  })
  const info = JSON.stringify([...JSON.parse(last.share.othersInfo), infos, texts.join(' ')])
  const claim = { ...last.claim, id: PACKED_ID, permits, info }
  return [{ claim, fencingToken: 1, sinceMs: last.sinceMs, expiresAtMs: last.expiresAtMs }, ...holders.filter((holder) => !isShare(holder))]
}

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
    for (const { slot, permits, receipts } of parseShares(pool)) {
      const { id, fencingToken } = identifyShare(startMs, slot)
      entries.push({
        claim: { ...packed.claim, id, permits, info: infos[slot] ?? othersInfo },
        fencingToken,
        sinceMs: packed.sinceMs - offsetMs,
        expiresAtMs: packed.expiresAtMs - offsetMs,
        session: undefined,
        isRetained: false,
        share: { startMs, slot, receipts, othersInfo },
      })
    }
  }
  return entries.reverse().concat(holders.slice(1))
}
