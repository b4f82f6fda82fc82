import { expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { FakeStore, flushPromises } from '../../support/store/fake-store.js'

const TTL_MS = 3_000

test.each([1.2, 1.5, 2, 5.5])('holds a lock for the full maxHoldMs (%d times ttlMs) even after a verification', async (leases) => {
  const clock = new FakeClock()
  const store = Object.assign(new FakeStore(), { clock })
  let validUntilMs = clock.now() + TTL_MS
  store.autoReply('acquire', () => ({ status: 'granted', fencingToken: 1, validUntilMs }))
  store.autoReply('release', () => ({ status: 'absent' }))
  // As in a real store, a renewal never shortens a lease.
  store.autoReply('renew', (_name, _id, ttlMs) => {
    validUntilMs = Math.max(validUntilMs, clock.now() + ttlMs)
    return { status: 'held', validUntilMs }
  })
  const locksmith = createLocksmith({ store })
  const lock = await locksmith.acquire('k', { ttlMs: TTL_MS, maxHoldMs: leases * TTL_MS })
  store.listener?.changed(`${store.session}.1`)
  await flushPromises()
  await clock.advance(leases * TTL_MS - 100)
  expect(lock.state).toBe('held')
  await clock.advance(100)
  expect(lock.state).toBe('lost')
  await locksmith.close()
})
