/** The `doctor` checks that measure time: acquire and handoff latency, and clock skew. */

import { onLockEvent } from '../../../events.js'
import { createLocksmith, type Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import { ALL_STORES } from '../../../store/all-stores.js'
import { monotonicMs, wallMs } from '../../../util/time/native-timers.js'
import { formatDuration } from '../../args/duration.js'
import { type Finding, note, unchecked, warning } from './finding.js'
import { createTestLockName } from './locks.js'

/** Without notifications, a waiter polls at most once per second. A much faster handoff shows that it was notified. */
const MAX_WAKEUP_MS = 500
const WAIT_MS = 10_000
const MAX_CLOCK_SKEW_MS = 1_000
export const CLOCK_SKEW_RISK =
  "Log timestamps and cron schedules will not match. If the servers' clocks also differ from each other, a failover can end leases early."
const MEASUREMENTS = ['lock latency', 'handoff latency']

/** Returns two findings: the latency of an uncontended acquire and release, and that of a handoff, or `slowWakeup` if that is slow. */
export async function measureLatency(locksmith: Locksmith, options: LocksmithOptions, slowWakeup?: Finding): Promise<Finding[]> {
  const name = createTestLockName()
  const waiter = createLocksmith(ALL_STORES, options)
  const findings: Finding[] = []
  try {
    const startMs = monotonicMs()
    await locksmith.using(name, { waitMs: WAIT_MS }, () => undefined)
    findings.push(note(`acquiring and releasing a lock takes ${formatMs(monotonicMs() - startMs)}`))
    let handoffMs = await measureHandoffMs(locksmith, waiter, name)
    // One slow handoff may be due to a pause of this process or of the server.
    if (handoffMs >= MAX_WAKEUP_MS) handoffMs = await measureHandoffMs(locksmith, waiter, name)
    if (handoffMs < MAX_WAKEUP_MS || slowWakeup === undefined)
      return [...findings, note(`handing off a lock to a waiter takes ${formatMs(handoffMs)}`)]
    return [...findings, slowWakeup]
  } catch (error) {
    // An earlier acquire succeeded. The measurement needs more resources, such as connections for a second locksmith.
    const skipped = MEASUREMENTS.slice(findings.length).map((measurement) =>
      unchecked(`${measurement}: ${(error as Error).message}`, 'Locks may be slow.', 'Fix the error above, then run doctor again.'),
    )
    return [...findings, ...skipped]
  } finally {
    await waiter.close()
  }
}

async function measureHandoffMs(holder: Locksmith, waiter: Locksmith, name: string): Promise<number> {
  const lock = await holder.acquire(name, { waitMs: WAIT_MS })
  let unsubscribe = (): void => {}
  const queued = new Promise<void>((resolve) => {
    unsubscribe = onLockEvent('halocksmith:waiting', (claim) => claim.name === name && resolve())
  })
  const next = waiter.acquire(name, { waitMs: WAIT_MS })
  await Promise.race([queued, next]).finally(unsubscribe)
  const releasedMs = monotonicMs()
  await lock.release()
  await (await next).release()
  return monotonicMs() - releasedMs
}

const formatMs = (ms: number): string => `${ms.toFixed(ms < 10 ? 1 : 0)} ms`

/** @param beforeMs the local time at which the server's time was requested */
export function checkClockSkew(label: string, serverMs: number, beforeMs: number): Finding[] {
  // The server read its clock at some point between `beforeMs` and now.
  const skewMs = serverMs > wallMs() ? serverMs - wallMs() : Math.min(0, serverMs - beforeMs)
  if (Math.abs(skewMs) < MAX_CLOCK_SKEW_MS) return []
  const summary = `the clock of ${label} is ${formatDuration(Math.abs(skewMs))} ${skewMs > 0 ? 'ahead of' : 'behind'} the local clock`
  return [warning(summary, CLOCK_SKEW_RISK, 'Synchronize both clocks with NTP.')]
}
