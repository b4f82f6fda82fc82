import { beforeEach, describe, expect, test } from 'vitest'
import type { HeldLock } from '../../../src/index.js'
import { EXCLUSIVE } from '../../../src/locks/mutex.js'
import { collectEvents } from '../../support/locksmiths.js'
import { flushPromises, unreachableFailure } from '../../support/store/fake-store.js'
import { createLockManagerFixture, type LockManagerFixture, TTL_MS } from '../../support/store/lock-manager.js'
import { PausableClock } from '../../support/util/pausable-clock.js'

/** The state of a lock after a possible suspend, which the process cannot distinguish from a step of the wall clock. */

const HOUR_MS = 3_600_000
let clock: PausableClock
let fixture: LockManagerFixture

beforeEach(() => {
  clock = new PausableClock()
  fixture = createLockManagerFixture({ clock })
})

async function hold(options = {}): Promise<HeldLock> {
  const acquiring = fixture.lockManager.acquire('a', EXCLUSIVE, options)
  await flushPromises()
  await fixture.store.take('acquire').reply({ ...fixture.grantedReply(), allowsHandoff: true })
  return acquiring
}
const held = (ttlMs: number) => ({ status: 'held' as const, validUntilMs: clock.now() + ttlMs - 1 })

test('marks a possibly expired lock unknown until the store replies', async () => {
  const lock = await hold()
  await clock.addGap(HOUR_MS)
  const unknown = await collectEvents('halocksmith:unknown', async () => {
    expect(lock).toMatchObject({ state: 'unknown', remainingMs: 0 })
    expect(() => lock.assertHeld()).toThrow(
      expect.objectContaining({ code: 'LOCK_LOST', message: expect.stringContaining('may have expired') }),
    )
    expect(() => lock.serialize()).toThrow()
  })
  expect(unknown).toMatchObject([{ name: 'a', error: { message: expect.stringContaining('may have been suspended') } }])
  await clock.detectGap()
  const renewal = fixture.store.take('renew')
  expect(renewal.args[2]).toBe(TTL_MS)
  expect(await collectEvents('halocksmith:held', () => renewal.reply(held(TTL_MS)))).toHaveLength(1)
  expect(lock.state).toBe('held')
  expect(lock.remainingMs).toBeGreaterThan(TTL_MS - 320)
  expect(() => lock.assertHeld()).not.toThrow()
  expect(lock.signal.aborted).toBe(false)
})

test('marks the lock lost if the store reports the loss', async () => {
  const lock = await hold()
  await clock.addGap(HOUR_MS)
  await clock.detectGap()
  await fixture.store.take('renew').reply({ status: 'lost' })
  expect([lock.state, lock.signal.aborted]).toEqual(['lost', true])
})

test('subtracts the possible suspend from a lease that is longer than the suspend', async () => {
  const lock = await hold()
  await clock.addGap(5_000)
  expect(lock.state).toBe('held')
  expect(lock.remainingMs).toBe(TTL_MS - 310 - 1 - 5_000)
  expect(() => lock.assertHeld()).not.toThrow()
  // The lease is renewed anyway.
  await clock.detectGap()
  await fixture.store.take('renew').reply(held(TTL_MS))
  expect(lock.remainingMs).toBeGreaterThan(TTL_MS - 320)
})

test('renews a lock with autoExtend: false only for its remaining duration', async () => {
  const lock = await hold({ autoExtend: false })
  await clock.advance(10_000)
  await clock.addGap(HOUR_MS)
  await clock.detectGap()
  const renewal = fixture.store.take('renew')
  expect(renewal.args[2]).toBe(TTL_MS - 10_002)
  await renewal.reply(held(TTL_MS - 10_002))
  expect(lock.state).toBe('held')
  await clock.advance(20_000)
  expect(lock.state).toBe('lost')
})

test('keeps the length that extend() gave a lease', async () => {
  const lock = await hold()
  const extending = lock.extend(4 * TTL_MS)
  await fixture.store.take('renew').reply(held(4 * TTL_MS))
  await extending
  await clock.addGap(HOUR_MS)
  await clock.detectGap()
  const renewal = fixture.store.take('renew')
  await renewal.reply(held(renewal.args[2]))
  expect(lock.remainingMs).toBeGreaterThan(3.9 * TTL_MS)
})

test('ignores the reply to a renewal that was sent before the suspend, and renews again', async () => {
  const lock = await hold()
  await clock.advance(TTL_MS / 3)
  const staleRenewal = fixture.store.take('renew')
  const reply = held(TTL_MS)
  await clock.addGap(HOUR_MS)
  await clock.detectGap()
  await staleRenewal.reply(reply)
  expect(lock.state).toBe('unknown')
  await clock.advance(25)
  await fixture.store.take('renew').reply(held(TTL_MS))
  expect(lock.state).toBe('held')
})

test('keeps the lock unknown and retries until the deadline while the store is unreachable', async () => {
  const lock = await hold()
  await clock.addGap(HOUR_MS)
  await clock.detectGap()
  let attempts = 0
  while (lock.state === 'unknown') {
    if (fixture.store.pending.length > 0) {
      attempts += 1
      await fixture.store.take('renew').fail(unreachableFailure())
    }
    await clock.advance(100)
  }
  expect(lock.state).toBe('lost')
  expect(attempts).toBeGreaterThan(10)
  expect(attempts).toBeLessThan(100)
})

describe('before the suspend is handled', () => {
  test('extend() sends a renewal', async () => {
    const lock = await hold()
    await clock.addGap(HOUR_MS)
    await clock.advance(1)
    const extending = lock.extend()
    await fixture.store.take('renew').reply(held(TTL_MS))
    await extending
    expect(lock.state).toBe('held')
  })

  test.each([
    ['released', { released: true }],
    ['absent', { released: false, reason: 'lost' }],
  ] as const)('release() sends a request instead of handing the lock off: %s', async (status, expected) => {
    fixture.store.autoReply('renew', (_name, _id, ttlMs) => held(ttlMs))
    const lock = await hold()
    const waiting = fixture.lockManager.acquire('a', EXCLUSIVE, undefined)
    await flushPromises()
    await fixture.store.take('acquire').reply({ status: 'waiting', ticket: 1, nextEndMs: clock.now() + TTL_MS, waiters: 1 })
    await clock.addGap(5_000)
    const releasing = lock.release()
    await fixture.store.take('release').reply({ status })
    expect(await releasing).toEqual(expected)
    waiting.catch(() => {})
  })

  test('a lock that was being restored is renewed again before the caller receives it', async () => {
    const lock = await hold()
    const serialized = lock.serialize()
    await fixture.store.take('renew').reply(held(TTL_MS))
    const restoring = fixture.lockManager.restore(serialized)
    const reply = held(TTL_MS)
    await clock.addGap(HOUR_MS)
    await fixture.store.take('renew').reply(reply)
    await clock.advance(1)
    expect(await Promise.race([restoring, 'pending'])).toBe('pending')
    await fixture.store.take('renew').reply(held(TTL_MS))
    expect((await restoring).state).toBe('held')
  })

  test('a grant whose reply was in flight is requested again', async () => {
    const acquiring = fixture.lockManager.acquire('a', EXCLUSIVE, undefined)
    await flushPromises()
    const reply = fixture.grantedReply()
    await clock.addGap(HOUR_MS)
    await fixture.store.take('acquire').reply(reply)
    await clock.advance(200)
    await fixture.store.take('acquire').reply(fixture.grantedReply())
    expect((await acquiring).state).toBe('held')
  })
})
