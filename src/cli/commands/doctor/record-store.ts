/** The `doctor` checks that MySQL and MongoDB share. */

import type { Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import { withTimeout } from '../../../util/async/timeout.js'
import { systemClock } from '../../../util/time/clock.js'
import { type Finding, unchecked } from './finding.js'
import { measureLatency } from './latency.js'
import { checkAcquire, checkStuckLocks } from './locks.js'

const REMEDY = 'Fix the error above, then run doctor again.'
const TIMEOUT_MS = 10_000

export async function checkRecordStore(
  locksmith: Locksmith,
  options: LocksmithOptions,
  page: string,
  checkServer: () => Promise<Finding[]>,
): Promise<Finding[]> {
  // First, because it creates the table.
  const acquired = await checkAcquire(locksmith, REMEDY, page)
  const canLock = acquired.every(({ level }) => level !== 'problem')
  const server = await withTimeout(TIMEOUT_MS, systemClock, checkServer(), () => new Error('no response')).catch(({ message }: Error) =>
    canLock ? [unchecked(`the server's settings: ${message}`, 'A crash or a failover may lose locks.', REMEDY)] : [],
  )
  return [
    ...server,
    ...acquired,
    ...(canLock ? [...(await measureLatency(locksmith, options)), ...(await checkStuckLocks(locksmith, options))] : []),
  ]
}
