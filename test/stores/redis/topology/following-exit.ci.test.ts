import { expect, test } from 'vitest'
import { createLocksmith, type LocksmithOptions } from '../../../../src/index.js'
import { withModeOptions } from '../../../support/mode.mjs'
import { useWorkers } from '../../../support/processes/processes.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { activeResources, expectNoMoreResources, trackResources } from '../../../support/util/leaks.js'
import { until } from '../../../support/util/until.js'

/** A locksmith that follows a primary leaks no resources. */

// The long timeout keeps a busy machine from triggering a failover.
const servers = useReplicaSet({ replicas: 2, sentinels: 3, downAfterMs: 60_000 })
const spawnWorker = useWorkers()

const CONFIGURATIONS: [string, () => LocksmithOptions][] = [
  ['through sentinels', () => ({ sentinels: servers.set.sentinelAddresses })],
  ['through a node list', () => ({ nodes: servers.set.addresses })],
  ['with failover by promotion', () => ({ nodes: servers.set.addresses, failover: 'promote' })],
]

test.each(CONFIGURATIONS)('a process that holds, waits and follows the primary %s exits on its own', async (_, options) => {
  const env = { LOCKSMITH: JSON.stringify(options()), SCENARIO: 'holds on nodes that it follows' }
  const worker = spawnWorker('exit-scenarios.cjs', {}, { env })
  await worker.next('ready')
  await worker.next('exit')
  expect(await worker.exited).toEqual({ code: 0, signal: null })
  expect(worker.output).toBe('')
})

test.each(CONFIGURATIONS)('close() leaves no connection, timer or handle when following the primary %s', async (_, options) => {
  const before = activeResources()
  const tracker = trackResources()
  try {
    const locksmith = createLocksmith(withModeOptions(options()))
    const lock = await locksmith.acquire('k')
    await lock.release()
    await locksmith.close()
    await expectNoMoreResources(before)
    await until(() => Object.values(tracker.alive()).reduce((sum, count) => sum + count, 0) <= 1, {
      description: `only this timer remains: ${JSON.stringify(tracker.alive())}`,
    })
  } finally {
    tracker.stop()
  }
})
