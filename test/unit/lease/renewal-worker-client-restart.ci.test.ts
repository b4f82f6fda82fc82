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

    async terminate(): Promise<void> {
      this.emit('exit', 1)
    }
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
  client = new RenewalWorkerClient(source!, 's', clock, processWarnings, { setUpMs: 0, hasPendingClaims: () => false })
  const terms = { name: 'a', claimId: 's.1', info: '', ttlMs: 1e6, autoExtend: true, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  client.track(new Lease(terms, { sharedGrant: createSharedGrant(clock.now(), { id: 's.1', ttlMs: 1e6 }), fencingToken: 7 }, clock))
})
afterEach(async () => {
  await client.close()
  workers.length = 0
  vi.restoreAllMocks()
})

/** Replaces the client with one that expects its worker to need ten seconds. */
async function slowDown(hasPendingClaims = () => false): Promise<void> {
  await client.close()
  workers.length = 0
  client = new RenewalWorkerClient(source!, 's', clock, processWarnings, { setUpMs: 10_000 / source!.startFactor, hasPendingClaims })
}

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

test('starts the worker before a request only if it could need half of the lease', async () => {
  await slowDown()
  expect(client.prepare(20_001)).toBeUndefined()
  expect(workers).toHaveLength(0)
  const loading = client.prepare(20_000)
  expect(loading).toBeInstanceOf(Promise)
  expect(client.prepare(1)).toBe(loading)
  expect(client.prepare(20_001)).toBeUndefined()
  workers[0]!.emit('message', 'loaded')
  await loading
  expect(client.prepare(1)).toBeUndefined()
  expect(workers).toHaveLength(1)
})

test.each([
  ['the worker exits', () => crashWorker(1)],
  ['the client is closed', () => client.close()],
  ['five times the expected duration has passed', () => clock.advance(50_100)],
])('ends the wait for the worker when %s', async (_, end) => {
  await slowDown()
  const loading = client.prepare(1_000)
  await clock.advance(49_900)
  expect(client.prepare(1_000)).toBe(loading)
  await end()
  await expect(loading).resolves.toBeUndefined()
})

test('keeps the worker while a claim is pending, and expects the next one to start as fast as the last', async () => {
  let hasPendingClaims = true
  await slowDown(() => hasPendingClaims)
  const onExit = vi.fn()
  const loading = client.prepare(1_000)
  workers[0]!.on('exit', onExit)
  await clock.advance(300)
  workers[0]!.emit('message', 'loaded')
  await loading
  await clock.advance(600_000)
  expect(onExit).not.toHaveBeenCalled()
  hasPendingClaims = false
  await clock.advance(60_000)
  expect(onExit).toHaveBeenCalledOnce()
  expect(client.prepare(601)).toBeUndefined()
  expect(client.prepare(600)).toBeInstanceOf(Promise)
})
