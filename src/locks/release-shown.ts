/** Force-releases the holders that an operator has seen, and no others: for the command line and the dashboard. */

import { isLockError } from '../errors.js'
import { MAX_HANDOFF_AGE_MS } from '../util/time/lease-timing.js'
import { setTimeout } from '../util/time/native-timers.js'
import type { LockInfo } from './lock-info.js'

/**
 * From this age on, the token of a grant is that of its holder: local handoffs have ended, and the last one has been reported. The margin
 * is for a grant that its process has found only by polling, and for the delivery of that report.
 */
const SETTLED_AGE_MS = MAX_HANDOFF_AGE_MS + 3_000

interface Operator {
  query(filter: { name: string }): Promise<{ held: readonly LockInfo[] }>
  forceRelease(name: string, holders?: readonly LockInfo[]): Promise<number>
}

export interface Selection {
  /** Returns those of the current holders that the operator has seen, or none if that is no longer the state of the lock. */
  select(held: readonly LockInfo[]): readonly LockInfo[]
  /** Called before waiting until a recent grant can no longer change hands unseen. */
  onWait?(waitMs: number): void
}

/** Resolves to the number of holders removed, or to undefined if they have changed, in which case no release was sent. */
export async function releaseShown(locksmith: Operator, name: string, { select, onWait }: Selection): Promise<number | undefined> {
  let { held } = await locksmith.query({ name })
  const waitMs = select(held).reduce((longestMs, holder) => Math.max(longestMs, getUnsettledMs(holder)), 0)
  if (waitMs > 0) {
    onWait?.(waitMs)
    await new Promise((resolve) => setTimeout(resolve, waitMs))
    ;({ held } = await locksmith.query({ name }))
  }

  const holders = select(held)
  if (holders.length === 0) return undefined
  try {
    return await locksmith.forceRelease(name, holders)
  } catch (error) {
    // A custom store may be able to remove only all holders.
    const isUnsupported = isLockError(error, 'LOCK_OPTION') && error.option === 'holder'
    if (isUnsupported && holders.length === held.length) return locksmith.forceRelease(name)
    throw error
  }
}

/** The lock of an owner is handed off only to the same owner. */
const getUnsettledMs = ({ owner, heldMs = 0 }: LockInfo): number => (owner === undefined ? SETTLED_AGE_MS - heldMs : 0)

/** Identifies a set of holders, whatever their order. */
export const joinTokens = (held: readonly LockInfo[]): string =>
  held
    .map(({ fencingToken }) => fencingToken)
    .sort()
    .join()
