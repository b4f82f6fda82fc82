import type { EventEmitter } from 'node:events'
import { receiveMessageOnPort, type WorkerOptions } from 'node:worker_threads'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Lease, type LeaseTerms } from '../../../src/lease/lease.js'
import { RenewalWorkerClient } from '../../../src/lease/renewal-worker-client.js'
import { resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { WORKER_VERSION } from '../../../src/version.js'
import { Warnings } from '../../../src/warnings.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'

/** RenewalWorkerClient: how the worker is started, restarted and stopped. `Worker` is replaced with a fake, so no thread runs. */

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

let onWarning = vi.fn()
let clock: FakeClock
let client: RenewalWorkerClient

beforeEach(() => {
  onWarning = vi.fn()
  clock = new FakeClock()
  client = new RenewalWorkerClient(source!, 's', clock, new Warnings(onWarning))
  track({ ttlMs: 1e6 })
})
afterEach(async () => {
  await client.close()
  workers.length = 0
})

function track(overrides: Partial<LeaseTerms> = {}): Lease {
  const terms = { name: 'a', claimId: 's.1', info: '', ttlMs: 5_000, autoExtend: true, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  const sharedGrant = createSharedGrant(clock.now(), { id: 's.1', ttlMs: 1e6 })
  const lease = new Lease({ ...terms, ...overrides }, { sharedGrant, fencingToken: 7 }, clock)
  client.track(lease)
  return lease
}

/** Returns the unread messages of the newest worker. */
function readMessages(): unknown[] {
  const received = receiveMessageOnPort(workers.at(-1)?.options.workerData.port)
  return received === undefined ? [] : [received.message, ...readMessages()]
}

/** Lets the first worker load its driver, and replaces it. */
async function proveWorker(): Promise<void> {
  workers[0]!.emit('message', 'loaded')
  await clock.advance(60_001)
  crashWorker(1)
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

test.each([
  ['has a fixed length', { autoExtend: false }],
  ['lasts until maxHoldMs', { maxHoldMs: 5_000 }],
  ['protects no work', { role: { events: 'wait' } }],
  ['must expire in a stall', { role: { expiresIfStalled: true } }],
] as const)('a holder does not wait for the worker if its lease %s', (_, terms) => {
  expect(client.whenReady(track(terms))).toBeUndefined()
  expect(readMessages()).not.toContain('load')
})

test.each([
  ['the worker has loaded its driver', () => workers.at(-1)!.emit('message', 'loaded'), undefined],
  ['the client is closed', () => client.close(), undefined],
  ['the last restart has failed', () => crashWorker(3), 'it exited unexpectedly'],
  ['30 seconds have passed', () => clock.advance(1), 'it has not loaded its driver within 30000 ms'],
])('a holder with a shorter lease waits for a replaced worker until %s', async (_, end, reason) => {
  await proveWorker()
  const onReady = vi.fn()
  const ready = client.whenReady(track({ ttlMs: 29_999 }))?.then(onReady)
  await clock.advance(29_999)
  expect(onReady).not.toHaveBeenCalled()
  await end()
  await ready
  expect(onReady).toHaveBeenCalledOnce()
  expect(client.whenReady(track())).toBeUndefined()
  await clock.advance(60_000)
  expect(onWarning.mock.calls).toMatchObject(reason ? [[{ message: expect.stringContaining(reason) }]] : [])
})

test('a holder with the default lease waits only for the first worker', async () => {
  expect(client.whenReady(track({ ttlMs: 30_000 }))).toBeInstanceOf(Promise)
  await proveWorker()
  expect(client.whenReady(track({ ttlMs: 30_000 }))).toBeUndefined()
})

test.each([
  ['it exited unexpectedly', () => crashWorker(4)],
  ['it has not loaded its driver within 30000 ms', () => clock.advance(31_000)],
])('holders are refused until a worker has run: %s', async (reason, fail) => {
  const refused = client.whenReady(track({ ttlMs: 30_000 }))?.catch((error) => error)
  await fail()
  expect(await refused).toMatchObject({ code: 'LOCK_OPTION', message: expect.stringContaining(reason) })

  const ready = client.whenReady(track())
  expect(readMessages()).toContain('load')
  workers.at(-1)!.emit('message', 'loaded')
  await ready
  expect(onWarning).not.toHaveBeenCalled()
})

test('holders keep waiting through a restart, and each worker is asked once to load its driver', async () => {
  const onReady = vi.fn()
  const ready = Promise.all([track(), track()].map((lease) => Promise.resolve(client.whenReady(lease)).then(onReady)))
  expect(readMessages().filter((message) => message === 'load')).toHaveLength(1)
  crashWorker(1)
  expect(readMessages()).toContain('load')
  workers[0]!.emit('message', 'loaded')
  await clock.advance(1_000)
  expect(onReady).not.toHaveBeenCalled()
  workers[1]!.emit('message', 'loaded')
  await ready
})

test('a holder waits again after an idle worker was stopped', async () => {
  workers[0]!.emit('message', 'loaded')
  client.untrack('s.1')
  await clock.advance(120_000)
  expect(client.whenReady(track())).toBeInstanceOf(Promise)
  expect(workers).toHaveLength(2)
})

test('the wait counts toward neither maxHoldMs nor minHoldMs', async () => {
  const lease = track({ maxHoldMs: 8_000, minHoldMs: 2_000 })
  const ready = client.whenReady(lease)
  await clock.advance(9_000)
  expect(lease.renewalTtlMs()).toBe(5_000)
  workers[0]!.emit('message', 'loaded')
  await ready
  expect(lease.keepMs).toBe(2_000)
  expect(readMessages().at(-1)).toMatchObject({ endsMs: clock.now() + 8_000 })
})

test.each([
  ['it has closed its store', () => workers[0]!.emit('message', 'closed')],
  ['one second has passed', () => clock.advance(1)],
])('close() asks a started worker to close its store, and terminates it when %s', async (_, end) => {
  const onExit = vi.fn()
  workers[0]!.on('exit', onExit).emit('message', 'started')
  const closing = client.close()
  expect(readMessages().at(-1)).toBe('close')
  await clock.advance(999)
  expect(onExit).not.toHaveBeenCalled()
  await end()
  await closing
  expect(onExit).toHaveBeenCalledOnce()
})
