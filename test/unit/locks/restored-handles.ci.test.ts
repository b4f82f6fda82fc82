// A lock that is restored twice in one locksmith has two handles, which share a lease.

import { expect, test } from 'vitest'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'

const TTL_MS = 30_000
const openLocksmith = useLocksmiths()

test('after the older handle has serialized the lock, it is renewed until the block of the newer one ends', async () => {
  const clock = new FakeClock(0)
  const store = new TestStore({ clock })
  const [locksmith, other] = [openLocksmith({ store }), openLocksmith({ store })]
  const received = (await other.acquire('a', { ttlMs: TTL_MS })).serialize()
  const [older, newer] = [await locksmith.restore(received), await locksmith.restore(received)]

  const passedOn = older.serialize()
  await older[Symbol.asyncDispose]()
  await clock.advance(3 * TTL_MS)
  expect(newer.state).toBe('held')

  await newer[Symbol.asyncDispose]()
  expect(await (await other.restore(passedOn)).release()).toEqual({ released: true })
})
