import { expect, test } from 'vitest'
import {
  CLIENT_KINDS,
  type ClientKind,
  expectRejection,
  type FaultFixture,
  settlesWithin,
  useFaultFixtures,
} from '../../../support/faults/fixture.js'
import { measureStall } from '../../../support/processes/stall.js'

/** C3: the network drops all packets without an error. Every pending call settles by a local timeout. */

const openFixture = useFaultFixtures()

/** Tolerance for timers that fire late. */
const TOLERANCE_MS = 250
const REQUEST_TIMEOUT_MS = 2_000

/**
 * Resolves to the promise's value, and asserts that it took less than `limitMs`. Stalls do not count, because after a stall a timer can run
 * behind another one that was due later.
 */
async function expectSettledWithin<T>(limitMs: number, promise: Promise<T>): Promise<T> {
  const startedMs = performance.now()
  const { result, stallMs } = await measureStall(() => promise)
  expect(performance.now() - startedMs).toBeLessThan(limitMs + stallMs)
  return result
}

async function createConnectedLocksmith(fixture: FaultFixture, via: ClientKind) {
  const locksmith = await fixture.createLocksmith({ via })
  await fixture.warmUp(locksmith)
  return locksmith
}

test.concurrent.for(CLIENT_KINDS)('%s: rejects with LOCK_UNAVAILABLE when waitMs elapses', async (via, context) => {
  const fixture = await openFixture(context)
  const locksmith = await createConnectedLocksmith(fixture, via)
  fixture.proxy.blackHole()
  const error = await expectSettledWithin(1_000 + TOLERANCE_MS, expectRejection(locksmith.acquire(fixture.name, { waitMs: 1_000 })))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
  const tryError = await expectSettledWithin(REQUEST_TIMEOUT_MS + TOLERANCE_MS, expectRejection(locksmith.tryAcquire(fixture.name)))
  expect(tryError).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
})

test.concurrent('rejects the first acquire after the connect timeout of five seconds', async (context) => {
  const fixture = await openFixture(context)
  fixture.proxy.blackHole()
  const locksmith = await fixture.createLocksmith()
  const error = await expectSettledWithin(5_000 + TOLERANCE_MS, expectRejection(locksmith.acquire(fixture.name, { waitMs: 1_000 })))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
})

test.concurrent('honors a short waitMs even if the server has never responded', async (context) => {
  const fixture = await openFixture(context)
  fixture.proxy.blackHole()
  const locksmith = await fixture.createLocksmith()
  // Let the initial connect timeout elapse.
  await expectRejection(locksmith.acquire(fixture.name, { waitMs: 1 }))
  for (const waitMs of [50, 200]) {
    const startMs = performance.now()
    const error = await expectSettledWithin(waitMs + 1_000, expectRejection(locksmith.acquire(fixture.name, { waitMs })))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('no response') })
    expect(performance.now() - startMs).toBeGreaterThan(waitMs - 1)
  }
})

test.concurrent.for(CLIENT_KINDS)('%s: rejects in-flight and queued claims immediately when their signal aborts', async (via, context) => {
  const fixture = await openFixture(context)
  const holder = await fixture.createLocksmith({ direct: true })
  const lock = await holder.acquire(fixture.name)
  const locksmith = await createConnectedLocksmith(fixture, via)
  const controller = new AbortController()
  const reason = new Error('not any more')
  const queued = expectRejection(locksmith.acquire(fixture.name, { signal: controller.signal }))
  await fixture.events.waitFor('waiting')
  fixture.proxy.blackHole()
  const inFlight = expectRejection(locksmith.acquire(fixture.name, { signal: controller.signal }))
  controller.abort(reason)
  expect(await settlesWithin(50, Promise.all([queued, inFlight]))).toEqual([reason, reason])
  await fixture.proxy.clearFaults()
  await fixture.waitForWaiters(0)
  expect(await lock.release()).toEqual({ released: true })
})

test.concurrent('times out extend(), query() and forceRelease() while a lock is held', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await createConnectedLocksmith(fixture, 'our own connection')
  const lock = await locksmith.acquire(fixture.name, { ttlMs: 10_000 })
  fixture.proxy.blackHole()
  const failures = await expectSettledWithin(
    REQUEST_TIMEOUT_MS + TOLERANCE_MS,
    Promise.all(
      [lock.extend(), locksmith.query(), locksmith.query({ name: fixture.name }), locksmith.forceRelease(fixture.name)].map(
        expectRejection,
      ),
    ),
  )
  for (const error of failures) expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  lock.assertHeld()
})

test.concurrent('resolves release() at most one request timeout after the lease expires', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await createConnectedLocksmith(fixture, 'our own connection')
  const ttlMs = 2_000
  const lock = await locksmith.acquire(fixture.name, { ttlMs })
  fixture.proxy.blackHole()
  expect(await expectSettledWithin(ttlMs + REQUEST_TIMEOUT_MS + TOLERANCE_MS, lock.release())).toEqual({ released: false, reason: 'lost' })
  expect(lock.state).toBe('lost')
})

test.concurrent.for(CLIENT_KINDS)('%s: close() completes, and rejects waiters immediately', async (via, context) => {
  const fixture = await openFixture(context)
  const holder = await fixture.createLocksmith({ direct: true })
  await holder.acquire(fixture.name)
  const locksmith = await createConnectedLocksmith(fixture, via)
  const heldLock = await locksmith.acquire(`mine ${fixture.name}`, { ttlMs: 2_000 })
  const waiting = expectRejection(locksmith.acquire(fixture.name))
  await fixture.events.waitFor('waiting')
  fixture.proxy.blackHole()
  // Two consecutive timeouts of two seconds each.
  const closing = expectSettledWithin(6_000, locksmith.close())
  expect(await settlesWithin(50, waiting)).toMatchObject({ code: 'LOCK_CLOSED' })
  await closing
  expect(heldLock.state).not.toBe('held')
})
