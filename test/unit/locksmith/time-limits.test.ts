import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { EXCLUSIVE } from '../../../src/locks/mutex.js'
import { Subscription } from '../../../src/locksmith/subscription.js'
import {
  acquireLock,
  clock,
  FIRST_TOKEN,
  grantedReply,
  heldReply,
  lockManager,
  startAcquire,
  store,
  waitingReply,
} from '../../support/acquire/lock-manager-fixture.js'
import { flushPromises, unreachableFailure } from '../../support/store/fake-store.js'
import { TTL_MS } from '../../support/store/lock-manager.js'

// The documented limits hold at whichever request the store stops responding.

const recordReply = () => void Object.assign(store, { lastReplyAtMs: clock.now() })
beforeEach(recordReply)

/** Resolves to the promise's result or error after this time, or to `pending`. */
async function getOutcomeAfter(delayMs: number, promise: Promise<unknown>): Promise<unknown> {
  const outcome = promise.catch((error) => error.code ?? error)
  await clock.advance(delayMs)
  return Promise.race([outcome, flushPromises().then(() => 'pending')])
}

describe.each([
  ['the verification of a force-released holder', ['a'], 1, true],
  ['the second of two names', ['a', 'b'], 1, false],
  ['the token of two names', ['a', 'b'], 2, false],
])('a request that awaits %s', (_, names, grantCount, hasHolder) => {
  async function start(options: object) {
    if (hasHolder) await acquireLock()
    const acquiring = lockManager.acquire(names, EXCLUSIVE, options)
    await flushPromises()
    for (let i = 1; i <= grantCount; i++) await store.take('acquire').reply({ ...grantedReply(), fencingToken: FIRST_TOKEN + 5_000 * i })
    return { acquiring }
  }

  test.each([500, 0])('rejects soon after a waitMs of %i', async (waitMs) => {
    expect(await getOutcomeAfter(3_000, (await start({ waitMs })).acquiring)).toBe('LOCK_UNAVAILABLE')
    expect(store.pending).toContain('release')
  })

  test('rejects when its signal aborts', async () => {
    const controller = new AbortController()
    const { acquiring } = await start({ signal: controller.signal })
    controller.abort('enough')
    expect(await getOutcomeAfter(hasHolder ? 0 : 1_000, acquiring)).toBe('enough')
  })
})

test('an aborted request for two names does not wait again for its rollback after a pause', async () => {
  const controller = new AbortController()
  const acquiring = lockManager.acquire(['a', 'b'], EXCLUSIVE, { signal: controller.signal })
  await flushPromises()
  await store.take('acquire').reply(grantedReply())
  controller.abort('enough')
  expect(await getOutcomeAfter(900, acquiring)).toBe('pending')
  // The time passes, and no timer fires.
  Object.assign(clock, { nowMs: clock.now() + 3_000 })
  expect(await getOutcomeAfter(1, acquiring)).toBe('enough')
})

test('a single attempt ends after two seconds without any reply, and its late grant is released', async () => {
  const acquiring = lockManager.acquire('a', EXCLUSIVE, {}, true)
  await clock.advance(1_500)
  recordReply()
  expect(await getOutcomeAfter(1_999, acquiring)).toBe('pending')
  expect(await getOutcomeAfter(1, acquiring)).toBe('LOCK_UNAVAILABLE')
  await store.take('acquire').reply(grantedReply())
  expect(store.pending).toEqual(['release'])
})

test('a single attempt does not start over when the verification of a force-released holder times out', async () => {
  await acquireLock()
  const outcome = lockManager.acquire('a', EXCLUSIVE, {}, true).catch((error) => error.code)
  await flushPromises()
  await store.take('acquire').reply({ ...grantedReply(), fencingToken: FIRST_TOKEN + 5_000 })
  await clock.advance(1_900)
  await store.take('renew').fail(unreachableFailure())
  expect(await getOutcomeAfter(100, outcome)).toBe('LOCK_UNAVAILABLE')
})

