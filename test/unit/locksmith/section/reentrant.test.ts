import { describe, expect, test, vi } from 'vitest'
import { guard } from '../../../../src/fence/guard.js'
import { createLocksmith, type HeldLock } from '../../../../src/index.js'
import { FakeClock, TestStore } from '../../../../src/testing/index.js'
import { getRejection } from '../../../support/locksmiths.js'
import { findRequestId, withRequestId } from '../../../support/store/guard-replies.js'

/** Nested claims that share the lock of their enclosing section. */

const REENTRANT = { reentrant: true } as const

/** The store supports `guard()`, and reports the lock's row as locked while `transaction.isOpen`. */
const createFixture = () => {
  const clock = new FakeClock()
  const transaction = { isOpen: false }
  const guardRow = (key: string) => ({ table: '"public"."locks"', key, isLocked: async () => transaction.isOpen })
  const store = Object.assign(new TestStore({ clock }), { guardRow })
  const client = { query: async (text: string, values: string[]) => ({ rows: withRequestId([{ xid: '1' }], findRequestId(text, values)) }) }
  const beginAndGuard = (lock: HeldLock) => {
    transaction.isOpen = true
    return guard(lock, client)
  }
  return { clock, store, transaction, beginAndGuard, locksmith: createLocksmith({ store }) }
}

describe('a nested claim that is queued behind a guarded transaction', () => {
  test('runs after the commit', async () => {
    const { clock, transaction, beginAndGuard, locksmith } = createFixture()
    const callback = vi.fn(() => 'done')
    await locksmith.using('a', REENTRANT, async () => {
      const first = locksmith.using('a', REENTRANT, beginAndGuard)
      const second = locksmith.using('a', REENTRANT, callback).catch((error) => error)
      await first
      await clock.advance(1_000)
      expect(callback).not.toHaveBeenCalled()
      transaction.isOpen = false
      await clock.advance(1_000)
      expect(await second).toBe('done')
    })
  })

  test('names the transaction as a possible cause of its timeout', async () => {
    const { clock, transaction, beginAndGuard, locksmith } = createFixture()
    await locksmith.using('a', REENTRANT, async () => {
      const first = locksmith.using('a', REENTRANT, beginAndGuard)
      const second = getRejection(locksmith.using('a', { ...REENTRANT, waitMs: 500 }, () => {}))
      await first
      await clock.advance(1_000)
      transaction.isOpen = false
      expect(await second).toMatchObject({ code: 'LOCK_TIMEOUT', message: expect.stringContaining('transaction that called guard()') })
    })
  })

  test('rejects with the abort reason if its signal aborts', async () => {
    const { clock, transaction, beginAndGuard, locksmith } = createFixture()
    const controller = new AbortController()
    const reason = new Error('canceled')
    await locksmith.using('a', REENTRANT, async () => {
      const first = locksmith.using('a', REENTRANT, beginAndGuard)
      const second = getRejection(locksmith.using('a', { ...REENTRANT, signal: controller.signal }, () => {}))
      await first
      await clock.advance(1_000)
      controller.abort(reason)
      await clock.advance(1_000)
      expect(await second).toBe(reason)
      transaction.isOpen = false
    })
  })
})

describe('a nested lock', () => {
  test('serializes the enclosing lock, unless it was released', async () => {
    const { store, locksmith } = createFixture()
    const [serialized, fencingToken] = await locksmith.using('a', REENTRANT, async (outer) => {
      const released = await locksmith.using('a', REENTRANT, (lock) => lock)
      expect(() => released.serialize()).toThrow('Lock "a" was released')
      return [await locksmith.using('a', REENTRANT, (lock) => lock.serialize()), outer.fencingToken] as const
    })
    const restored = await createLocksmith({ store }).restore(serialized)
    expect([restored.name, restored.fencingToken, restored.state]).toEqual(['a', fencingToken, 'held'])
  })

  test('rejects downgrade() and names the lock to downgrade instead', async () => {
    const { write } = createFixture().locksmith.readWriteLock('a')
    const downgrading = write.using(REENTRANT, () => write.using(REENTRANT, (lock) => lock.downgrade()))
    await expect(downgrading).rejects.toThrow('Downgrade the lock of the outermost callback')
  })
})

test('nested acquire() calls that have waited together do not exceed the limit of their semaphore', async () => {
  const { clock, locksmith } = createFixture()
  const semaphore = locksmith.semaphore('a', 2, REENTRANT)
  await locksmith.using('a', REENTRANT, async () => {
    const granted: HeldLock[] = []
    const sibling = locksmith.using('a', REENTRANT, () => new Promise<void>((resolve) => clock.after(100, resolve)))
    for (let i = 0; i < 3; i++) void semaphore.acquire().then((lock) => granted.push(lock))
    await clock.advance(1_000)
    await sibling
    expect(granted).toHaveLength(2)

    await granted[0]?.release()
    await clock.advance(0)
    expect(granted).toHaveLength(3)
    await Promise.all(granted.slice(1).map((lock) => lock.release()))
  })
})
