import { describe, expect, test, vi } from 'vitest'
import type { HeldLock } from '../../../src/locks/held-lock.js'
import { EXCLUSIVE } from '../../../src/locks/mutex.js'
import type { AcquireOptions } from '../../../src/options/acquire.js'
import {
  acquireAndHandOff,
  acquireLock,
  acquireWithWaiter,
  clock,
  FIRST_TOKEN,
  grantedReply,
  heldReply,
  lockManager,
  replaceFixture,
  sharedGrantId,
  startAcquire,
  store,
  waitingReply,
} from '../../support/acquire/lock-manager-fixture.js'
import { expectNoTimer } from '../../support/lease/timers.js'
import { flushPromises, unreachableFailure } from '../../support/store/fake-store.js'
import { createLockManagerFixture, TTL_MS } from '../../support/store/lock-manager.js'

/** Handoff between the claims of one process, as seen through the lock handles. */

describe('release()', () => {
  test('hands the lock off to a local waiter with a larger token and without a request', async () => {
    const { first, second } = await acquireAndHandOff()
    expect([first.state, second.state]).toEqual(['released', 'held'])
    expect([first.fencingToken, second.fencingToken]).toEqual([FIRST_TOKEN, FIRST_TOKEN + 1])
    expect(first.signal.aborted).toBe(false)
    expect(store.pending).toEqual([])
  })

  test('of a multi-name lock does not hand a name off below the combined token, and sends that token to the store', async () => {
    const acquiring = lockManager.acquire(['a', 'b'], EXCLUSIVE, {})
    await flushPromises()
    await store.take('acquire').reply(grantedReply())
    await clock.advance(1)
    // The tokens can differ: another server's clock may be ahead, and the tokens of a shared grant fall behind over time.
    await store.take('acquire').reply({ ...grantedReply(), fencingToken: FIRST_TOKEN + 5_000 })
    await store.take('renew').reply(heldReply(0))
    const multiLock = await acquiring
    const next = startAcquire()
    await flushPromises()
    await store.take('acquire').reply(waitingReply())
    expect(multiLock.fencingToken).toBe(FIRST_TOKEN + 5_000)
    const releasing = multiLock.release()
    const requests = [store.take('release'), store.take('release')]
    expect(requests.map(({ args: [name, , options] }) => [name, options?.fencingToken])).toEqual([
      ['b', undefined],
      ['a', FIRST_TOKEN + 5_000],
    ])
    for (const request of requests) await request.reply({ status: 'released' })
    await releasing
    expect(next.lock).toBeUndefined()
  })

  test('by the last local holder sends the last token to the store', async () => {
    const { second } = await acquireAndHandOff()
    const releasing = second.release()
    const request = store.take('release')
    expect(request.args).toEqual(['a', sharedGrantId(), { fencingToken: FIRST_TOKEN + 1 }])
    await request.reply({ status: 'released' })
    await expect(releasing).resolves.toEqual({ released: true })
    await expectNoTimer(clock)
    expect(store.pending).toEqual([])
  })

  test('sends the last token even if minHoldMs keeps the name locked', async () => {
    const { second } = await acquireAndHandOff({ minHoldMs: 1 })
    void second.release()
    expect(store.take('release').args[2]).toEqual({ keepMs: 1, fencingToken: FIRST_TOKEN + 1 })
  })

  test('hands the lock off only after minHoldMs has elapsed', async () => {
    const { first, entry } = await acquireWithWaiter({ minHoldMs: 1_000 })
    await clock.advance(999)
    void first.release()
    await flushPromises()
    expect(entry.lock).toBeUndefined()
    expect(store.take('release').args).toEqual(['a', sharedGrantId(), { keepMs: 1 }])

    replaceFixture(createLockManagerFixture())
    const secondRun = await acquireWithWaiter({ minHoldMs: 1_000 })
    await clock.advance(1_000)
    void secondRun.first.release()
    await flushPromises()
    expect(secondRun.entry.lock?.state).toBe('held')
  })

  test('does not hand off after serialize(), because another process may use the grant id', async () => {
    const { first, entry } = await acquireWithWaiter()
    first.serialize()
    await store.take('renew').reply({ status: 'held', validUntilMs: clock.now() + 30_000 })
    await clock.advance(1)
    void first.release()
    await flushPromises()
    expect(entry.lock).toBeUndefined()
    expect(store.take('release').args).toEqual(['a', sharedGrantId(), undefined])
  })

  test('does not hand off while the state is unknown', async () => {
    const { first, entry } = await acquireWithWaiter()
    // A reconnect causes a renewal while the grant is still young enough for a handoff.
    await clock.advance(1)
    store.listener?.restored()
    for (const method of store.pending) await store.take(method).fail(unreachableFailure())
    expect(first.state).toBe('unknown')
    void first.release()
    await flushPromises()
    expect(entry.lock).toBeUndefined()
    expect(store.pending).toContain('release')
  })

  test('does not hand off a lost lock', async () => {
    const { first, entry } = await acquireWithWaiter({ autoExtend: false })
    store.autoReply('acquire', waitingReply)
    await clock.advance(TTL_MS)
    expect(first.state).toBe('lost')
    await first.release()
    await flushPromises()
    expect(entry.lock).toBeUndefined()
    expect(store.take('release').args).toEqual(['a', sharedGrantId(), undefined])
  })

  test('by a previous holder does not affect the current holder', async () => {
    const { first, second } = await acquireAndHandOff()
    await expect(first.release()).resolves.toEqual({ released: false, reason: 'already released' })
    await clock.advance(TTL_MS / 8)
    await first[Symbol.asyncDispose]()
    expect(store.pending).toEqual([])
    expect(second.state).toBe('held')
  })

  test.each<[string, () => AcquireOptions]>([
    ['a different ttlMs', () => ({ ttlMs: 5_000 })],
    ['a maxHoldMs shorter than the lease', () => ({ maxHoldMs: 5_000 })],
  ])('sends a request instead of handing off if the next waiter has %s', async (_, options) => {
    const { first, entry } = await acquireWithWaiter({}, options())
    await clock.advance(1)
    void first.release()
    await flushPromises()
    expect(entry.lock).toBeUndefined()
    expect(store.take('release').args).toEqual(['a', sharedGrantId(), undefined])
  })
})

