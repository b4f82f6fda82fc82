// A holder that does not read its signal keeps running after a loss, so other processes must wait for it.

import { expect, test } from 'vitest'
import { LeaseManager } from '../../../src/lease/lease-manager.js'
import { LossVerifier } from '../../../src/lease/loss-verifier.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'
import { FakeStore } from '../../support/store/fake-store.js'
import { createContext } from '../../support/store/lock-manager.js'

const TTL_MS = 30_000
const ID = 'session.1'
const isOnServer = (name: string) => name === 'a'

/** Holds a lock with a fixed lease, which the store has lost. */
function setUp() {
  const clock = new FakeClock()
  const store = new FakeStore()
  store.autoReply('renew', () => ({ status: 'lost' }))
  const leaseManager = new LeaseManager(createContext(store, clock), { onMissing: (lease) => verifier.awaitHolders(lease) })
  const verifier: LossVerifier = new LossVerifier(leaseManager, clock)

  const terms = { name: 'a', claimId: ID, info: '', ttlMs: TTL_MS, autoExtend: false, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  const handle = leaseManager.open(terms, { sharedGrant: createSharedGrant(clock.now(), { id: ID, ttlMs: TTL_MS }), fencingToken: 7 })
  return { clock, verifier, handle }
}

test('a lost lock is not verified until its holder has released it', async () => {
  const { verifier, handle } = setUp()
  expect(await verifier.verifyLocks(isOnServer)).toBe(false)
  expect([handle.state, verifier.holdsLocks(isOnServer)]).toEqual(['lost', true])

  handle.markReleased()
  expect([await verifier.verifyLocks(isOnServer), verifier.holdsLocks(isOnServer)]).toEqual([true, false])
})

test('a holder that never releases a lost lock is awaited until the end of its lease', async () => {
  const { clock, verifier, handle } = setUp()
  const { remainingMs } = handle
  await verifier.verifyLocks(isOnServer)
  await clock.advance(remainingMs - 1)
  expect(await verifier.verifyLocks(isOnServer)).toBe(false)
  await clock.advance(1)
  expect(await verifier.verifyLocks(isOnServer)).toBe(true)
})

test('the holder of a lost lock does not delay another server', async () => {
  const { verifier } = setUp()
  await verifier.verifyLocks(isOnServer)
  expect(await verifier.verifyLocks((name) => !isOnServer(name))).toBe(true)
})
