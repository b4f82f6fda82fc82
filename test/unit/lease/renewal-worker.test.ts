import { beforeEach, expect, test, vi } from 'vitest'
import { type RenewalReport, RenewalWorker, type TrackedLease } from '../../../src/lease/renewal-worker.js'
import { FakeClock, flushMicrotasks } from '../../../src/testing/fake-clock.js'
import { FakeStore, unreachableFailure } from '../../support/store/fake-store.js'

/** RenewalWorker: renews leases on behalf of the main thread, whose event loop may be blocked. */

const TTL_MS = 9_000
/** The worker starts to watch a lock after it has been held this long. */
const WATCH_AFTER_MS = 1_000
/** Half a lease before the deadline, which is the 100 ms safety margin before expiry. */
const OVERDUE_MS = TTL_MS / 2 - 100

let clock: FakeClock
let store: FakeStore
let reports: RenewalReport[]
let worker: RenewalWorker

beforeEach(() => {
  clock = new FakeClock()
  store = new FakeStore()
  reports = []
  worker = new RenewalWorker(store, 's', clock, (report) => reports.push(report))
})

const createEntry = (overrides: Partial<TrackedLease> = {}): TrackedLease => {
  const validUntilMs = clock.now() + TTL_MS
  return { id: 's.1', name: 'a', ttlMs: TTL_MS, validUntilMs, endsMs: Number.POSITIVE_INFINITY, minReplicas: undefined, ...overrides }
}
const held = () => ({ status: 'held' as const, validUntilMs: clock.now() + TTL_MS })

test('opens no connection for a lock that is released quickly', async () => {
  const listen = vi.spyOn(store, 'listen')
  worker.track(createEntry())
  await clock.advance(WATCH_AFTER_MS - 1)
  worker.untrack('s.1')
  await clock.advance(TTL_MS)
  expect(listen).not.toHaveBeenCalled()
  expect(store.pending).toEqual([])
})

test('tells the store that it is idle once it has no lock to watch', async () => {
  worker.track(createEntry())
  await clock.advance(WATCH_AFTER_MS)
  expect(store.listener?.isIdle?.()).toBe(false)
  worker.untrack('s.1')
  expect(store.listener?.isIdle?.()).toBe(true)
})

test('does not renew a lease that the main thread renews in time', async () => {
  worker.track(createEntry())
  await clock.advance(WATCH_AFTER_MS)
  // The worker verifies the lock once, because it may have missed notifications before it subscribed.
  expect(store.take('renew').args).toEqual(['a', 's.1', 1, undefined, undefined])
  for (let count = 0; count < 5; count++) {
    await clock.advance(TTL_MS / 3 - WATCH_AFTER_MS / 5)
    worker.track(createEntry())
  }
  expect(store.pending).toEqual([])
})

test('renews an overdue lease repeatedly and reports each renewal', async () => {
  worker.track(createEntry({ minReplicas: 1 }))
  store.autoReply('renew', held)
  const renew = vi.spyOn(store, 'renew')
  await clock.advance(OVERDUE_MS - 10)
  expect(reports).toEqual([])
  await clock.advance(10)
  expect(renew).toHaveBeenLastCalledWith('a', 's.1', TTL_MS, undefined, 1)
  expect(reports).toEqual([{ id: 's.1', renewed: { validUntilMs: clock.now() + TTL_MS, leaseMs: TTL_MS, tookMs: 0 } }])
  await clock.advance(10 * OVERDUE_MS)
  expect(reports).toHaveLength(11)
})

test('reports a failed renewal and retries until the lease expires', async () => {
  worker.track(createEntry())
  const renew = vi.spyOn(store, 'renew').mockRejectedValue(unreachableFailure())
  await clock.advance(TTL_MS)
  const attempts = renew.mock.calls.length
  expect(attempts).toBeGreaterThan(3)
  await clock.advance(10 * TTL_MS)
  expect(renew).toHaveBeenCalledTimes(attempts)
  expect(reports).toContainEqual({ id: 's.1', problem: unreachableFailure().message })
  expect(reports.filter(({ problem }) => problem === undefined)).toEqual([])
})

test('does not renew beyond maxHoldMs', async () => {
  store.autoReply('renew', (_name, _id, ttlMs) => ({ status: 'held', validUntilMs: clock.now() + ttlMs }))
  const endsMs = clock.now() + TTL_MS + 500
  worker.track(createEntry({ endsMs }))
  await clock.advance(10 * TTL_MS)
  expect(reports.map(({ renewed }) => renewed?.validUntilMs)).toEqual([endsMs])
})

test('reports a force-released lock immediately and stops renewing it', async () => {
  worker.track(createEntry())
  await clock.advance(WATCH_AFTER_MS)
  await store.take('renew').reply(held())
  expect(reports).toEqual([])
  store.listener?.changed('s.1')
  await store.take('renew').reply({ status: 'lost' })
  expect(reports).toEqual([{ id: 's.1' }])
  await clock.advance(10 * TTL_MS)
  expect(store.pending).toEqual([])
})

test('ignores a reply that arrives after the release', async () => {
  worker.track(createEntry())
  await clock.advance(WATCH_AFTER_MS)
  const renewal = store.take('renew')
  worker.untrack('s.1')
  await renewal.reply({ status: 'lost' })
  await flushMicrotasks()
  expect(reports).toEqual([])
})

test('renews leases together if they become overdue at most 10 ms apart', async () => {
  for (const laterMs of [0, 10, 11]) worker.track(createEntry({ id: `s.${laterMs}`, validUntilMs: clock.now() + TTL_MS + laterMs }))
  await clock.advance(OVERDUE_MS - 1)
  const renew = vi.spyOn(store, 'renew')
  await clock.advance(1)
  expect(renew.mock.calls.map(([, id]) => id)).toEqual(['s.0', 's.10'])
})

test("reports the store's token for a verification and for a renewal", async () => {
  worker.track(createEntry())
  store.autoReply('renew', () => ({ ...held(), fencingToken: 8 }))
  await clock.advance(OVERDUE_MS)
  expect(reports).toMatchObject([1, TTL_MS].map((leaseMs) => ({ renewed: { leaseMs, fencingToken: 8 } })))
})
