import { once } from 'node:events'
import type { Worker } from 'node:worker_threads'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Lease } from '../../../src/lease/lease.js'
import { RenewingThread } from '../../../src/lease/thread.js'
import { resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { makeTenure } from '../../support/lease/tenures.js'
import { until } from '../../support/util/until.js'

/** RenewalWorkerClient: the lifecycle of the worker and the messages sent to it. Locks are released before the worker would connect to a store. */

const { source } = resolveLocksmithOptions({ url: 'unix:///nowhere/at/all.sock', renewInThread: true }).renewInThread
const workers: Worker[] = []
const onWorker = (worker: Worker) => workers.push(worker)

let clock: FakeClock
let client: RenewingThread

beforeEach(() => {
  clock = new FakeClock()
  client = new RenewingThread(source!, 's', clock)
  process.on('worker', onWorker)
})
afterEach(async () => {
  process.off('worker', onWorker)
  await client.close()
  workers.length = 0
})

function createLease(id: string, autoExtend = true): Lease {
  const terms = { name: 'a', claimId: id, info: '', ttlMs: 1e6, autoExtend, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  return new Lease(terms, makeTenure(clock.now(), { id, ttlMs: 1e6 }), 7, clock)
}

test('starts the worker for the first auto-extended lock, stops it when idle, and restarts it on demand', async () => {
  client.list(createLease('s.1', false))
  expect(workers).toEqual([])
  client.list(createLease('s.2'))
  await until(() => workers.length === 1)
  const exited = once(workers[0] as Worker, 'exit')
  await clock.advance(200_000)
  client.leave('s.2')
  await clock.advance(200_000)
  await exited
  expect(clock.pending).toBe(0)
  client.list(createLease('s.3'))
  await until(() => workers.length === 2)
})

test('sends no message for handoffs under the same grant id', async () => {
  client.list(createLease('s.1'))
  await until(() => workers.length === 1)
  const { port } = (client as unknown as { running: { port: { postMessage(message: unknown): void } } }).running
  const post = vi.spyOn(port, 'postMessage')
  const lease = createLease('s.1')
  for (let count = 0; count < 100; count++) {
    client.leave('s.1')
    client.list(lease)
  }
  expect(post).not.toHaveBeenCalled()
  client.leave('s.1')
  await clock.advance(100)
  expect(post.mock.calls).toEqual([[['s.1']]])
})

test('close() terminates the worker and leaves no timer', async () => {
  client.list(createLease('s.1'))
  await until(() => workers.length === 1)
  const exited = once(workers[0] as Worker, 'exit')
  await client.close()
  await exited
  expect(clock.pending).toBe(0)
  client.list(createLease('s.2'))
  expect(workers).toHaveLength(1)
})
