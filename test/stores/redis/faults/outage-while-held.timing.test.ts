import { expect, test } from 'vitest'
import { safetyMarginMs } from '../../../../src/util/time/lease-timing.js'
import { abortedBefore, CLIENT_KINDS, getServerExpiryMs, useFaultFixtures } from '../../../support/faults/fixture.js'
import { BLACK_HOLE, CONNECTION_RESET, SERVER_KILLED, SERVER_PAUSED } from '../../../support/faults/outages.js'
import { settles } from '../../../support/util/settles.js'

/**
 * C3, S1: the server becomes unreachable while a lock is held. The state becomes `unknown`, then `lost` at the deadline or `held` again.
 */

const CASES = [
  { outage: SERVER_KILLED, vias: CLIENT_KINDS },
  { outage: SERVER_PAUSED, vias: CLIENT_KINDS.slice(0, 1) },
  { outage: CONNECTION_RESET, vias: CLIENT_KINDS.slice(0, 1) },
  { outage: BLACK_HOLE, vias: CLIENT_KINDS },
]

const openFixture = useFaultFixtures()

for (const { outage, vias } of CASES) {
  const { label, silent, dedicatedServer, begin, end } = outage
  // The failure of a renewal must be detected well before the lease expires.
  const ttlMs = silent ? 6_000 : 4_000

  test.concurrent.for(vias)(`${label}, %s: becomes unknown, then lost at the deadline`, async (via, context) => {
    const fixture = await openFixture(context, dedicatedServer)
    const [locksmith, other] = [await fixture.createLocksmith({ via, ttlMs }), await fixture.createLocksmith({ direct: true })]
    const requestedAtMs = performance.now()
    const lock = await locksmith.acquire(fixture.name)
    const { signal, fencingToken } = lock
    const next = other.acquire(fixture.name)
    const abortedWhenNextAcquired = next.then(() => signal.aborted)
    await fixture.events.waitFor('waiting')

    await begin(fixture)
    await fixture.events.waitFor('unknown')
    const deadlineMs = performance.now() + lock.remainingMs
    // The lease may have been renewed since, and the server replies in whole milliseconds.
    expect(deadlineMs).toBeGreaterThanOrEqual(requestedAtMs + ttlMs - safetyMarginMs(ttlMs) - 1)
    expect(lock.state).toBe('unknown')
    lock.assertHeld()
    expect(signal.aborted).toBe(false)

    const reason = await abortedBefore(signal, getServerExpiryMs(deadlineMs, ttlMs))
    expect(reason).toMatchObject({ code: 'LOCK_LOST', key: fixture.name })
    expect((await fixture.events.waitFor('lost')).atMs).toBeGreaterThanOrEqual(deadlineMs - 0.1)
    expect(lock.state).toBe('lost')
    expect(lock.remainingMs).toBe(0)
    expect(() => lock.assertHeld()).toThrow(reason)
    expect(await settles(lock.release())).toEqual({ released: false, reason: 'lost' })

    await end(fixture)
    expect((await next).fencingToken).toBeGreaterThan(fencingToken)
    expect(await abortedWhenNextAcquired).toBe(true)
    expect(fixture.events.kinds).toEqual(['granted', 'waiting', 'unknown', 'lost', 'granted'])
  })

  test.concurrent.for(vias)(`${label}, %s: becomes unknown, then held again if the server recovers in time`, async (via, context) => {
    const fixture = await openFixture(context, dedicatedServer)
    // Clients wait up to two seconds between connection attempts.
    const leaseMs = silent ? 8_000 : 9_000
    const locksmith = await fixture.createLocksmith({ via, ttlMs: leaseMs })
    const lock = await locksmith.acquire(fixture.name)
    const { signal } = lock

    await begin(fixture)
    await fixture.events.waitFor('unknown')
    await end(fixture)
    const heldEvent = await fixture.events.waitFor('held')
    expect(lock.state).toBe('held')
    expect(lock.remainingMs).toBeGreaterThan(leaseMs / 2 - (performance.now() - heldEvent.atMs))
    expect(signal.aborted).toBe(false)
    expect(await fixture.holders()).toHaveLength(1)
    expect(await lock.release()).toEqual({ released: true })
    expect(fixture.events.kinds).toEqual(['granted', 'unknown', 'held', 'released'])
  })
}

test.concurrent('expires a lease on time even if it is shorter than the request timeout', async (context) => {
  const fixture = await openFixture(context)
  const ttlMs = 1_500
  const locksmith = await fixture.createLocksmith({ ttlMs })
  await fixture.warmUp(locksmith)
  const lock = await locksmith.acquire(fixture.name)
  fixture.proxy.blackHole()
  const deadlineMs = performance.now() + lock.remainingMs
  await abortedBefore(lock.signal, getServerExpiryMs(deadlineMs, ttlMs))
  expect((await fixture.events.waitFor('lost')).atMs).toBeGreaterThanOrEqual(deadlineMs - 0.1)
})
