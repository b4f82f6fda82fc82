import { expect, test } from 'vitest'
import { clock, grantedReply, heldReply, startAcquire, store } from '../../support/acquire/lock-manager-fixture.js'
import { flushPromises } from '../../support/store/fake-store.js'
import { TTL_MS } from '../../support/store/lock-manager.js'

test('a holder starts with at most ttlMs if the reply to a renewal does not use up its extra time', async () => {
  const delayMs = TTL_MS / 2
  const entry = startAcquire()
  await flushPromises()
  await store.take('acquire').reply({ ...grantedReply(), validUntilMs: clock.now() + TTL_MS / 6 })
  const lateReply = heldReply()
  await clock.advance(delayMs)
  await store.take('renew').reply(lateReply)

  const renewal = store.take('renew')
  expect(renewal.args[2]).toBe(TTL_MS + delayMs)
  await renewal.reply(heldReply(TTL_MS + delayMs))
  expect(entry.lock?.remainingMs).toBeGreaterThan(0.97 * TTL_MS)
  expect(entry.lock?.remainingMs).toBeLessThan(TTL_MS)
})
