import { expect, test } from 'vitest'
import {
  acquireGrant,
  coordinator,
  createGrant,
  expectIdle,
  grantedReply,
  handOff,
  startClaim,
  store,
  WAIT_FOREVER,
  waitingReply,
} from '../../support/acquire/coordinator-fixture.js'
import { flushPromises } from '../../support/store/fake-store.js'

/** AcquireCoordinator: a listener aborts a claim synchronously when it is reported as waiting. */

function startSelfAbortingClaim() {
  const controller = new AbortController()
  return startClaim({}, { ...WAIT_FOREVER, signal: controller.signal, onWaiting: () => controller.abort() })
}

test('the lock is not handed off to the aborted claim', async () => {
  const sharedGrant = await acquireGrant()
  const aborted = startSelfAbortingClaim()
  const next = startClaim()
  expect(await handOff(sharedGrant)).toBe(false)
  await store.take('acquire').reply(grantedReply())
  expect([aborted.outcome, next.outcome]).toEqual(['rejected', 'resolved'])
  expectIdle()
})

test('a grant that is pushed to the aborted claim does not affect other waiters', async () => {
  const aborted = startSelfAbortingClaim()
  const next = startClaim({ ttlMs: 20_000 })
  const request = store.take('acquire')
  coordinator.onGranted('session.1', createGrant())
  await flushPromises()
  expect(aborted.outcome).toBe('rejected')
  await request.reply(grantedReply())
  await store.take('release').reply({ status: 'released' })
  await store.take('acquire').reply(grantedReply())
  expect(next.outcome).toBe('resolved')
  expectIdle()
})

test('no poll is scheduled for the aborted claim', async () => {
  const aborted = startSelfAbortingClaim()
  await store.take('acquire').reply(waitingReply())
  await store.take('release').reply({ status: 'absent' })
  expect(aborted.outcome).toBe('rejected')
  expectIdle()
})
