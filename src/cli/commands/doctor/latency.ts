/** Measures how long locks take. */

import { onLockEvent } from '../../../events.js'
import { createLocksmith, type Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import { monotonicMs } from '../../../util/time/native-timers.js'
import { type Finding, note, unchecked } from './finding.js'
import { createTestLockName } from './locks.js'

/** A waiter that is not woken asks once a second or less often. If it has the lock much sooner, it was woken. */
const WOKEN_MS = 500
const WAIT_MS = 10_000
const MEASUREMENTS = ['how long a lock takes', 'how soon a waiter is woken']

/**
 * Measures how long it takes to lock, and how soon a waiter hears of a release. Returns a finding for each.
 *
 * @param notWoken the second finding if that takes long
 */
export async function measureLatency(locksmith: Locksmith, options: LocksmithOptions, notWoken: Finding): Promise<Finding[]> {
  const name = createTestLockName()
  const other = createLocksmith(options)
  const findings: Finding[] = []
  let stop = (): void => {}
  try {
    const beganMs = monotonicMs()
    await locksmith.using(name, { waitMs: WAIT_MS }, () => undefined)
    findings.push(note(`a lock takes ${showMs(monotonicMs() - beganMs)}`))
    const lock = await locksmith.acquire(name, { waitMs: WAIT_MS })
    const waits = new Promise<void>((resolve) => {
      stop = onLockEvent('halocksmith:waiting', (claim) => claim.name === name && resolve())
    })
    const next = other.acquire(name, { waitMs: WAIT_MS })
    await Promise.race([waits, next])
    const releasedMs = monotonicMs()
    await lock.release()
    await (await next).release()
    const tookMs = monotonicMs() - releasedMs
    if (tookMs < WOKEN_MS) return [...findings, note(`whoever waits is woken within ${showMs(tookMs)}`)]
    return [...findings, notWoken]
  } catch (error) {
    // A lock has been taken before. The measurement needs more, such as connections for a second locksmith.
    const skipped = MEASUREMENTS.slice(findings.length).map((what) =>
      unchecked(`${what}: ${(error as Error).message}`, 'Locks may be slow.', 'Run doctor again when the cause in the message is gone.'),
    )
    return [...findings, ...skipped]
  } finally {
    stop()
    await other.close()
  }
}

const showMs = (ms: number): string => `${ms.toFixed(ms < 10 ? 1 : 0)} ms`
