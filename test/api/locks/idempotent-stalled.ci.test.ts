/** An idempotent attempt whose event loop is blocked loses its turn, even where its process would keep an ordinary lock. */

import { expect, test } from 'vitest'
import { waitForWaiters } from '../../support/locksmiths.js'
import { spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { describeEachStore } from '../../support/stores.js'

const STEP = { owner: 'run-1', ttlMs: 600_000, idempotent: true }

useWorkers('file')

describeEachStore(
  (store) => {
    test('a stalled attempt does not block its retry', async () => {
      const locksmith = store.create()
      await locksmith.acquire('busy')
      const worker = await spawnLockWorker({ locksmith: { url: store.url, renewInThread: store.scope === 'network' } })
      // The attempt has both turns, and holds "a" provisionally.
      worker.acquire({ name: ['a', 'busy'], handle: 'step', options: STEP }).catch(() => {})
      await waitForWaiters(locksmith, 'busy')
      worker.block(120_000).catch(() => {})
      expect((await locksmith.acquire('a', { ...STEP, waitMs: 30_000 })).state).toBe('held')
      await worker.process.kill()
    })
  },
  ['machine', 'network'],
)
