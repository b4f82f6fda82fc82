/** Tries to take a lock, and looks for locks that should not be there. */

import { randomBytes } from 'node:crypto'
import { hostname } from 'node:os'
import { onLockEvent } from '../../../events.js'
import type { LockInfo } from '../../../locks/lock-info.js'
import type { Locksmith } from '../../../locksmith/locksmith.js'
import { uptimeMs } from '../../../util/time/native-timers.js'
import { formatDuration } from '../../args/duration.js'
import { quoteLockName } from '../../completion/shell-words.js'
import { isAlive, readProcStat } from '../../process/proc.js'
import { type Finding, note, problem, unchecked, warning } from './finding.js'
import type { DiscoveredServer } from './redis-discovery.js'

const WAIT_MS = 5_000
const TTL_MS = 10_000
/** How much is searched for locks of halocksmith 2: other programs may have very many keys there. */
const SCAN_ROUNDS = 100
const SCAN_KEYS = 1_000
const RISK_OF_V2 = 'Its processes and those of later versions do not exclude each other.'
/** The place of the start of a process in {@link readProcStat}. */
const STARTED = 19
/** Linux counts it in steps of so many ms. */
const TICK_MS = 10
/** A process that is younger than the lock by less may still be the holder, because these times are not exact. */
const LATE_MS = 2_000

/** The name of a lock that nobody else wants. */
export const createTestLockName = (): string => `doctor:${randomBytes(8).toString('hex')}`

/**
 * Takes a lock and releases it. What the library warns of meanwhile is a finding too.
 *
 * @param remedy what to do if no lock can be taken
 * @param page what to read if it works, but not well
 */
export async function checkAcquire(locksmith: Locksmith, remedy: string, page = 'docs/redis.md'): Promise<Finding[]> {
  const findings: Finding[] = []
  const stop = onLockEvent('halocksmith:warning', ({ code, message }) => {
    // `settings.ts` tells of evictions. If the server is unreachable, the lock fails.
    if (code !== 'EVICTION' && code !== 'UNREACHABLE')
      findings.push(warning(message, 'Locks work, but not as well as they could.', `See ${page}.`))
  })
  try {
    await locksmith.using(createTestLockName(), { waitMs: WAIT_MS, ttlMs: TTL_MS }, () => undefined)
    findings.push(note('a lock was taken and released'))
  } catch (error) {
    findings.push(problem(`no lock could be taken: ${(error as Error).message}`, 'Whoever asks for one waits, or fails.', remedy))
  } finally {
    stop()
  }
  return findings
}

/** Finds locks whose process has ended. That can be seen only on this machine. */
export async function checkAbandonedLocks(locksmith: Locksmith): Promise<Finding[]> {
  const found = await locksmith.query().catch(({ message }: Error) => message)
  if (typeof found === 'string')
    return [
      unchecked(
        `which locks are held: ${found}`,
        'One of a process that has gone would keep others waiting.',
        'The message says what is missing.',
      ),
    ]
  return (
    found.held
      // Without an end, the lock is in a folder, and its process lives.
      .filter((one) => one.expiresInMs !== Number.POSITIVE_INFINITY && isAbandoned(one))
      .map(({ name, pid, expiresInMs = 0 }) =>
        warning(
          `the lock ${JSON.stringify(name)} is held by process ${pid}, which has gone`,
          `Others wait for it for another ${formatDuration(expiresInMs)}.`,
          `It ends by itself, unless it is renewed: then its process is in a container. To free it now: halocksmith release ${quoteLockName(name)}`,
        ),
      )
  )
}

function isAbandoned({ host, pid, heldMs = 0 }: LockInfo): boolean {
  if (host !== hostname() || pid === undefined) return false
  const ageMs = ageOf(pid)
  // Another process may have the same id by now. It is younger than the lock.
  return ageMs !== undefined && ageMs + LATE_MS < heldMs
}

/** How long ago a process was started. Minus infinity: it has ended. Undefined: it runs, but its age is not known. */
function ageOf(pid: number): number | undefined {
  if (!isAlive(pid)) return Number.NEGATIVE_INFINITY
  const started = readProcStat(pid)[STARTED]
  return started === undefined ? undefined : uptimeMs() - Number(started) * TICK_MS
}

/** Looks for locks of halocksmith 2. The key of each is the prefix and the name, and its value is a text with a time. */
export async function checkV2Keys({ client, label: describe, info }: DiscoveredServer, prefix: string): Promise<Finding[]> {
  if (typeof info !== 'string' || /^role:slave/m.test(info)) return []
  const pattern = `${prefix.replace(/[\\*?[\]]/g, '\\$&')}*`
  const found: string[] = []
  let cursor = '0'
  for (let round = 0; round < SCAN_ROUNDS; round++) {
    const reply = await client
      .command(['SCAN', cursor, 'MATCH', pattern, 'COUNT', String(SCAN_KEYS), 'TYPE', 'string'])
      .catch(() => undefined)
    if (!Array.isArray(reply) || !Array.isArray(reply[1]))
      return [
        unchecked(
          `whether ${describe} has locks of halocksmith 2`,
          RISK_OF_V2,
          'If there were processes of that version, grant the user +scan.',
        ),
      ]
    found.push(...reply[1].map(String))
    cursor = String(reply[0])
    if (cursor === '0') break
  }
  if (found.length === 0) {
    const seen = `${SCAN_ROUNDS * SCAN_KEYS} keys of ${describe} were searched for locks of halocksmith 2, and it has more`
    return cursor === '0' ? [] : [note(seen)]
  }
  return [
    warning(
      `${describe} has ${found.length} locks of halocksmith 2: ${found.slice(0, 3).join(', ')}${found.length > 3 ? ', …' : ''}`,
      RISK_OF_V2,
      "While they run, use protocol: 'setnx'. When none runs any more, delete these keys.",
    ),
  ]
}
