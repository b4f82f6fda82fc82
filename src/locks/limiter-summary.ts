/** Groups the entries of `query()`, and summarizes those of a rate limiter: for `status()`, refusals, the command line and the dashboard. */

import { isLockError } from '../errors.js'
import {
  isQuotaKind,
  isShortWindow,
  LIMITER_LOCK_KINDS,
  type LimiterLockKind,
  PAUSE_OWNER,
  parseLimiterLockName,
} from '../limiter-contract.js'
import { forEachYielding } from '../util/async/yielding.js'
import { DRIFT } from '../util/time/lease-timing.js'
import type { LockInfo } from './lock-info.js'

/** The holders and waiters of a limiter's locks. */
export interface LimiterEntries {
  readonly held: readonly LockInfo[]
  readonly pending: readonly LockInfo[]
}

/** The state of a rate limiter in all processes. */
export interface LimiterSummary {
  /** The quota that the current window has used. */
  readonly calls: number
  readonly weight: number
  /** The calls that have a concurrency slot. They are running, or waiting for quota. */
  readonly slots: number
  /** The largest limit that a process applies. Undefined if the limit is not set, or if no entry shows it. */
  readonly maxCalls: number | undefined
  readonly maxWeight: number | undefined
  readonly concurrency: number | undefined
  /** The number of calls that are waiting. */
  readonly waiting: number
  /** The rest of a pause, or 0. */
  readonly pausedMs: number
  /** An estimate of when the quota has room for another call, behind those that wait for it. 0 if it has room now. */
  readonly retryAfterMs: number
  /** An estimate of when the quota has room for the first call that waits, or for a new one if none does. */
  readonly nextStartMs: number
}

/** The options of a limiter, and the weight of the next call. Without them, the entries supply the limits and an estimate of the window. */
export interface KnownLimits {
  readonly windowMs?: number | undefined
  readonly maxCalls?: number | undefined
  readonly maxWeight?: number | undefined
  /** Default: 1. */
  readonly weight?: number | undefined
}

/** The entries of one lock, or of all locks of a rate limiter. A lock and a limiter can have the same name. */
export interface LockGroup extends LimiterEntries {
  readonly name: string
  /** Set if the group is a rate limiter. */
  readonly limiter?: LimiterSummary
}

export interface LimiterGroup extends LockGroup {
  readonly limiter: LimiterSummary
}

/** One process's share of a rate limiter. */
export interface ProcessUsage extends Pick<LimiterSummary, 'calls' | 'weight' | 'slots' | 'waiting' | 'pausedMs'> {
  readonly process: Pick<LockInfo, 'label' | 'host' | 'pid'>
}

export function summarizeLimiter(entries: LimiterEntries, known?: KnownLimits): LimiterSummary {
  const { calls, weight, concurrency: slots, queue } = splitByKind(entries)
  const { maxCalls, maxWeight } = known ?? { maxCalls: getLimit(calls), maxWeight: getLimit(weight) }
  const permits = [...calls.held, ...weight.held]
  const windowMs = known?.windowMs ?? getMax(permits, (info) => (isPause(info) ? 0 : (info.heldMs ?? 0) + getExpiryMs(info)))
  const pausedMs = getMax(permits, (info) => (isPause(info) ? getExpiryMs(info) : 0))
  // These calls have requested no quota yet, so their weights are unknown.
  const queued = countRequests(queue.pending) + countRequests(slots.pending)
  const waitingWeight = sumPermits(weight.pending)
  const meanWeight = waitingWeight / countRequests(weight.pending) || 1
  const callsDemand = 1 + queued + countRequests(calls.pending) + (calls.held.length > 0 ? countRequests(weight.pending) : 0)
  const weightDemand = known?.weight === 0 ? 0 : (known?.weight ?? 1) + waitingWeight + queued * meanWeight
  const estimateMs = (callCount: number, totalWeight: number) => {
    const callsMs = estimateWaitMs(calls, callCount, maxCalls, windowMs, pausedMs)
    return Math.ceil(Math.max(pausedMs, callsMs, estimateWaitMs(weight, totalWeight, maxWeight, windowMs, pausedMs)))
  }
  return {
    calls: maxCalls === undefined ? 0 : sumPermits(calls.held.filter((info) => !isPause(info))),
    weight: maxWeight === undefined ? 0 : sumPermits(weight.held.filter((info) => !isPause(info))),
    slots: sumPermits(slots.held),
    maxCalls,
    maxWeight,
    concurrency: getLimit(slots),
    waiting: countRequests(entries.pending),
    pausedMs: Math.ceil(pausedMs),
    retryAfterMs: estimateMs(callsDemand, weightDemand),
    nextStartMs: estimateMs(1, weight.pending[0]?.permits ?? 1),
  }
}

