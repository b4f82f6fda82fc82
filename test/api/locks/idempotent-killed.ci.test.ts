/** The last step of a run repeats `restore()` until `LOCK_LOST`. The request of a killed worker must not prevent that for long. */

import { expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** A database keeps a silent waiter for 30 seconds. */
const TIMEOUT_MS = 60_000

useWorkers('file')

async function expectLastStepToEnd(locksmith: Locksmith, options: { url: string } | { nodes: string[] }): Promise<void> {
  await locksmith.acquire('cart', { owner: 'run-1', ttlMs: 600_000 })
  const worker = await spawnLockWorker({ locksmith: options })
  worker.acquire({ name: 'cart', options: { owner: 'run-2', ttlMs: 600_000, idempotent: true } }).catch(() => {})
  await waitForWaiters(locksmith, 'cart')
  const restore = () => locksmith.restore({ name: 'cart', owner: 'run-2' }).catch((error) => error.code)
  expect(await restore()).toBe('LOCK_UNAVAILABLE')
  await worker.process.kill()
  await until(async () => (await restore()) === 'LOCK_LOST', { description: 'the last step ends', timeoutMs: TIMEOUT_MS, intervalMs: 500 })
  expect(await locksmith.query({ name: 'cart' })).toMatchObject({ held: [{ owner: 'run-1' }], pending: [] })
}

describeEachStore(
  (store) => {
    test('restore() and query() ignore a waiter whose process was killed', { timeout: 2 * TIMEOUT_MS }, () =>
      expectLastStepToEnd(store.create(), { url: store.url }),
    )

    if (store.redis)
      test('they ignore it on a quorum too', { timeout: 2 * TIMEOUT_MS }, async ({ skip }) => {
        const { createLocksmith, nodes } = await startQuorumServers(3, skip)
        await expectLastStepToEnd(createLocksmith(), { nodes })
      })
  },
  ['machine', 'network'],
)