describe('close()', () => {
  test('rejects waiters and releases held locks instead of handing them off', async () => {
    const { first, entry } = await acquireWithWaiter()
    await clock.advance(1)
    const closing = lockManager.close()
    await flushPromises()
    expect(entry).toMatchObject({ lock: undefined, error: { code: 'LOCK_CLOSED' } })
    expect(first.state).toBe('released')
    const ids = []
    while (store.pending.length > 0) {
      const request = store.take('release')
      ids.push(request.args[1])
      await request.reply({ status: 'released' })
    }
    expect(ids.sort()).toEqual([`${store.session}.1`, `${store.session}.2`])
    await closing
    await expectNoTimer(clock)
    expect(store.pending).toEqual([])
  })

  test.each([0, 1, 2, 3, 4, 5, 6])('releases a lock that was handed off %d microtasks earlier', async (microtasks) => {
    const { first, entry } = await acquireWithWaiter()
    store.autoReply('release', () => ({ status: 'released' }))
    const releases = vi.spyOn(store, 'release')
    await clock.advance(1)
    void first.release()
    for (let i = 0; i < microtasks; i++) await Promise.resolve()
    await lockManager.close()
    await flushPromises()
    expect(releases.mock.calls).toContainEqual(['a', sharedGrantId(), { fencingToken: FIRST_TOKEN + 1 }])
    expect([entry.lock?.state ?? entry.error?.code, clock.pending]).toEqual([expect.stringMatching(/released|LOCK_CLOSED/), 0])
  })

  test('releases a lock whose handoff was deferred to the next event loop tick', async () => {
    const first = await acquireLock()
    const entries = Array.from({ length: 40 }, () => startAcquire())
    await flushPromises()
    await store.take('acquire').reply(waitingReply())
    let nowMs = clock.now()
    vi.spyOn(clock, 'now').mockImplementation(() => nowMs)
    // Hands off within one tick until the throttle defers a handoff.
    let holder: HeldLock | undefined = first
    let count = 0
    while (holder !== undefined) {
      nowMs += 0.01
      void holder.release()
      for (let i = 0; i < 10; i++) await Promise.resolve()
      holder = entries[count]?.lock
      count += 1
    }
    expect(count).toBe(33)
    store.autoReply('release', () => ({ status: 'released' }))
    const releases = vi.spyOn(store, 'release')
    await lockManager.close()
    expect(releases.mock.calls.map(([, id]) => id)).toContain(sharedGrantId())
    expect(entries[32]?.error).toMatchObject({ code: 'LOCK_CLOSED' })
  })
})
