/** Reads a rate limiter's pools through `query()`, in any version. The token of a share encodes its pool and its slot. */

import type { LockInfo, Locksmith } from '../../src/index.js'
import { until } from './util/until.js'

export const getSlot = ({ fencingToken = 0 }: LockInfo) => String.fromCharCode(96 + (fencingToken % 32))
export const getPoolStartMs = ({ fencingToken = 0 }: LockInfo) => Math.floor(fencingToken / 32)
/** The token of a grant counts microseconds, and is far greater. */
const isShare = (info: LockInfo) => getPoolStartMs(info) < 2 * Date.now()

/** Waits until all permits of a lock have moved to its pools. Resolves to the shares, ordered by pool and slot. */
export async function queryShares(locksmith: Locksmith, name: string): Promise<LockInfo[]> {
  let held: readonly LockInfo[] = []
  await until(async () => {
    held = (await locksmith.query({ name })).held
    return held.every(isShare)
  })
  return held.toSorted((a, b) => Number(a.fencingToken) - Number(b.fencingToken))
}
