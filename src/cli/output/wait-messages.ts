/** Messages of `run` and `hold` about waiting for a lock. */

import { hostname } from 'node:os'
import { onLockEvent } from '../../events.js'
import { supportsGuard } from '../../labels.js'
import type { LockInfo } from '../../locks/lock-info.js'
import { WAIT_HINTS } from '../../locks/wait-reason.js'
import { UNKNOWN_HOLDER_HINT } from '../../locksmith/diagnostics/holder-lookup.js'
import { findGracePeriod, type Locksmith } from '../../locksmith/locksmith.js'
import { formatDuration, formatPastTime } from '../args/duration.js'
import type { LockArgs } from '../args/run-args.js'
import { formatHolder } from '../commands/list.js'
import type { CliResult } from './cli-result.js'
import { isTerminal, printMessage } from './terminal.js'

/** Returns the result for a failed acquire. Scripts match the beginning of this message, so it must not change. */
export function createBusyResult(
  { name, conflictExitCode, waitMs }: LockArgs,
  { message, holders = [] }: { message: string; holders?: readonly LockInfo[] },
  locksmith: Locksmith,
): CliResult {
  const lock = `the lock ${JSON.stringify(name)}`
  if (waitMs !== 0 && holders.length === 0) return { code: conflictExitCode, message }
  const summary = waitMs === 0 ? `${lock} is busy` : `${lock} was busy for ${waitMs} ms`
  if (holders.length > 0) return { code: conflictExitCode, message: `${summary}: ${describeHolders(holders)}` }
  // The error also has no holders if the store listed them too late, or if the lock has just been released.
  return { code: conflictExitCode, message: supportsGuard(locksmith) ? `${summary}. Retry later. ${UNKNOWN_HOLDER_HINT}` : summary }
}

/** Prints the lock's holder if stderr is a terminal, and always if the holder is an enclosing `halocksmith run`: a probable deadlock. */
export async function reportWaiting(locksmith: Locksmith, name: string, isInteractive = isTerminal(2)): Promise<void> {
  const [{ held, pending }, gracePeriod] = await Promise.all([
    locksmith.query({ name }).catch(() => ({ held: [], pending: [] })),
    isInteractive ? findGracePeriod(locksmith) : undefined,
  ])
  // A grace period has its own warning, and the listed holder may be a request that waits too.
  if (gracePeriod !== undefined) return

  const mayBeGuarded = held.length === 0 && pending.length > 0 && supportsGuard(locksmith)
  if (mayBeGuarded && isInteractive)
    printMessage(`waiting for ${JSON.stringify(name)}, which has no holder. ${WAIT_HINTS.transaction.join(' ')}`)
  // This process may have acquired the lock in the meantime.
  if (held.length === 0 || held.some(({ host, pid, owner }) => owner === undefined && host === hostname() && pid === process.pid)) return
  const isHeldByParent = held.some(({ fencingToken }) => String(fencingToken) === process.env.HALOCKSMITH_TOKEN)
  if (isHeldByParent)
    printMessage(
      `waiting for ${JSON.stringify(name)}, which is held by a parent command. This is a deadlock if the parent waits for this command`,
    )
  else if (isInteractive) printMessage(`waiting for ${JSON.stringify(name)}: ${describeHolders(held)}`)
}

/** Implements `--verbose` like flock(1): prints the wait time of each acquisition. Returns a function that unsubscribes. */
export function printGrants(): () => void {
  return onLockEvent('halocksmith:granted', ({ name, waitedMs }) =>
    printMessage(`acquired lock ${JSON.stringify(name)} after ${formatDuration(waitedMs)}`),
  )
}

/** Describes the oldest holder, with the time of its acquisition for searching logs. */
function describeHolders(holders: readonly LockInfo[]): string {
  const [oldest, ...others] = [...holders].sort((a, b) => (b.heldMs ?? 0) - (a.heldMs ?? 0)) as [LockInfo, ...LockInfo[]]
  const { heldMs = 0, expiresInMs = 0, owner } = oldest
  const count = others.length === 0 ? '' : ` (oldest of ${holders.length} holders)`
  // Nothing renews the lease of an owner, so its expiry tells how long the wait may last.
  const expiry = owner === undefined ? '' : `. Its lease expires in ${formatDuration(expiresInMs)} unless extended`
  return `${formatHolder(oldest)} has held it for ${formatDuration(heldMs)}, since ${formatPastTime(heldMs)}${count}${expiry}`
}
