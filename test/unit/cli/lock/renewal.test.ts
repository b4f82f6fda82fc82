import { describe, expect, onTestFinished, test } from 'vitest'
import { MAX_DURATION_MS } from '../../../../src/checks.js'
import { CommandLeaseRenewer, computeLeaseTerms } from '../../../../src/cli/lock/renewal.js'
import { createLocksmith, type HeldLock } from '../../../../src/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { PausableClock } from '../../../support/util/pausable-clock.js'

/** When a command that runs under a lock is asked to terminate because renewals get no reply. */

const GRACE_MS = 10_000

interface Fixture {
  readonly clock: PausableClock
  readonly store: TestStore
  readonly lock: HeldLock
  readonly renewal: CommandLeaseRenewer
  /** The remaining lease when termination was requested, or undefined if it was not. */
  leftMs: number | undefined
}

/** Acquires a lock and renews it the way `halocksmith run` does. */
async function createFixture(ttlMs?: number, graceMs = GRACE_MS): Promise<Fixture> {
  const clock = new PausableClock()
  const store = new TestStore({ clock })
  const terms = computeLeaseTerms(ttlMs, graceMs)
  const lock = await createLocksmith({ store }).acquire('x', { ttlMs: terms.leaseMs })
  const renewal = new CommandLeaseRenewer(lock, terms, clock)
  expect(await renewal.waitUntilReady()).toBe(true)
  const fixture: Fixture = { clock, store, lock, renewal, leftMs: undefined }
  void renewal.renewUntilStopped().then((isFailing) => {
    if (isFailing) fixture.leftMs = lock.remainingMs
  })
  onTestFinished(async () => {
    renewal.stop()
    await store.reconnect()
    await lock.release()
  })
  return fixture
}

/** Advances to just before the next renewal, the worst time for an outage to begin. */
async function advanceToNextRenewal({ clock, lock }: Fixture): Promise<void> {
  for (let leftMs = lock.remainingMs; ; leftMs = lock.remainingMs) {
    await clock.advance(100)
    if (lock.remainingMs > leftMs) break
  }
  // The next renewal is due after a quarter to a third of --ttl.
  await clock.advance(30_000 / 4)
}

describe('the command', () => {
  test('survives an outage of two thirds of --ttl that begins just before a renewal', async () => {
    const fixture = await createFixture()
    await advanceToNextRenewal(fixture)
    await fixture.store.disconnect()
    await fixture.clock.advance(20_000)
    await fixture.store.reconnect()
    await fixture.clock.advance(120_000)
    expect(fixture).toMatchObject({ leftMs: undefined, lock: { state: 'held' } })
  })

  test.each([
    [undefined, GRACE_MS],
    [1_000, GRACE_MS],
    [15_000, 0],
    [30_000, 30 * 86_400_000],
  ])('is terminated when only the grace period and the time to kill it remain: --ttl %s, --grace %s', async (ttlMs, graceMs) => {
    const fixture = await createFixture(ttlMs, graceMs)
    await fixture.store.disconnect()
    await fixture.clock.advance((ttlMs ?? 30_000) - 500)
    expect(fixture.leftMs).toBeUndefined()
    await fixture.clock.advance(2_000)
    expect(fixture.leftMs).toBeGreaterThan(graceMs + 500)
    expect(fixture.leftMs).toBeLessThanOrEqual(graceMs + 1_000)
  })

  test('is not terminated by the renewal loop when the lock is lost', async () => {
    const fixture = await createFixture()
    await fixture.store.loseLock('x')
    await fixture.clock.advance(60_000)
    expect(fixture).toMatchObject({ leftMs: undefined, lock: { state: 'lost' } })
  })

  test('is not terminated after a possible suspend if the store still has the lock', async () => {
    const fixture = await createFixture()
    await fixture.clock.addGap(35_000)
    await fixture.clock.detectGap()
    await fixture.clock.advance(60_000)
    expect(fixture).toMatchObject({ leftMs: undefined, lock: { state: 'held' } })
  })
})

test('extends a short lease to its full length before the command starts', async () => {
  const clock = new PausableClock()
  const store = new TestStore({ clock })
  const lock = await createLocksmith({ store }).acquire('x', { ttlMs: 5_000 })
  const renewal = new CommandLeaseRenewer(lock, computeLeaseTerms(undefined, GRACE_MS), clock)
  await store.disconnect()
  let hasBegun: boolean | undefined
  const beginning = renewal.waitUntilReady().then((isExtended) => (hasBegun = isExtended))
  await clock.advance(2_000)
  expect(hasBegun).toBeUndefined()
  await store.reconnect()
  await clock.advance(1_000)
  await beginning
  expect({ hasBegun, isWhole: lock.remainingMs > 40_000 }).toEqual({ hasBegun: true, isWhole: true })
  await lock.release()
})

test('does not start the command if the lock is lost before the lease is extended', async () => {
  const clock = new PausableClock()
  const store = new TestStore({ clock })
  const lock = await createLocksmith({ store }).acquire('x', { ttlMs: 5_000 })
  await store.disconnect()
  const beginning = new CommandLeaseRenewer(lock, computeLeaseTerms(undefined, GRACE_MS), clock).waitUntilReady()
  await clock.advance(6_000)
  expect(await beginning).toBe(false)
})

test('accepts durations up to a year, and always tolerates an outage of --ttl', () => {
  for (const [ttlMs, graceMs] of [
    [MAX_DURATION_MS, MAX_DURATION_MS],
    [30_000, MAX_DURATION_MS],
    [MAX_DURATION_MS, 0],
    [20, 0],
  ] as const) {
    const terms = computeLeaseTerms(ttlMs, graceMs)
    expect(terms.leaseMs).toBeLessThanOrEqual(MAX_DURATION_MS)
    expect(terms.leaseMs - terms.reserveMs).toBeGreaterThanOrEqual(ttlMs)
  }
})
