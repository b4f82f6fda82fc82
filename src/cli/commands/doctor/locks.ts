/** The `doctor` checks on locks themselves: a test acquire, and abandoned or blocked locks. */

import { randomBytes } from 'node:crypto'
import { hostname } from 'node:os'
import { onLockEvent } from '../../../events.js'
import { getTurn, supportsGuard } from '../../../labels.js'
import { groupByLimiter, groupByName } from '../../../locks/limiter-summary.js'
import type { LockInfo, QueryResult } from '../../../locks/lock-info.js'
import { getWaitReason, WAIT_HINTS } from '../../../locks/wait-reason.js'
import { findGracePeriod, type Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import { describeGracePeriod } from '../../../store/loss-monitor.js'
import { AbortController, uptimeMs } from '../../../util/time/native-timers.js'
import { formatDuration } from '../../args/duration.js'
import { toStoreFlags } from '../../args/store-options.js'
import { formatCommand } from '../../output/advice.js'
import { getStartTime, isAlive } from '../../process/proc.js'
import { adviseFreeingSlots } from '../list.js'
import { type Finding, note, observation, problem, unchecked, warning } from './finding.js'
import { TWO_HOLDERS } from './losses.js'

const WAIT_MS = 5_000
const TTL_MS = 10_000
/** The clock tick of Linux, which is the unit of {@link getStartTime}. */
const TICK_MS = 10
/** Both times are imprecise, so a process that started up to this long after the acquisition may still be the holder. */
const START_TOLERANCE_MS = 2_000
/** The codes of the warnings that have a check of their own, or that make the test acquire fail. */
const REPORTED_ELSEWHERE = ['EVICTION', 'BACKUP', 'UNREACHABLE', 'GRACE_PERIOD']

/** Returns a random lock name that no other process uses. */
export const createTestLockName = (): string => `doctor:${randomBytes(8).toString('hex')}`

/** Adds library warnings to `findings`, with a reference to the documentation `page`, until the returned function is called. */
export function collectWarnings(findings: Finding[], page: string, ignoredCodes: readonly string[] = []): () => void {
  return onLockEvent('halocksmith:warning', ({ code, message }) => {
    if (code === 'NO_GRACE_PERIOD') {
      findings.push(warning(message, `After a loss of locks, ${TWO_HOLDERS}.`, 'See docs/errors.md#no_grace_period.'))
    } else if (!REPORTED_ELSEWHERE.includes(code) && !ignoredCodes.includes(code)) {
      findings.push(warning(message, 'Locking works, but is degraded.', `See ${page}.`))
    }
  })
}

/** Acquires and releases a lock. A failure suggests `remedy`. Library warnings become findings that refer to the documentation `page`. */
export async function checkAcquire(
  locksmith: Locksmith,
  remedy: string,
  page: string,
  ignoredCodes?: readonly string[],
): Promise<Finding[]> {
  const findings: Finding[] = []
  const unsubscribe = collectWarnings(findings, page, ignoredCodes)
  const paused = new AbortController()
  const stopWatching = onLockEvent(
    'halocksmith:warning',
    ({ code, message }) => code === 'GRACE_PERIOD' && paused.abort(new Error(message)),
  )
  try {
    await locksmith.using(createTestLockName(), { waitMs: WAIT_MS, ttlMs: TTL_MS, signal: paused.signal }, () => undefined)
    // On a Cluster, the grace period may be that of another shard.
    findings.push(note('acquired and released a test lock'), ...(await checkGracePeriod(locksmith)))
  } catch (error) {
    const [pause] = paused.signal.aborted ? await checkGracePeriod(locksmith) : []
    findings.push(
      pause ?? problem(`failed to acquire a test lock: ${(error as Error).message}`, 'Lock requests will block or fail.', remedy),
    )
  } finally {
    unsubscribe()
    stopWatching()
  }
  return findings
}

async function checkGracePeriod(locksmith: Locksmith): Promise<Finding[]> {
  const period = await findGracePeriod(locksmith)
  if (period === undefined) return []
  const risk = 'Until then, lock requests wait or fail. Held locks are still renewed.'
  const remedy = 'Wait for its end. To avoid the next one, make restarts and failovers lossless: see docs/guarantees.md#grace-period.'
  return [problem(`new locks wait, because ${describeGracePeriod(period)}`, risk, remedy)]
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
  const isPaused = snapshot.gracePeriod !== undefined
  return [
    ...findExitedHolders(snapshot, options),
    ...(isPaused ? [] : await findBlockedWaiters(snapshot, supportsGuard(locksmith), options)),
  ]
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
