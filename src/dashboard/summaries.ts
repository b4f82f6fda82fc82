/** Groups, searches and sorts the result of `query()` on the server, so that the browser receives only a few of thousands of locks. */

import { createHash } from 'node:crypto'
import type { LockInfo } from '../api.js'
import { getLimiterUsageLabel, getTurn, getUsageLabel } from '../labels.js'
import {
  countRequests,
  getLimiterName,
  groupByLimiter,
  groupByName,
  isLimiter,
  isQuota,
  type LimiterEntries,
  type LimiterGroup,
  type LockGroup,
  summarizeProcesses,
} from '../locks/limiter-summary.js'
import { joinTokens } from '../locks/release-shown.js'
import { addWaitingRuns, isTurn } from '../locks/run-summary.js'
import { getWaitHint, getWaitReason, isLongHoldExpected, toSlotsName, UNUSED_LOCK_HINT, WAIT_HINTS } from '../locks/wait-reason.js'
import { forEachYielding, mapYielding } from '../util/async/yielding.js'
import type { BaseReply, LimiterDetails, ListReply, LockListRow, NameReply } from './reply.js'

/** One lock with its holders, oldest first, and its queue, or one rate limiter. */
export interface LockSummary extends LockGroup {
  readonly heldMs: number
  /** The number of waiting claims. `pending` may be shorter, because the claims of one process can share a queue slot. */
  readonly waiting: number
  readonly waitedMs: number
}

/** The result of one query. */
export interface Summaries {
  /** Every lock, also those that the list does not show. */
  readonly locks: readonly LockSummary[]
  /** The list. Each rate limiter replaces its locks, and the waiting runs of each lock replace their idempotent turns. */
  readonly rows: readonly LockSummary[]
}

/** Response size limits. Users search to find other locks. */
const MAX_ROWS = 200
const MAX_CLAIMS = 500
/** The number of locks that are sorted at a time. */
const SORT_BATCH_SIZE = 1_000

export async function summarizeLocks(snapshot: LimiterEntries): Promise<Summaries> {
  const locks = await mapYielding(await groupByName(snapshot), summarize)
  const grouped = await mapYielding(await groupByLimiter(locks), (group) => ('waiting' in group ? group : summarize(group)))
  const withRuns = await addWaitingRuns(grouped, snapshot.held)
  const rows: LockSummary[] = []
  await forEachYielding(withRuns, (lock) => {
    if (!isTurn(lock)) rows.push(lock.pending.length === 0 ? lock : summarize(lock))
  })
  return { locks, rows }
}

function summarize({ name, held, pending, limiter }: LockGroup): LockSummary {
  const waiting = countRequests(pending)
  const waitedMs = pending.reduce((longest, info) => Math.max(longest, info.waitingMs ?? 0), 0)
  // The age of used quota is not a hold time.
  if (limiter !== undefined) return { name, held, pending, heldMs: 0, waiting, waitedMs, limiter }
  const oldestFirst =
    held.length > 1 ? held.toSorted((a, b) => (b.heldMs ?? 0) - (a.heldMs ?? 0) || (a.fencingToken ?? 0) - (b.fencingToken ?? 0)) : held
  return { name, held: oldestFirst, pending, heldMs: oldestFirst[0]?.heldMs ?? 0, waiting, waitedMs }
}

type Comparator = (a: LockSummary, b: LockSummary) => number
const byName: Comparator = (a, b) => (a.name < b.name ? -1 : 1)
const COMPARATORS: ReadonlyMap<string, Comparator> = new Map<string, Comparator>([
  ['name', byName],
  ['waiting', (a, b) => b.waiting - a.waiting || byName(a, b)],
  ['held', (a, b) => b.heldMs - a.heldMs || byName(a, b)],
  ['waited', (a, b) => b.waitedMs - a.waitedMs || byName(a, b)],
])

/**
 * Returns the first rows of the locks that match `search` by name, or by the label, host, PID, owner or metadata of a holder or waiter.
 *
 * @param isPaused a grace period is running, which is then the reason for every wait
 */
export async function searchLocks(
  locks: readonly LockSummary[],
  search: string,
  sort: string,
  canGuard = false,
  isPaused = false,
): Promise<Pick<ListReply, 'found' | 'rows'>> {
  // The page shows invisible characters as escapes.
  const unescaped = search.trim().replace(/\\u([\da-f]{4})/gi, (_, code: string) => String.fromCharCode(Number.parseInt(code, 16)))
  const terms = [...new Set([search.trim(), unescaped].map(fold))]
  const compare = COMPARATORS.get(sort) ?? COMPARATORS.get('waiting')
  let matchCount = 0
  let top: LockSummary[] = []
  await forEachYielding(locks, (lock) => {
    if (!terms.some((term) => term === '' || matches(lock, term))) return
    matchCount += 1
    top.push(lock)
    // Sorting all locks at once would block the event loop.
    if (top.length === SORT_BATCH_SIZE) top = top.sort(compare).slice(0, MAX_ROWS)
  })
  const shown = top.sort(compare).slice(0, MAX_ROWS)
  return { found: matchCount, rows: shown.map((lock) => toRow(lock, canGuard, isPaused)) }
}

