/** Merges the holders and waiters that the nodes of a quorum report into one snapshot. */

import type { HolderRecord, StoreFilter, StoreSnapshot, WaiterRecord } from '../../store.js'
import type { QuorumReplies } from './poll.js'
import { findSharedToken } from './vote-tally.js'

/**
 * A claim is a holder if a majority lists it as one, and otherwise a waiter if a majority knows it. The longest queue sets the order.
 *
 * @param missingCount the number of nodes that have not replied
 */
export function mergeSnapshots(snapshots: readonly StoreSnapshot[], majority: number, missingCount = 0): StoreSnapshot {
  const nodeCounts = new Map<string, number>()
  const waiterRecords = new Map<string, WaiterRecord>()
  const byQueueLength = snapshots.toSorted((a, b) => b.pending.length - a.pending.length)
  for (const { held, pending } of byQueueLength) {
    for (const { id } of [...held, ...pending]) nodeCounts.set(id, (nodeCounts.get(id) ?? 0) + 1)
    for (const record of pending) if (!waiterRecords.has(record.id)) waiterRecords.set(record.id, record)
  }
  const holderRecords = groupHolders(byQueueLength)
  const held = holderRecords.filter(({ length }) => length >= majority).map((records) => mergeHolder(records, majority))
  const heldIds = new Set(held.map(({ id }) => id))
  const pending = [...waiterRecords.values()].filter(({ id }) => !heldIds.has(id) && (nodeCounts.get(id) ?? 0) >= majority)
  const uncertain = holderRecords.filter(({ length }) => length < majority && length + missingCount >= majority).flat()
  return { held, pending: renumber(pending), ...(uncertain.length > 0 && { uncertain }) }
}

/** Whether the holders whose info contains `text` are the same, whatever the remaining nodes reply. */
function areHoldersDecided(snapshots: readonly StoreSnapshot[], pendingCount: number, majority: number, text = ''): boolean {
  const selected = groupHolders(snapshots).filter((records) => records.some(({ info }) => info.includes(text)))
  return selected.every(({ length }) => length >= majority || length + pendingCount < majority)
}

/** Whether the remaining nodes cannot add a waiter, and the others agree on the info of each. */
function areWaitersDecided(snapshots: readonly StoreSnapshot[], pendingCount: number, majority: number): boolean {
  const infosById = new Map<string, string[]>()
  for (const { id, info } of snapshots.flatMap(({ held, pending }) => [...held, ...pending])) {
    infosById.set(id, [...(infosById.get(id) ?? []), info])
  }

  const isDecided = ({ id, info }: WaiterRecord): boolean => {
    const infos = infosById.get(id) as string[]
    if (infos.length < majority) return infos.length + pendingCount < majority
    return infos.every((other) => other === info)
  }
  return snapshots.every(({ pending }) => pending.every(isDecided))
}

/** Whether the replies so far answer a query, so that it need not wait for a node that hangs. */
export function isQueryDecided(replies: QuorumReplies<StoreSnapshot>, filter: StoreFilter, majority: number): boolean {
  const { received, pendingCount, failureCount } = replies
  if (received.length < majority) return false
  if (pendingCount === 0) return true

  const missingCount = pendingCount + failureCount
  if (!needsWaiters(received, filter)) return areHoldersDecided(received, missingCount, majority, filter.infoIncludes)
  // What a waiter waits for depends on the claims of others too.
  return areHoldersDecided(received, missingCount, majority) && areWaitersDecided(received, pendingCount, majority)
}

/** Whether the caller may need a waiter. A claim that a majority of the nodes does not list is none. */
export function needsWaiters(snapshots: readonly StoreSnapshot[], { holdersOnly, infoIncludes }: StoreFilter): boolean {
  if (holdersOnly === true) return false
  return infoIncludes === undefined || snapshots.some(({ pending }) => pending.some(({ info }) => info.includes(infoIncludes)))
}

/** Whether a majority agrees on the token and the info of each holder. */
export function areRecordsDecided(snapshots: readonly StoreSnapshot[], majority: number): boolean {
  const isDecided = (records: readonly HolderRecord[]) =>
    findSharedToken(getTokens(records), majority) !== undefined && findSharedInfo(records, majority) !== undefined
  return groupHolders(snapshots).every((records) => records.length < majority || isDecided(records))
}

/** For each claim, its records on the nodes that list it as a holder. */
function groupHolders(snapshots: readonly StoreSnapshot[]): HolderRecord[][] {
  const recordsById = new Map<string, HolderRecord[]>()
  for (const record of snapshots.flatMap(({ held }) => held)) recordsById.set(record.id, [...(recordsById.get(record.id) ?? []), record])
  return [...recordsById.values()]
}

function getTokens(records: readonly HolderRecord[]): number[] {
  return records.map((record) => record.fencingToken).sort((a, b) => a - b)
}

function findSharedInfo(records: readonly HolderRecord[], majority: number): string | undefined {
  return records.find(({ info }) => records.filter((other) => other.info === info).length >= majority)?.info
}

/**
 * Merges the records of one holder: the expiry, the token and the info that a majority has. Without a majority, takes the largest token,
 * and the info of the longest lease, because a node that has missed a renewal has missed its update too.
 */
function mergeHolder(records: readonly HolderRecord[], majority: number): HolderRecord {
  const byExpiry = records.toSorted((a, b) => b.expiresInMs - a.expiresInMs)
  const [longest, tokens] = [byExpiry[0] as HolderRecord, getTokens(records)]
  const fencingToken = findSharedToken(tokens, majority) ?? (tokens.at(-1) as number)
  const info = findSharedInfo(records, majority) ?? longest.info
  return { ...longest, info, fencingToken, expiresInMs: (byExpiry[majority - 1] as HolderRecord).expiresInMs }
}

/** Renumbers the positions in each queue, because holders were removed from it. */
function renumber(records: readonly WaiterRecord[]): WaiterRecord[] {
  const positions = new Map<string, number>()
  return records.map((record) => {
    const position = (positions.get(record.name) ?? 0) + 1
    positions.set(record.name, position)
    return { ...record, position }
  })
}