/** Whether a call with a slot could start now. Calls that wait for a slot lengthen `retryAfterMs` even then, so they are left out. */
export function hasFreeQuota({ held, pending }: LimiterEntries, known?: KnownLimits): boolean {
  return summarizeLimiter({ held, pending: pending.filter((info) => !isSlot(info)) }, known).retryAfterMs === 0
}

/**
 * Returns the time since a call last got a slot or quota, or 0 if no entry shows it. The age of a slot alone would not tell how long its
 * call has run, because it includes local handoffs and the wait for quota.
 */
export function getSinceLastStartMs(held: readonly LockInfo[]): number {
  const grants = held.filter((info) => isSlot(info) || (isQuota(info) && !isPause(info)))
  if (grants.length === 0) return 0
  return grants.reduce((newestMs, { heldMs = 0 }) => Math.min(newestMs, heldMs), Number.POSITIVE_INFINITY)
}

/** Returns one group for each lock. Yields to the event loop, because a store can have very many. */
export async function groupByName({ held, pending }: LimiterEntries): Promise<LockGroup[]> {
  const groups: Groups = new Map()
  await forEachYielding(held, (info) => getGroup(groups, info.name).held.push(info))
  await forEachYielding(pending, (info) => getGroup(groups, info.name).pending.push(info))
  return [...groups.values()]
}

/**
 * Replaces the locks of each rate limiter with one group, and keeps the other locks.
 *
 * @param prefix the filter of the query. If it can exclude some of a limiter's locks, the rest remain separate, because their summary
 *   would be wrong
 */
export async function groupByLimiter<Lock extends LockGroup>(locks: readonly Lock[], prefix = ''): Promise<(Lock | LimiterGroup)[]> {
  const locksByLimiter = new Map<string, Lock[]>()
  await forEachYielding(locks, (lock) => {
    const name = getLimiterName(lock)
    if (name !== undefined && `${name}:`.startsWith(prefix)) locksByLimiter.set(name, [])
  })
  if (locksByLimiter.size === 0) return [...locks]
  const groups: (Lock | LimiterGroup)[] = []
  await forEachYielding(locks, (lock) => {
    const parsed = parseLimiterLockName(lock.name)
    // Of the entries that 3.3.0 has stored, only those of quotas are marked.
    const isCandidate = parsed !== undefined && (!isQuotaKind(parsed.kind) || getLimiterName(lock) !== undefined)
    const target = (isCandidate && locksByLimiter.get(parsed.name)) || groups
    target.push(lock)
  })
  await forEachYielding(locksByLimiter, ([name, parts]) => {
    const entries = { held: concat(parts.map(({ held }) => held)), pending: concat(parts.map(({ pending }) => pending)) }
    groups.push({ name, ...entries, limiter: summarizeLimiter(entries) })
  })
  return groups
}

export const isLimiter = (group: LockGroup): group is LimiterGroup => group.limiter !== undefined

/** Reads a limiter's locks by their names, which needs no scan of the store. Resolves to undefined if the store has no entry of it. */
export async function queryLimiter(
  locksmith: { query(filter: { name: string }): Promise<LimiterEntries> },
  name: string,
): Promise<LimiterGroup | undefined> {
  const queryLock = async (lockName: string): Promise<LockGroup> => {
    try {
      return { name: lockName, ...(await locksmith.query({ name: lockName })) }
    } catch (error) {
      // With its suffix, the name may be too long for a lock.
      if (isLockError(error, 'LOCK_OPTION')) return { name: lockName, held: [], pending: [] }
      throw error
    }
  }
  const locks = await Promise.all(LIMITER_LOCK_KINDS.map((kind) => queryLock(`${name}:${kind}`)))
  return (await groupByLimiter(locks)).find(isLimiter)
}

/** Frees a limiter's used quota, and ends its pause. The running calls keep their concurrency slots. */
export async function resetLimiter(locksmith: { forceRelease(name: string): Promise<number> }, limiter: LimiterGroup): Promise<number> {
  const quotas = new Set(limiter.held.filter(isQuota).map(({ name }) => name))
  const counts = await Promise.all([...quotas].map((name) => locksmith.forceRelease(name)))
  return counts.reduce((sum, count) => sum + count, 0)
}

