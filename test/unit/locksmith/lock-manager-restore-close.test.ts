import { beforeEach, describe, expect, test, vi } from 'vitest'
import { EXCLUSIVE } from '../../../src/locks/mutex.js'
import { parseSerializedLocks } from '../../../src/locks/serialization.js'
import type { AcquireOptions } from '../../../src/options/acquire.js'
import { flushPromises, unreachableFailure } from '../../support/store/fake-store.js'
import { createLockManagerFixture } from '../../support/store/lock-manager.js'

/** LockManager: restoring serialized locks, and shutdown. */

let { clock, store, lockManager: claims, grantedReply: granted, autoReply: serve } = createLockManagerFixture()

beforeEach(() => {
  ;({ clock, store, lockManager: claims, grantedReply: granted, autoReply: serve } = createLockManagerFixture())
})

describe('restore()', () => {
  const createSerialized = async (names: string[], options: AcquireOptions = {}, heldMs = 0) => {
    const other = createLockManagerFixture({ clock, pid: 2 })
    other.autoReply()
    const lock = await other.lockManager.acquire(names, EXCLUSIVE, { ttlMs: 5_000, ...options })
    await clock.advance(heldMs)
    return lock.serialize()
  }

  test('takes over the lock with its id, token and lease', async () => {
    const serialized = await createSerialized(['a'])
    const restoring = claims.restore(serialized)
    const renewal = store.take('renew')
    expect(renewal.args).toEqual(['a', parseSerializedLocks(serialized)[0]?.id, 5_000, undefined, undefined])
    await renewal.reply({ status: 'held', validUntilMs: clock.now() + 5_000 })
    const lock = await restoring
    expect(lock).toMatchObject({ name: 'a', fencingToken: 7, state: 'held', remainingMs: 4_940 })
    // A restored lock has no in-doubt request, so the release cancels nothing. Its token may come from a handoff, so it is reported.
    void lock.release()
    expect(store.take('release').args).toEqual(['a', parseSerializedLocks(serialized)[0]?.id, { fencingToken: 7 }])
    expect(store.pending).toEqual([])
  })

  test('honors the original maxHoldMs and minHoldMs', async () => {
    const serialized = await createSerialized(['a'], { maxHoldMs: 4_000, minHoldMs: 3_000 }, 1_000)
    const restoring = claims.restore(serialized)
    const renewal = store.take('renew')
    expect(renewal.args[2]).toBe(3_000)
    await renewal.reply({ status: 'held', validUntilMs: clock.now() + 3_000 })
    const lock = await restoring
    expect(lock.remainingMs).toBe(2_960)
    void lock.release()
    expect(store.take('release').args[2]).toMatchObject({ keepMs: 2_000 })
  })

  test('restores a multi-name lock as one handle', async () => {
    const serialized = await createSerialized(['b', 'a'])
    serve()
    expect(await claims.restore(serialized)).toMatchObject({ names: ['a', 'b'], state: 'held' })
  })

  test('rejects with LOCK_LOST if the lock was lost', async () => {
    const serialized = await createSerialized(['a'])
    store.autoReply('renew', () => ({ status: 'lost' }))
    const before = clock.pending
    await expect(claims.restore(serialized)).rejects.toMatchObject({ code: 'LOCK_LOST', key: 'a' })
    expect(clock.pending).toBe(before)
  })

  test('renews none of the names if one of them was lost', async () => {
    const serialized = await createSerialized(['a', 'b'])
    store.autoReply('renew', (name) => (name === 'a' ? { status: 'held', validUntilMs: clock.now() + 5_000 } : { status: 'lost' }))
    const before = clock.pending
    await expect(claims.restore(serialized)).rejects.toMatchObject({ code: 'LOCK_LOST', key: 'b' })
    expect(clock.pending).toBe(before)
  })

  test('rejects with LOCK_UNAVAILABLE if the store is unreachable', async () => {
    const serialized = await createSerialized(['a'])
    const restoring = expect(claims.restore(serialized)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'a' })
    await store.take('renew').fail(unreachableFailure())
    await restoring
  })

  test('rejects with LOCK_CLOSED and starts no renewal if the locksmith closes in the meantime', async () => {
    const serialized = await createSerialized(['a'])
    const restoring = expect(claims.restore(serialized)).rejects.toMatchObject({ code: 'LOCK_CLOSED' })
    const renewal = store.take('renew')
    await claims.close()
    const before = clock.pending
    await renewal.reply({ status: 'held', validUntilMs: clock.now() + 5_000 })
    await restoring
    expect(clock.pending).toBe(before)
    await expect(claims.restore(serialized)).rejects.toMatchObject({ code: 'LOCK_CLOSED' })
  })
})

describe('close()', () => {
  test('waits for an in-flight release', async () => {
    store.autoReply('acquire', granted)
    const lock = await claims.acquire(['a'], EXCLUSIVE, {})
    const releasing = lock.release()
    const closed = vi.fn()
    const closing = claims.close().then(closed)
    await flushPromises()
    expect(closed).not.toHaveBeenCalled()
    await store.take('release').reply({ status: 'released' })
    await closing
    await expect(releasing).resolves.toEqual({ released: true })
  })

  test.each([0, 1, 2, 3, 4, 5, 6, 7, 8])('waits for the release of a lock that was granted %d microtasks earlier', async (microtasks) => {
    const acquiring = claims.acquire(['a'], EXCLUSIVE, {}).then(
      (lock) => lock.state,
      (error) => error.code,
    )
    await flushPromises()
    const closed = vi.fn()
    const replying = store.take('acquire').reply(granted())
    for (let i = 0; i < microtasks; i++) await Promise.resolve()
    void claims.close().then(closed)
    await replying
    expect(closed).not.toHaveBeenCalled()
    await store.take('release').reply({ status: 'released' })
    expect(closed).toHaveBeenCalled()
    expect(store.pending).toEqual([])
    expect(['LOCK_CLOSED', 'released', 'held']).toContain(await acquiring)
  })

  test('times out if the store does not reply', async () => {
    store.autoReply('acquire', granted)
    await claims.acquire(['a'], EXCLUSIVE, {})
    const closed = vi.fn()
    void claims.close().then(closed)
    await clock.advance(1_199)
    expect(closed).not.toHaveBeenCalled()
    await clock.advance(1)
    expect(closed).toHaveBeenCalled()
    expect(store.unsubscribeCount).toBe(1)
  })

  test('unsubscribes and leaves no timer', async () => {
    serve()
    const lock = await claims.acquire(['a'], EXCLUSIVE, {})
    await claims.close()
    expect([store.unsubscribeCount, clock.pending, lock.state]).toEqual([1, 0, 'released'])
    await expect(claims.acquire(['a'], EXCLUSIVE, {})).rejects.toMatchObject({ code: 'LOCK_CLOSED', key: 'a' })
  })
})
