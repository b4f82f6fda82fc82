/** Converts the result of a query to the locks that `ls`, `show` and `top` present. */

import { TURN_PREFIX } from '../../labels.js'
import { groupByLimiter, groupByName, type LockGroup } from '../../locks/limiter-summary.js'
import type { LockInfo, QueryResult } from '../../locks/lock-info.js'
import { addWaitingRuns, isTurn } from '../../locks/run-summary.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import { setTimeout } from '../../util/time/native-timers.js'

/** A scan of a large store must not delay the details of one lock for long. */
const SCAN_TIMEOUT_MS = 3_000

/** Returns the locks and rate limiters in alphabetical order. @param prefix the filter of the query */
export async function listGroups(snapshot: QueryResult, prefix?: string): Promise<LockGroup[]> {
  const groups = await groupByLimiter(await groupByName(snapshot), prefix)
  return groups.sort((a, b) => Number(a.name > b.name) - Number(a.name < b.name))
}

/** Like {@link listGroups}, with the waiting runs of each lock. Idempotent turns are listed only if the prefix asks for them. */
export async function listWithRuns(locksmith: Locksmith, snapshot: QueryResult, prefix = ''): Promise<LockGroup[]> {
  const groups = (await listGroups(snapshot, prefix)).filter((group) => prefix.startsWith(TURN_PREFIX) || !isTurn(group))
  return addWaitingRuns(groups, TURN_PREFIX.startsWith(prefix) ? snapshot.held : await queryTurns(locksmith, snapshot))
}

/** Returns the lock of a query by name, if it is in use, with its waiting runs. */
export async function getLockWithRuns(locksmith: Locksmith, snapshot: QueryResult): Promise<LockGroup[]> {
  const timeout = new Promise<LockInfo[]>((resolve) => void setTimeout(() => resolve([]), SCAN_TIMEOUT_MS).unref())
  return addWaitingRuns(await groupByName(snapshot), await Promise.race([queryTurns(locksmith, snapshot), timeout]))
}

/** Scans the store for turns if a waiter may stand for several runs. A user who may not scan still sees the number of requests. */
async function queryTurns(locksmith: Locksmith, { pending }: QueryResult): Promise<LockInfo[]> {
  if (!pending.some(({ owner, claims, rateLimiter }) => rateLimiter === undefined && (owner ?? claims) !== undefined)) return []
  const { held } = await locksmith.query({ prefix: TURN_PREFIX }).catch(() => ({ held: [] }))
  return held
}
