import { expect, test } from 'vitest'
import type { SingleHeldLock } from '../../../src/locks/held-lock.js'
import { acquireLock, clock, grantedReply, sharedGrantId, startAcquire, store } from '../../support/acquire/lock-manager-fixture.js'
import { flushPromises, unreachableFailure } from '../../support/store/fake-store.js'

// `release()` gives up after five seconds, and the attempts continue in the background. A hundredth of the delay allows for clock drift.
test('each attempt of a release has the rest of minHoldMs and of the time for which its result is cached', async () => {
  const lock = (await acquireLock({ ttlMs: 1_000, minHoldMs: 100 })) as SingleHeldLock
  const extending = lock.extend(30_000)
  await store.take('renew').reply({ status: 'held', validUntilMs: clock.now() + 30_000 })
  await extending
  const releasedAtMs = clock.now()
  void lock.releaseWithResult({ text: 'done', keepMs: 60_000 })
  for (let elapsedMs = 0; elapsedMs < 8_000; elapsedMs = clock.now() - releasedAtMs) {
    const attempt = store.take('release')
    const near = (keepMs: number) => expect.toSatisfy((ms) => ms >= keepMs && ms <= keepMs + 12)
    const remaining = (keepMs: number) => near(Math.max(0, keepMs - 0.99 * elapsedMs))
    expect(attempt.args[2]).toEqual({ keepMs: remaining(100), outcome: { text: 'done', keepMs: remaining(60_000) } })
    await attempt.fail(unreachableFailure())
    while (store.pending.length === 0) await clock.advance(10)
  }
})

test('a cancellation after the release repeats the rest of minHoldMs', async () => {
  const entry = startAcquire({ minHoldMs: 500 })
  await flushPromises()
  const request = store.take('acquire')
  store.listener?.granted(sharedGrantId(), grantedReply())
  await flushPromises()
  void entry.lock?.release()
  expect(store.take('release').args[2]).toEqual({ keepMs: 500 })
  await clock.advance(100)
  await request.fail(unreachableFailure())
  expect(store.take('release').args[2]).toEqual({ keepMs: 401, withdraw: true })
})

test('a released lock keeps its token, even if the store then confirms a larger one', async () => {
  const lock = (await acquireLock()) as SingleHeldLock
  const { fencingToken } = lock
  const raising = lock.raiseToken(fencingToken + 5)
  void lock.release()
  await store.take('renew').reply({ status: 'held', validUntilMs: clock.now() + 1 })
  await raising
  expect(lock.fencingToken).toBe(fencingToken)
})
