/** Searches and sorts the names for the page. It happens here, so that a browser gets only a small part of ten thousand names. */

import type { LockInfo } from '../index.js'
import { forEachYielding, mapYielding } from '../util/async/yielding.js'
import type { ListReply, LockListRow, NameReply } from './reply.js'

/** One name with its holders, longest first, and its queue. */
export interface LockSummary {
  readonly name: string
  readonly held: readonly LockInfo[]
  readonly pending: readonly LockInfo[]
  readonly heldMs: number
  /** How many claims wait. There may be fewer in `pending`, because the claims of a process can share a place in the queue. */
  readonly waiting: number
  readonly waitedMs: number
}

/** How much the page shows. To find anything beyond that, people search. */
const MOST_ROWS = 200
const MOST_CLAIMS = 500
/** How many names are sorted at a time. */
const MOST_SORTED = 1_000

const waitingClaims = (pending: readonly LockInfo[]): number => pending.reduce((sum, { claims = 1 }) => sum + claims, 0)

export async function summarizeLocks({
  held,
  pending,
}: {
  held: readonly LockInfo[]
  pending: readonly LockInfo[]
}): Promise<LockSummary[]> {
  const names = new Map<string, { held: LockInfo[]; pending: LockInfo[] }>()
  const at = (name: string) => {
    const known = names.get(name) ?? { held: [], pending: [] }
    names.set(name, known)
    return known
  }
  await forEachYielding(held, (one) => at(one.name).held.push(one))
  await forEachYielding(pending, (one) => at(one.name).pending.push(one))
  return mapYielding(names, ([name, claims]) => {
    claims.held.sort((a, b) => (b.heldMs ?? 0) - (a.heldMs ?? 0))
    const waitedMs = claims.pending.reduce((longest, one) => Math.max(longest, one.waitingMs ?? 0), 0)
    return { name, ...claims, heldMs: claims.held[0]?.heldMs ?? 0, waiting: waitingClaims(claims.pending), waitedMs }
  })
}

type Order = (a: LockSummary, b: LockSummary) => number
const byName: Order = (a, b) => (a.name < b.name ? -1 : 1)
const ORDERS: ReadonlyMap<string, Order> = new Map<string, Order>([
  ['name', byName],
  ['waiting', (a, b) => b.waiting - a.waiting || byName(a, b)],
  ['held', (a, b) => b.heldMs - a.heldMs || byName(a, b)],
  ['waited', (a, b) => b.waitedMs - a.waitedMs || byName(a, b)],
])

/** The first rows of the names that contain the searched text, or whose holders or waiters have it in their data. */
export async function searchLocks(views: readonly LockSummary[], search: string, sort: string): Promise<Pick<ListReply, 'found' | 'rows'>> {
  const wanted = search.trim().toLowerCase()
  const order = ORDERS.get(sort) ?? ORDERS.get('waiting')
  let found = 0
  let first: LockSummary[] = []
  await forEachYielding(views, (view) => {
    if (wanted !== '' && !has(view, wanted)) return
    found += 1
    first.push(view)
    // Sorting all names at once would block the event loop.
    if (first.length === MOST_SORTED) first = first.sort(order).slice(0, MOST_ROWS)
  })
  return { found, rows: first.sort(order).slice(0, MOST_ROWS).map(rowOf) }
}

const rowOf = ({ name, held, waiting, waitedMs }: LockSummary): LockListRow => {
  return { name, holder: held[0], holders: held.length, waiting, waitedMs }
}

function has({ name, held, pending }: LockSummary, wanted: string): boolean {
  const isIn = (text: string) => text.toLowerCase().includes(wanted)
  const isOf = ({ label = '', host = '', pid, metadata = {} }: LockInfo) =>
    isIn(label) || isIn(`${host}:${pid}`) || Object.entries(metadata).some(([key, value]) => isIn(`${key}=${value}`))
  return isIn(name) || held.some(isOf) || pending.some(isOf)
}

/** The first holders and waiters of a name. */
export function getLockDetails(
  views: readonly LockSummary[],
  name: string,
): Pick<NameReply, 'name' | 'holders' | 'waiting' | 'newestToken' | 'held' | 'pending'> {
  const { held, pending, waiting } = views.find((view) => view.name === name) ?? { held: [], pending: [], waiting: 0 }
  return {
    name,
    holders: held.length,
    waiting,
    newestToken: getNewestToken(held),
    held: held.slice(0, MOST_CLAIMS),
    pending: pending.slice(0, MOST_CLAIMS),
  }
}

/** The fencing token of the latest holder; 0: nobody holds it. */
export const getNewestToken = (held: readonly LockInfo[]): number =>
  held.reduce((newest, { fencingToken = 0 }) => Math.max(newest, fencingToken), 0)