test.each([
  ['fails in an outage', unreachableFailure()],
  ['times out', undefined],
])('a single attempt does not start over when the renewal of a late grant %s', async (_, lastError) => {
  const acquiring = lockManager.acquire('a', EXCLUSIVE, {}, true)
  const outcome = acquiring.catch((error) => error.code)
  await flushPromises()
  await store.take('acquire').reply({ ...grantedReply(), validUntilMs: clock.now() + TTL_MS / 2 })
  await clock.advance(1_500)
  Object.assign(store, { lastError })
  await store.take('renew').fail(unreachableFailure())
  expect(await getOutcomeAfter(500, outcome)).toBe('LOCK_UNAVAILABLE')
  expect(store.pending).toEqual(['release'])
})

test('a single attempt gives an idle store time to reconnect', async () => {
  await clock.advance(60_000)
  const entry = startAcquire({ waitMs: 0 })
  await clock.advance(6_000)
  await store.take('acquire').reply(grantedReply())
  expect(entry.lock?.state).toBe('held')
})

test('release() resolves after five seconds', async () => {
  const releasing = (await acquireLock()).release()
  expect(await getOutcomeAfter(4_999, releasing)).toBe('pending')
  expect(await getOutcomeAfter(1, releasing)).toEqual({ released: false, reason: 'lost' })
})

test('release() keeps its limit while close() waits for the connections', async () => {
  const releasing = (await acquireLock()).release()
  vi.spyOn(Subscription.prototype, 'close').mockReturnValueOnce(new Promise(() => {}))
  await clock.advance(3_700)
  void lockManager.close()
  expect(await getOutcomeAfter(1_300, releasing)).toEqual({ released: false, reason: 'lost' })
})

test('close() does not wait longer because an earlier release has timed out', async () => {
  void (await acquireLock()).release()
  store.take('release')
  await acquireLock()
  await clock.advance(4_500)
  Object.assign(store, { lastError: unreachableFailure() })
  expect(await getOutcomeAfter(1_500, lockManager.close())).toBeUndefined()
})

test('a renewal that the store applies late does not extend a lease beyond maxHoldMs', async () => {
  const lock = await acquireLock({ maxHoldMs: 1.2 * TTL_MS })
  await clock.advance(0.8 * TTL_MS)
  const renewal = store.take('renew')
  await renewal.reply(heldReply(renewal.args[2]))
  expect(lock.remainingMs).toBeGreaterThan(0.3 * TTL_MS)
  expect(lock.remainingMs).toBeLessThan(0.4 * TTL_MS)
})

test('a jump of the wall clock just before a single attempt does not fail it', async () => {
  const jumpedAtMs = clock.now()
  Object.assign(clock, { missedMs: (sinceMs: number) => (sinceMs < jumpedAtMs ? 3_600_000 : 0) })
  const entry = startAcquire({ waitMs: 0 })
  await flushPromises()
  await store.take('acquire').reply({ ...grantedReply(), validUntilMs: clock.now() + TTL_MS - 3 })
  expect(entry.lock?.state).toBe('held')
})

test('a jump of the wall clock during a single attempt repeats its request', async () => {
  const entry = startAcquire({ waitMs: 0 })
  await clock.advance(1)
  const jumpedAtMs = clock.now()
  Object.assign(clock, { missedMs: (sinceMs: number) => (sinceMs < jumpedAtMs ? 3_600_000 : 0) })
  await store.take('acquire').reply({ ...grantedReply(), validUntilMs: clock.now() + TTL_MS - 1 })
  expect(entry.lock).toBeUndefined()
  await store.take('acquire').reply(grantedReply())
  expect(entry.lock?.state).toBe('held')
})

test('a waiter that rarely polls is warned two seconds after the connection is lost', async () => {
  const warn = vi.spyOn(lockManager.warnings, 'warn').mockReturnValue()
  onTestFinished(() => warn.mockRestore())
  startAcquire()
  await flushPromises()
  await store.take('acquire').reply({ ...waitingReply(), pollMultiplier: 5 })
  store.listener?.disconnected(new Error('connection lost'))
  await clock.advance(2_000)
  expect(warn).toHaveBeenCalledWith('UNREACHABLE', expect.stringContaining('connection lost'), 'a')
})
