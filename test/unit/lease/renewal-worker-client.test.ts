import { once } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import type { Worker } from 'node:worker_threads'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Lease } from '../../../src/lease/lease.js'
import { RenewalWorkerClient } from '../../../src/lease/renewal-worker-client.js'
import { resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { processWarnings } from '../../../src/warnings.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'
import { until } from '../../support/util/until.js'

/** RenewalWorkerClient: the lifecycle of the worker and the messages sent to it. Locks are released before the worker would connect to a store. */

const { storeConfig: source } = resolveLocksmithOptions(ALL_STORES, {
  url: 'unix:///nowhere/at/all.sock',
  renewInThread: true,
}).renewInThread
const workers: Worker[] = []
const onWorker = (worker: Worker) => workers.push(worker)

let clock: FakeClock
let client: RenewalWorkerClient

beforeEach(() => {
  clock = new FakeClock()
  client = new RenewalWorkerClient(source!, 's', clock, processWarnings)
  process.on('worker', onWorker)
})
afterEach(async () => {
  process.off('worker', onWorker)
  await client.close()
  workers.length = 0
})

function createLease(id: string, autoExtend = true): Lease {
  const terms = { name: 'a', claimId: id, info: '', ttlMs: 1e6, autoExtend, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  return new Lease(terms, { sharedGrant: createSharedGrant(clock.now(), { id, ttlMs: 1e6 }), fencingToken: 7 }, clock)
}

test('starts the worker for the first auto-extended lock, stops it when idle, and restarts it on demand', async () => {
  client.track(createLease('s.1', false))
  expect(workers).toEqual([])
  client.track(createLease('s.2'))
  await until(() => workers.length === 1)
  const exited = once(workers[0] as Worker, 'exit')
  await clock.advance(200_000)
  client.untrack('s.2')
  await clock.advance(200_000)
  await exited
  expect(clock.pending).toBe(0)
  client.track(createLease('s.3'))
  await until(() => workers.length === 2)
})

test('sends no message for handoffs under the same grant id', async () => {
  client.track(createLease('s.1'))
  await until(() => workers.length === 1)
  const { port } = (client as unknown as { running: { port: { postMessage(message: unknown): void } } }).running
  const post = vi.spyOn(port, 'postMessage')
  const lease = createLease('s.1')
  for (let count = 0; count < 100; count++) {
    client.untrack('s.1')
    client.track(lease)
  }
  expect(post).not.toHaveBeenCalled()
  client.untrack('s.1')
  await clock.advance(100)
  expect(post.mock.calls).toEqual([[['s.1']]])
})

test('close() terminates the worker for good and leaves no timer', async () => {
  client.track(createLease('s.1'))
  await until(() => workers.length === 1)
  const exited = once(workers[0] as Worker, 'exit')
  await client.close()
  await exited
  expect(clock.pending).toBe(0)
  client.track(createLease('s.2'))
  // Node.js emits the `worker` event asynchronously.
  await setImmediate()
  expect(workers).toHaveLength(1)
  expect(clock.pending).toBe(0)
})
