import { describe, expect, test, vi } from 'vitest'
import { SingleHeldLock } from '../../../src/locks/held-lock.js'
import type { AcquireOptions } from '../../../src/options/acquire.js'
import {
  clock,
  FIRST_TOKEN,
  grantedReply,
  heldReply,
  lockManager,
  sharedGrantId,
  startAcquire,
  store,
  waitingReply,
} from '../../support/acquire/lock-manager-fixture.js'
import { flushPromises, unreachableFailure } from '../../support/store/fake-store.js'
import { TTL_MS } from '../../support/store/lock-manager.js'

/** Starts a claim that waits, and pushes a grant with a sixth of its lease. */
async function pushShortGrant(options?: AcquireOptions) {
  const entry = startAcquire(options)
  await flushPromises()
  await store.take('acquire').reply(waitingReply())
  store.listener?.granted(sharedGrantId(), { fencingToken: FIRST_TOKEN, validUntilMs: clock.now() + TTL_MS / 6 })
  await flushPromises()
  return { entry, renewal: store.take('renew') }
}

/** Delivers a reply after a delay. Its lease counts from before the delay. */
async function replyLate(request: { reply(reply: never): Promise<void> }, reply: object, delayMs: number): Promise<void> {
  await clock.advance(delayMs)
  await request.reply(reply as never)
}

test('a grant that is pushed during a poll yields to the reply, which may have a later token', async () => {
  const entry = startAcquire()
  await flushPromises()
  await store.take('acquire').reply(waitingReply())
  await clock.advance(store.checkEveryMs * 1.5)
  const poll = store.take('acquire')
  store.listener?.granted(sharedGrantId(), { fencingToken: FIRST_TOKEN, validUntilMs: clock.now() + TTL_MS })
  await poll.reply({ ...grantedReply(), fencingToken: 2 * FIRST_TOKEN })
  expect(entry.lock?.fencingToken).toBe(2 * FIRST_TOKEN)
})

describe('a lock with a short lease', () => {
  test.each([{}, { autoExtend: false }, { maxHoldMs: TTL_MS }])('is renewed before the caller receives it: %o', async (options) => {
    const { entry, renewal } = await pushShortGrant(options)
    expect([entry.lock, renewal.args[2]]).toEqual([undefined, TTL_MS])
    await renewal.reply(heldReply())
    expect(entry.lock?.remainingMs).toBeGreaterThan(0.98 * TTL_MS)
  })

  test.each(['lost', 'unreachable'])('is released and acquired again if the renewal fails: %s', async (reason) => {
    const { entry, renewal } = await pushShortGrant()
    await (reason === 'lost' ? renewal.reply({ status: 'lost' }) : renewal.fail(unreachableFailure()))
    expect(store.take('release').args[1]).toBe(sharedGrantId())
    await store.take('acquire').reply({ ...grantedReply(), fencingToken: 2 * FIRST_TOKEN })
    expect(entry.lock?.fencingToken).toBe(2 * FIRST_TOKEN)
  })

  test('is released if the signal aborts during the renewal', async () => {
    const controller = new AbortController()
    const { entry } = await pushShortGrant({ signal: controller.signal })
    controller.abort('enough')
    await flushPromises()
    expect([entry.error, store.pending]).toEqual(['enough', ['release']])
  })

  test('is released if waitMs elapses during the renewal', async () => {
    const { entry } = await pushShortGrant({ waitMs: 2_000 })
    await clock.advance(1_999)
    expect(entry.error).toBeUndefined()
    await clock.advance(251)
    expect(entry.error?.code).toBe('LOCK_UNAVAILABLE')
    expect(store.take('release').args[1]).toBe(sharedGrantId())
  })

  test('is not delivered after the drainMs of close()', async () => {
    const { entry, renewal } = await pushShortGrant()
    const closing = lockManager.close(100)
    await clock.advance(100)
    await renewal.reply(heldReply())
    await store.take('release').reply({ status: 'released' })
    await closing
    expect(entry.error?.code).toBe('LOCK_CLOSED')
  })
})

test.each([0.4, 0.6])('a process whose replies take %d of the lease starts with a full lease', async (fraction) => {
  const delayMs = fraction * TTL_MS
  const entry = startAcquire({ waitMs: 0 })
  await flushPromises()
  await replyLate(store.take('acquire'), grantedReply(), delayMs)
  for (const leaseMs of [TTL_MS, TTL_MS + delayMs]) {
    const renewal = store.take('renew')
    expect([entry.lock, renewal.args[2]]).toEqual([undefined, leaseMs])
    await replyLate(renewal, heldReply(leaseMs), delayMs)
  }
  expect(entry.lock?.remainingMs).toBeGreaterThan(0.97 * TTL_MS)
  expect(entry.lock?.remainingMs).toBeLessThan(TTL_MS)
})

test('rejects if the store keeps replying with a short lease', async () => {
  const { entry, renewal } = await pushShortGrant()
  store.autoReply('renew', () => heldReply(TTL_MS / 2))
  await renewal.reply(heldReply(TTL_MS / 2))
  expect([entry.error?.code, store.pending]).toEqual(['LOCK_UNAVAILABLE', ['release']])
})

test('a single attempt is repeated only once', async () => {
  const entry = startAcquire({ waitMs: 0 })
  await flushPromises()
  for (let attempt = 0; attempt < 2; attempt++) {
    await replyLate(store.take('acquire'), grantedReply(), TTL_MS / 2)
    await store.take('renew').reply({ status: 'lost' })
    await store.take('release').reply({ status: 'absent' })
  }
  expect(entry.error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('Increase ttlMs') })
})

test('semaphore holders start in the order of their tokens, although only the first needs a renewal', async () => {
  const tokens: number[] = []
  const start = () =>
    lockManager.acquire(['a'], { mode: 'counted', limit: 2, permits: 1 }, {}).then((lock) => tokens.push(lock.fencingToken))
  void start()
  await flushPromises()
  await store.take('acquire').reply({ ...grantedReply(), validUntilMs: clock.now() + TTL_MS / 6 })
  const renewal = store.take('renew')
  void start()
  await flushPromises()
  await store.take('acquire').reply({ ...grantedReply(), fencingToken: FIRST_TOKEN + 1 })
  expect(tokens).toEqual([])
  await renewal.reply(heldReply())
  expect(tokens).toEqual([FIRST_TOKEN, FIRST_TOKEN + 1])
})

test('a pause just after the check of its lease does not reject the request of an owner', async () => {
  const { entry, renewal } = await pushShortGrant({ owner: 'run 1' })
  const resumedAtMs = clock.now() + 2 * TTL_MS
  vi.spyOn(SingleHeldLock.prototype, 'canStart', 'get').mockImplementationOnce(() => {
    vi.spyOn(clock, 'now').mockReturnValue(resumedAtMs)
    return true
  })
  await renewal.reply(heldReply())
  expect([entry.error, entry.lock?.state]).toEqual([undefined, 'lost'])
})

test('retains nothing for a name after a delayed start', async () => {
  const { renewal } = await pushShortGrant()
  expect(lockManager).toHaveProperty('starter.delayedStarts.size', 1)
  await renewal.reply(heldReply())
  expect(lockManager).toHaveProperty('starter.delayedStarts.size', 0)
})