const toRow = (lock: LockSummary, canGuard: boolean, isPaused: boolean): LockListRow => {
  const { name, held, waiting, waitedMs, limiter } = lock
  const reason = isPaused ? undefined : getWaitReason(lock, canGuard)
  const isMeantToLast = held.length > 0 && held.every(isLongHoldExpected)
  const stall = waiting > 0 && reason !== undefined && !isMeantToLast && { isStalled: true }
  if (limiter !== undefined)
    return {
      name,
      holder: undefined,
      holders: limiter.slots,
      usage: getLimiterUsageLabel(limiter),
      waiting,
      waitedMs,
      rateLimiter: limiter,
      ...stall,
    }
  return {
    name,
    holder: held[0],
    holders: held.length,
    usage: getUsageLabel(held),
    waiting,
    waitedMs,
    ...(reason === 'transaction' && { mayBeGuarded: true }),
    ...stall,
  }
}

/** Removes the differences between texts that a search should ignore: case, and the encoding of accents. */
const fold = (text: string): string => text.toLowerCase().normalize()

/** Searches each text in the form that the page shows, and a process also in that of the command line. */
function matches({ name, held, pending }: LockSummary, term: string): boolean {
  const contains = (text: string) => fold(text).includes(term)
  const claimMatches = ({ label, host = '', pid, owner, metadata = {} }: LockInfo) =>
    contains(label ? `${label} (${host}, PID ${pid})` : `${host}, PID ${pid}`) ||
    contains(`${host}:${pid}`) ||
    (owner !== undefined && contains(`owner ${owner}`)) ||
    contains(
      Object.entries(metadata)
        .map(([key, value]) => `${key}=${value}`)
        .join(' '),
    )
  return contains(name) || held.some(claimMatches) || pending.some(claimMatches)
}

/** Returns the first holders and waiters of a lock, and the rate limiter of the same name. @param isPaused see {@link searchLocks} */
export function getLockDetails(
  { locks, rows }: Summaries,
  name: string,
  canGuard = false,
  isPaused = false,
): Omit<NameReply, keyof BaseReply> {
  const limiter = rows.find((group): group is LockSummary & LimiterGroup => isLimiter(group) && group.name === name)
  const isMatch = (lock: LockSummary) => lock.name === name && !isLimiter(lock)
  const { held, pending, waiting } = rows.find(isMatch) ?? locks.find(isMatch) ?? { held: [], pending: [], waiting: 0 }
  const hasStalledSlots = !isPaused && limiter !== undefined && getWaitReason(limiter, canGuard) === 'slots'
  const hint = isPaused ? [] : getHint({ name, held, pending }, limiter, canGuard)
  return {
    name,
    holders: held.length,
    usage: getUsageLabel(held),
    waiting,
    holdersTag: getHoldersTag(held),
    held: held.slice(0, MAX_CLAIMS),
    pending: pending.slice(0, MAX_CLAIMS),
    rateLimiter: limiter && getLimiterDetails(limiter),
    partOf: getLimiterName({ held, pending }),
    turn: getTurn(held[0] ?? pending[0]),
    ...(held.length > 0 && held.every(isQuota) && { isQuota: true }),
    ...(canGuard && { canGuard }),
    hint: hint.join(' ') || undefined,
    ...(hasStalledSlots && { stalledSlots: toSlotsName(name) }),
  }
}

function getHint(lock: LockGroup, limiter: LimiterGroup | undefined, canGuard: boolean): readonly string[] {
  if (limiter !== undefined && getWaitReason(limiter, canGuard) === 'slots')
    return [...WAIT_HINTS.slots, `If the calls hang, force-release the lock ${toSlotsName(limiter.name)}.`]

  const seemsUnused = limiter === undefined && lock.held.length + lock.pending.length === 0
  return seemsUnused && canGuard ? UNUSED_LOCK_HINT : getWaitHint(lock, canGuard)
}

function getLimiterDetails(group: LimiterGroup): LimiterDetails {
  const locks = [...new Set([...group.held, ...group.pending].map(({ name }) => name))].sort()
  const processes = summarizeProcesses(group)
  return { ...group.limiter, locks, processCount: processes.length, processes: processes.slice(0, MAX_CLAIMS) }
}

/** A hash, because the tokens of many holders would not fit into a URL. */
export const getHoldersTag = (held: readonly LockInfo[]): string => createHash('sha256').update(joinTokens(held)).digest('base64url')
