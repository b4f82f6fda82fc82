/** The `doctor` checks on locks themselves: a test acquire, and abandoned or blocked locks. */

import { randomBytes } from 'node:crypto'
import { hostname } from 'node:os'
import { onLockEvent } from '../../../events.js'
import { getTurn, supportsGuard } from '../../../labels.js'
import { groupByLimiter, groupByName } from '../../../locks/limiter-summary.js'
import type { LockInfo, QueryResult } from '../../../locks/lock-info.js'
import { getWaitReason, WAIT_HINTS } from '../../../locks/wait-reason.js'
import type { Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import { uptimeMs } from '../../../util/time/native-timers.js'
import { formatDuration } from '../../args/duration.js'
import { toStoreFlags } from '../../args/store-options.js'
import { formatCommand } from '../../output/advice.js'
import { getStartTime, isAlive } from '../../process/proc.js'
import { adviseFreeingSlots } from '../list.js'
import { type Finding, note, observation, problem, unchecked, warning } from './finding.js'

const WAIT_MS = 5_000
const TTL_MS = 10_000
/** The clock tick of Linux, which is the unit of {@link getStartTime}. */
const TICK_MS = 10
/** Both times are imprecise, so a process that started up to this long after the acquisition may still be the holder. */
const START_TOLERANCE_MS = 2_000

/** Returns a random lock name that no other process uses. */
export const createTestLockName = (): string => `doctor:${randomBytes(8).toString('hex')}`

/** Adds library warnings to `findings`, with a reference to the documentation `page`, until the returned function is called. */
export function collectWarnings(findings: Finding[], page: string): () => void {
  return onLockEvent('halocksmith:warning', ({ code, message }) => {
    // Other checks report the eviction policy, backups and an unlogged table, and an unreachable store makes the acquire fail.
    if (!['EVICTION', 'BACKUP', 'UNLOGGED', 'UNREACHABLE'].includes(code))
      findings.push(warning(message, 'Locking works, but is degraded.', `See ${page}.`))
  })
}

/** Acquires and releases a lock. A failure suggests `remedy`. Library warnings become findings that refer to the documentation `page`. */
export async function checkAcquire(locksmith: Locksmith, remedy: string, page: string): Promise<Finding[]> {
  const findings: Finding[] = []
  const unsubscribe = collectWarnings(findings, page)
  try {
    await locksmith.using(createTestLockName(), { waitMs: WAIT_MS, ttlMs: TTL_MS }, () => undefined)
    findings.push(note('acquired and released a test lock'))
  } catch (error) {
    findings.push(problem(`failed to acquire a test lock: ${(error as Error).message}`, 'Lock requests will block or fail.', remedy))
  } finally {
    unsubscribe()
  }
  return findings
}

/** Finds locks and rate limiters that their waiters cannot expect to be released. A failed listing suggests `listingRemedy`. */
export async function checkStuckLocks(
  locksmith: Locksmith,
  options: LocksmithOptions,
  listingRemedy = 'Fix the error above, then run doctor again.',
): Promise<Finding[]> {
  const snapshot = await locksmith.query().catch(({ message }: Error) => message)
  if (typeof snapshot === 'string')
    return [unchecked(`which locks are held: ${snapshot}`, 'A lock held by a process that has exited would block waiters.', listingRemedy)]
  return [...findExitedHolders(snapshot, options), ...(await findBlockedWaiters(snapshot, supportsGuard(locksmith), options))]
}

/** A slow transaction or call looks the same as one that hangs, so these findings do not affect the exit code. */
async function findBlockedWaiters(snapshot: QueryResult, canGuard: boolean, options: LocksmithOptions): Promise<Finding[]> {
  const findings: Finding[] = []
  for (const group of await groupByLimiter(await groupByName(snapshot))) {
    if (group.pending.length === 0) continue

    const name = JSON.stringify(group.name)
    const reason = getWaitReason(group, canGuard)
    if (reason === 'transaction') {
      const [risk = '', ...remedyLines] = WAIT_HINTS.transaction
      findings.push(observation(`requests wait for lock ${name}, which has no holder`, risk, remedyLines.join(' ')))
    } else if (reason === 'slots') {
      const remedy = adviseFreeingSlots(group, options)
      findings.push(observation(`calls wait for a slot of rate limiter ${name}`, WAIT_HINTS.slots.join(' '), remedy))
    }
  }
  return findings
}

/** This works only for processes on this host. */
function findExitedHolders(snapshot: QueryResult, options: LocksmithOptions): Finding[] {
  return (
    snapshot.held
      // A lock with an owner is meant to outlive its process. That includes a rate limiter's used quota and its pause.
      .filter(({ owner }) => owner === undefined)
      // The idempotent turn of a killed attempt expires within seconds, and delays only that owner's next attempt.
      .filter((holder) => getTurn(holder) === undefined)
      // A lock without an expiry is a SQLite lock that is bound to a running process.
      .filter((holder) => holder.expiresInMs !== Number.POSITIVE_INFINITY && isAbandoned(holder))
      .map(({ name, pid, fencingToken, expiresInMs = 0 }) => {
        // By the time that the command is run, the lock may have passed to a healthy process.
        const flags = { ...toStoreFlags(options), holder: String(fencingToken) }
        return warning(
          `lock ${JSON.stringify(name)} is held by process ${pid}, which has exited`,
          `Waiters are blocked for another ${formatDuration(expiresInMs)}. That is intended if the holder has set minHoldMs.`,
          `The lock will expire. If it is renewed instead, its holder is running in a container. To release it now: ${formatCommand('release', flags, name)}`,
        )
      })
  )
}

function isAbandoned({ host, pid, heldMs = 0 }: LockInfo): boolean {
  if (host !== hostname() || pid === undefined) return false
  const ageMs = getProcessAgeMs(pid)
  // The pid may have been reused, in which case the process is newer than the lock.
  return ageMs !== undefined && ageMs + START_TOLERANCE_MS < heldMs
}

/** Returns the age of a process, -Infinity if it has exited, or undefined if it is running and its age is unknown. */
function getProcessAgeMs(pid: number): number | undefined {
  if (!isAlive(pid)) return Number.NEGATIVE_INFINITY
  const startTicks = getStartTime(pid)
  return startTicks === undefined ? undefined : uptimeMs() - Number(startTicks) * TICK_MS
}
