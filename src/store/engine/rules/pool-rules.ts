/** Moves permits to the pools of a lock, and refunds them. Each share is an ordinary holder, so no other rule has to know of pools. */

import { identifyShare, OTHERS_SLOT, type PoolRequest, PROCESS_SLOTS } from '../../pools.js'
import type { HolderEntry } from './lock-state.js'

/** Replaces a holder with as many permits in the share of its process. No permit expires earlier than before. */
export function moveToPool(holders: HolderEntry[], holder: HolderEntry, { stepMs, info, othersInfo, receipt }: PoolRequest): void {
  const slot = findSlot(holders, info)
  const startMs = Math.floor(holder.expiresAtMs / stepMs) * stepMs
  const { id, fencingToken } = identifyShare(startMs, slot)
  const previous = holders.find(({ share }) => share?.startMs === startMs && share.slot === slot)
  const last = previous !== undefined && previous.expiresAtMs > holder.expiresAtMs ? previous : holder
  const permits = holder.claim.permits + (previous?.claim.permits ?? 0)
  const receipts = (previous?.share?.receipts ?? '') + (receipt === undefined ? '' : `,${receipt}`)
  holders[holders.indexOf(previous ?? holder)] = {
    claim: { ...holder.claim, id, permits, info: slot === OTHERS_SLOT ? othersInfo : info },
    fencingToken,
    sinceMs: Math.floor(last.sinceMs),
    expiresAtMs: Math.ceil(last.expiresAtMs),
    session: undefined,
    isRetained: false,
    share: { startMs, slot, receipts, othersInfo },
  }
  if (previous !== undefined) holders.splice(holders.indexOf(holder), 1)
}

/** Does nothing without the receipt: the refund was repeated, or its share has expired or was force-released. */
export function refundFromPool(holders: HolderEntry[], receipt: string, refund: number): void {
  const item = `,${receipt},`
  const index = holders.findIndex(({ share }) => share?.receipts && `${share.receipts},`.includes(item))
  const holder = holders[index]
  if (holder?.share === undefined) return
  const permits = holder.claim.permits - refund
  const receipts = `${holder.share.receipts},`.replace(item, ',').slice(0, -1)
  if (permits > 0) holders[index] = { ...holder, claim: { ...holder.claim, permits }, share: { ...holder.share, receipts } }
  else holders.splice(index, 1)
}

function findSlot(holders: readonly HolderEntry[], info: string): string {
  const taken = new Set<string>()
  for (const { share, claim } of holders) {
    if (share === undefined) continue
    if (claim.info === info) return share.slot
    taken.add(share.slot)
  }
  return [...PROCESS_SLOTS].find((slot) => !taken.has(slot)) ?? OTHERS_SLOT
}
