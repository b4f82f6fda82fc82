/** Messages about a lock that others have. */

import { hostname } from 'node:os'
import type { LockInfo } from '../../locks/lock-info.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import { formatDuration, formatPastTime } from '../args/duration.js'
import type { LockArgs } from '../args/run-args.js'
import { formatOwner } from '../commands/list.js'
import type { CliResult } from './cli-result.js'
import { isTerminal, printMessage } from './terminal.js'

/** For a call that did not get the lock. Scripts look for how this message begins, so don't change that. */
export function createBusyResult(
  { name, busyCode, waitMs }: LockArgs,
  { message, holders = [] }: { message: string; holders?: readonly LockInfo[] },
): CliResult {
  const lock = `the lock ${JSON.stringify(name)}`
  if (waitMs !== 0 && holders.length === 0) return { code: busyCode, message }
  const inVain = waitMs === 0 ? `${lock} is busy` : `${lock} was busy for ${waitMs} ms`
  return { code: busyCode, message: holders.length === 0 ? inVain : `${inVain}: ${heldBy(holders, 'it')}` }
}

/**
 * Tells people at a terminal for whom they wait. If that is the command that has made this very call, it says so in any case, because both
 * may wait for ever.
 */
export async function reportWaiting(locksmith: Locksmith, name: string): Promise<void> {
  const { held } = await locksmith.query({ name }).catch(() => ({ held: [] }))
  // We may have got the lock by now.
  if (held.length === 0 || held.some(({ host, pid }) => host === hostname() && pid === process.pid)) return
  const isCaller = held.some(({ fencingToken }) => String(fencingToken) === process.env.HALOCKSMITH_TOKEN)
  if (isCaller)
    printMessage(
      `waiting for ${JSON.stringify(name)}, which is held by the command that has called this one: if that waits too, it is for ever`,
    )
  else if (isTerminal(2)) printMessage(`waiting for ${JSON.stringify(name)}, which ${heldBy(held)}`)
}

/** Names the one who has had the lock longest, and since when, to look for in logs. */
function heldBy(holders: readonly LockInfo[], what?: string): string {
  const [first, ...others] = [...holders].sort((a, b) => (b.heldMs ?? 0) - (a.heldMs ?? 0)) as [LockInfo, ...LockInfo[]]
  const { heldMs = 0 } = first
  const more = others.length === 0 ? '' : `, and ${others.length} more after that`
  return `${formatOwner(first)} has held ${what === undefined ? '' : `${what} `}for ${formatDuration(heldMs)}, since ${formatPastTime(heldMs)}${more}`
}
