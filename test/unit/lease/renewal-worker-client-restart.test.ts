import type { EventEmitter } from 'node:events'
import type { WorkerOptions } from 'node:worker_threads'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Lease } from '../../../src/lease/lease.js'
import { RenewalWorkerClient } from '../../../src/lease/renewal-worker-client.js'
import { resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { WORKER_VERSION } from '../../../src/version.js'
import { processWarnings } from '../../../src/warnings.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'

/** RenewalWorkerClient: how the worker is started and restarted. `Worker` is replaced with a fake, so no thread runs. */

const workers = vi.hoisted(() => [] as (EventEmitter & { options: WorkerOptions })[])

vi.mock('node:worker_threads', async (importOriginal) => {
  const { EventEmitter } = await import('node:events')
  class FakeWorker extends EventEmitter {
    constructor(
      _script: string,
      readonly options: WorkerOptions,
    ) {
      super()
      workers.push(this)
    }

    unref(): void {}

    async terminate(): Promise<void> {}
  }
  return { ...(await importOriginal<object>()), Worker: FakeWorker }
})

const { storeConfig: source } = resolveLocksmithOptions(ALL_STORES, {
  url: 'unix:///nowhere/at/all.sock',
  renewInThread: true,
}).renewInThread

let clock: FakeClock
let client: RenewalWorkerClient

beforeEach(() => {
  vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  clock = new FakeClock()
  client = new RenewalWorkerClient(source!, 's', clock, processWarnings)
  const terms = { name: 'a', claimId: 's.1', info: '', ttlMs: 1e6, autoExtend: true, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  client.track(new Lease(terms, { sharedGrant: createSharedGrant(clock.now(), { id: 's.1', ttlMs: 1e6 }), fencingToken: 7 }, clock))
})
afterEach(async () => {
  await client.close()
  workers.length = 0
  vi.restoreAllMocks()
})

function crashWorker(times: number): void {
  for (let i = 0; i < times; i++) workers.at(-1)?.emit('exit', 1)
}

test('passes the store configuration, the session and a message port to the worker', () => {
  const { workerData, transferList, name } = workers[0]!.options
  expect(workerData).toMatchObject({ source, session: 's', startedAtMs: clock.now(), version: WORKER_VERSION })
  expect(transferList).toHaveLength(1)
  expect(transferList?.[0]).toBe(workerData.port)
  expect(name).toBe('halocksmith-thread')
})

test.each([
  { uptimeMs: 60_000, restartCount: 0 },
  { uptimeMs: 60_001, restartCount: 3 },
])('resets the limit of three restarts once a worker has run for over a minute: $uptimeMs ms', async ({ uptimeMs, restartCount }) => {
  crashWorker(3)
  expect(workers).toHaveLength(4)
  await clock.advance(uptimeMs)
  crashWorker(5)
  expect(workers).toHaveLength(4 + restartCount)
})