/** Returns the share of each process: first those that have paused the limiter, then those with the most waiting calls and usage. */
export function summarizeProcesses(entries: LimiterEntries): ProcessUsage[] {
  const usages = groupBy(entries, ({ label, host, pid }) => `${host}:${pid} ${label}`).map((group): ProcessUsage => {
    const { label, host, pid } = (group.held[0] ?? group.pending[0]) as LockInfo
    const { calls, weight, slots, waiting, pausedMs } = summarizeLimiter(group)
    return { process: { label, host, pid } as ProcessUsage['process'], calls, weight, slots, waiting, pausedMs }
  })
  return usages.sort((a, b) => b.pausedMs - a.pausedMs || b.waiting - a.waiting || b.calls - a.calls || b.weight - a.weight)
}

/** Whether an entry stands for used quota or a pause, and not for work in progress. */
export const isQuota = ({ name, rateLimiter }: LockInfo): boolean =>
  rateLimiter !== undefined && isQuotaKind(parseLimiterLockName(name)?.kind)

/** Returns the name of the rate limiter that a lock's entries state, if any. */
export const getLimiterName = ({ held, pending }: LimiterEntries): string | undefined =>
  (held.find(hasLimiter) ?? pending.find(hasLimiter))?.rateLimiter

/** Counts the waiting requests. Several requests of one process may share a position in the queue. */
export const countRequests = (pending: readonly LockInfo[]): number => pending.reduce((sum, { claims = 1 }) => sum + claims, 0)

type Groups = Map<string, { name: string; held: LockInfo[]; pending: LockInfo[] }>

function groupBy({ held, pending }: LimiterEntries, getKey: (info: LockInfo) => string): LockGroup[] {
  const groups: Groups = new Map()
  for (const info of held) getGroup(groups, getKey(info)).held.push(info)
  for (const info of pending) getGroup(groups, getKey(info)).pending.push(info)
  return [...groups.values()]
}

function getGroup(groups: Groups, name: string) {
  let group = groups.get(name)
  if (group === undefined) {
    group = { name, held: [], pending: [] }
    groups.set(name, group)
  }
  return group
}

/** Estimates when the last of `demand` more permits is granted. Whole limits of them take one window each. */
function estimateWaitMs({ held }: LimiterEntries, demand: number, limit: number | undefined, windowMs: number, pausedMs: number): number {
  if (limit === undefined || demand === 0) return 0
  const windowCount = Math.ceil(demand / limit) - 1
  const used = held.filter((info) => !isPause(info))
  let excess = sumPermits(used) + demand - limit * (windowCount + 1)
  const getEndMs = (info: LockInfo) => estimateEndMs(info, windowMs)
  const freeing = excess > 0 ? used.sort((a, b) => getEndMs(a) - getEndMs(b)).find(({ permits }) => (excess -= permits) <= 0) : undefined
  return windowCount * windowMs + Math.max(pausedMs, freeing === undefined ? 0 : getEndMs(freeing))
}

/** A permit that has outlasted its short window belongs to a process that may not release it. */
function estimateEndMs({ heldMs = 0, expiresInMs = 0 }: LockInfo, windowMs: number): number {
  return isShortWindow(windowMs) && heldMs < windowMs ? Math.min(expiresInMs, windowMs * (1 + DRIFT) - heldMs) : expiresInMs
}

function splitByKind(entries: LimiterEntries): Record<LimiterLockKind, LimiterEntries> {
  const locks = groupBy(entries, ({ name }) => name)
  const select = (kind: LimiterLockKind) => locks.find(({ name }) => name.endsWith(`:${kind}`)) ?? { held: [], pending: [] }
  return { calls: select('calls'), weight: select('weight'), concurrency: select('concurrency'), queue: select('queue') }
}

/** Much faster than `flat()` for long arrays. */
const concat = (lists: readonly (readonly LockInfo[])[]): LockInfo[] => ([] as LockInfo[]).concat(...lists)
const hasLimiter = ({ rateLimiter }: LockInfo): boolean => rateLimiter !== undefined
const isSlot = ({ name }: LockInfo): boolean => parseLimiterLockName(name)?.kind === 'concurrency'
const isPause = ({ owner }: LockInfo): boolean => owner === PAUSE_OWNER
const getExpiryMs = ({ expiresInMs = 0 }: LockInfo): number => expiresInMs
const getLimit = ({ held, pending }: LimiterEntries): number | undefined =>
  getMax([...held, ...pending], ({ limit }) => limit ?? 0) || undefined
const sumPermits = (entries: readonly LockInfo[]): number => entries.reduce((sum, { permits, claims = 1 }) => sum + permits * claims, 0)

function getMax(entries: readonly LockInfo[], getValue: (info: LockInfo) => number): number {
  return entries.reduce((largest, info) => Math.max(largest, getValue(info)), 0)
}
