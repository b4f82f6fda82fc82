import { beforeEach, expect, test, vi } from 'vitest'
import { type Listed, Renewer, type Report } from '../../../src/lease/renewer.js'
import { FakeClock, settled } from '../../../src/testing/fake-clock.js'
import { FakeStore, unreachable } from '../../support/store/fake-store.js'

/** RenewalWorker: renews leases on behalf of the main thread, whose event loop may be blocked. */

const TTL_MS = 9_000
/** The worker starts to watch a lock after it has been held this long. */
const WATCH_AFTER_MS = 1_000
/** Half a lease before the deadline, which is the 100 ms safety margin before expiry. */
const OVERDUE_MS = TTL_MS / 2 - 100

let clock: FakeClock
let store: FakeStore
let reports: Report[]
let worker: Renewer

beforeEach(() => {
  clock = new FakeClock()
  store = new FakeStore()
  reports = []
  worker = new Renewer(store, 's', clock, (report) => reports.push(report))
})

const createEntry = (overrides: Partial<Listed> = {}): Listed => {
  const validUntilMs = clock.now() + TTL_MS
  return { id: 's.1', name: 'a', ttlMs: TTL_MS, validUntilMs, endsMs: Number.POSITIVE_INFINITY, minReplicas: undefined, ...overrides }
}
const held = () => ({ status: 'held' as const, validUntilMs: clock.now() + TTL_MS })

test('opens no connection for a lock that is released quickly', async () => {
  const listen = vi.spyOn(store, 'listen')
  worker.list(createEntry())
  await clock.advance(WATCH_AFTER_MS - 1)
  worker.leave('s.1')
  await clock.advance(TTL_MS)
  expect(listen).not.toHaveBeenCalled()
  expect(store.open).toEqual([])
})

test('does not renew a lease that the main thread renews in time', async () => {
  worker.list(createEntry())
  await clock.advance(WATCH_AFTER_MS)
  // The worker verifies the lock once, because it may have missed notifications before it subscribed.
  expect(store.take('renew').args).toEqual(['a', 's.1', 1, undefined, undefined])
  for (let count = 0; count < 5; count++) {
    await clock.advance(TTL_MS / 3 - WATCH_AFTER_MS / 5)
    worker.list(createEntry())
  }
  expect(store.open).toEqual([])
})

test('renews an overdue lease repeatedly and reports each renewal', async () => {
  worker.list(createEntry({ minReplicas: 1 }))
  store.answer('renew', held)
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
  worker.list(createEntry())
  const renew = vi.spyOn(store, 'renew').mockRejectedValue(unreachable())
  await clock.advance(TTL_MS)
  const attempts = renew.mock.calls.length
  expect(attempts).toBeGreaterThan(3)
  await clock.advance(10 * TTL_MS)
  expect(renew).toHaveBeenCalledTimes(attempts)
  expect(reports).toContainEqual({ id: 's.1', problem: unreachable().message })
  expect(reports.filter(({ problem }) => problem === undefined)).toEqual([])
})

test('does not renew beyond maxHoldMs', async () => {
  store.answer('renew', (_name, _id, ttlMs) => ({ status: 'held', validUntilMs: clock.now() + ttlMs }))
  const endsMs = clock.now() + TTL_MS + 500
  worker.list(createEntry({ endsMs }))
  await clock.advance(10 * TTL_MS)
  expect(reports.map(({ renewed }) => renewed?.validUntilMs)).toEqual([endsMs])
})

test('reports a force-released lock immediately and stops renewing it', async () => {
  worker.list(createEntry())
  await clock.advance(WATCH_AFTER_MS)
  await store.take('renew').reply(held())
  expect(reports).toEqual([])
  store.listener?.changed('s.1')
  await store.take('renew').reply({ status: 'lost' })
  expect(reports).toEqual([{ id: 's.1' }])
  await clock.advance(10 * TTL_MS)
  expect(store.open).toEqual([])
})

test('ignores a reply that arrives after the release', async () => {
  worker.list(createEntry())
  await clock.advance(WATCH_AFTER_MS)
  const renewal = store.take('renew')
  worker.leave('s.1')
  await renewal.reply({ status: 'lost' })
  await settled()
  expect(reports).toEqual([])
})
