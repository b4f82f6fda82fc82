/**
 * Moves permits to the pools of a lock, and refunds them. Shares are ordinary holders, so waiting and granting know nothing of pools.
 *
 * A database decodes each pool as one holder, or the cost of every request would grow with the number of processes. Only the pools whose
 * shares an operation changes or lists are split.
 */

import { formatShare, identifyShare, OTHERS_SLOT, type PoolRequest, PROCESS_SLOTS, parseShares, type Share } from '../../pools.js'
import type { HolderEntry, Shares } from './lock-state.js'

/** Replaces a holder with as many permits in the share of its process. No permit expires earlier than before. */
export function moveToPool(holders: HolderEntry[], holder: HolderEntry, { stepMs, info, othersInfo, receipt }: PoolRequest): void {
  const slot = findSlot(holders, info)
  const startMs = Math.floor(holder.expiresAtMs / stepMs) * stepMs
  splitPools(holders, (shares) => shares.startMs === startMs)

  const { id } = identifyShare(startMs, slot)
  const previous = holders.find(({ claim }) => claim.id === id)
  const last = previous !== undefined && previous.expiresAtMs > holder.expiresAtMs ? previous : holder
  const [share] = parseShares(previous?.shares?.text ?? '')
  const permits = holder.claim.permits + (share?.permits ?? 0)
  const receipts = (share?.receipts ?? '') + (receipt === undefined ? '' : `,${receipt}`)

  const entry = { ...holder, sinceMs: Math.floor(last.sinceMs), expiresAtMs: Math.ceil(last.expiresAtMs) }
  const pool = { startMs, infos: slot === OTHERS_SLOT ? {} : { [slot]: info }, othersInfo }
  holders[holders.indexOf(previous ?? holder)] = toShareEntry(entry, pool, { slot, permits, receipts })
  if (previous !== undefined) holders.splice(holders.indexOf(holder), 1)
}

/** Does nothing without the receipt: the refund was repeated, or its share has expired or was force-released. */
export function refundFromPool(holders: HolderEntry[], receipt: string, refund: number): void {
  const item = `,${receipt},`
  splitPools(holders, ({ text }) => text.includes(`,${receipt}`))
  const index = holders.findIndex(({ shares }) => shares !== undefined && `${shares.text},`.includes(item))
  const holder = holders[index]
  if (holder?.shares === undefined) return

  const [share] = parseShares(holder.shares.text) as [Share]
  const permits = holder.claim.permits - refund
  const receipts = `${share.receipts},`.replace(item, ',').slice(0, -1)
  if (permits > 0) holders[index] = toShareEntry(holder, holder.shares, { ...share, permits, receipts })
  else holders.splice(index, 1)
}

/** Replaces each matching pool with one holder for each of its shares. */
export function splitPools(holders: HolderEntry[], matches: (shares: Shares) => boolean = () => true): void {
  for (const holder of holders.splice(0)) {
    const { shares } = holder
    if (shares !== undefined && matches(shares)) {
      for (const share of parseShares(shares.text).reverse()) holders.push(toShareEntry(holder, shares, share))
    } else {
      holders.push(holder)
    }
  }
}

/** Returns the info of each pool slot that has a share, in the order of their first shares. */
export function getSlotInfos(holders: readonly HolderEntry[]): Shares['infos'] {
  const infos: Record<string, string | undefined> = {}
  // One bit for each slot, which is much faster than a lookup in `infos` for each share.
  let seen = 0
  for (const { shares } of holders) {
    if (shares === undefined) continue
    const { text } = shares
    // Each share begins with a semicolon and the letter of its slot.
    for (let offset = 1; offset > 0; offset = text.indexOf(';', offset) + 1) {
      const bit = 1 << (text.charCodeAt(offset) % 32)
      if ((seen & bit) === 0) infos[text.charAt(offset)] = shares.infos[text.charAt(offset)]
      seen |= bit
    }
  }
  return infos
}

/** Returns the pool slot of the process with this info, or else a free one, or else the one that all further processes share. */
function findSlot(holders: readonly HolderEntry[], info: string): string {
  const infos = getSlotInfos(holders)
  const slots = [...PROCESS_SLOTS]
  return slots.find((slot) => infos[slot] === info) ?? slots.find((slot) => infos[slot] === undefined) ?? OTHERS_SLOT
}

function toShareEntry({ claim, sinceMs, expiresAtMs }: HolderEntry, pool: Omit<Shares, 'text'>, share: Share): HolderEntry {
  const { startMs, infos, othersInfo } = pool
  const { id, fencingToken } = identifyShare(startMs, share.slot)
  return {
    claim: { ...claim, id, permits: share.permits, info: infos[share.slot] ?? othersInfo },
    fencingToken,
    sinceMs,
    expiresAtMs,
    session: undefined,
    isRetained: false,
    shares: { startMs, text: formatShare(share), infos, othersInfo },
  }
}
