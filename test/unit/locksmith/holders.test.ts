import { expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { errorOf } from '../../support/locksmiths.js'

/** Whoever does not get a lock is told who has it. */

const make = () => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  return { clock, store, holder: createLocksmith({ store, name: 'editor' }), locksmith: createLocksmith({ store }) }
}
const EDITOR = { name: 'a', label: 'editor', pid: process.pid, metadata: { user: 'Ann' } }

test('a timeout has the holders, also after a single attempt', async () => {
  const { clock, holder, locksmith } = make()
  const lock = await holder.acquire('a', { metadata: { user: 'Ann' } })
  expect(await errorOf(locksmith.acquire('a', { waitMs: 0 }))).toMatchObject({ code: 'LOCK_TIMEOUT', holders: [EDITOR] })
  const late = errorOf(locksmith.acquire(['b', 'a'], { waitMs: 1_000 }))
  await clock.advance(1_000)
  expect(await late).toMatchObject({ holders: [{ ...EDITOR, fencingToken: lock.fencingToken, heldMs: 1_000 }] })
})

test.each(['tryUsing', 'tryOnce'] as const)('what %s skipped has them too, and equals what it was without', async (method) => {
  const { holder, locksmith } = make()
  await holder.acquire('a', { metadata: { user: 'Ann' } })
  const never = () => 'never'
  const tried = await (method === 'tryUsing' ? locksmith.tryUsing('a', never) : locksmith.tryOnce('a', never))
  expect(tried).toStrictEqual({ ran: false })
  expect(JSON.stringify(tried)).toBe('{"ran":false}')
  expect(tried.ran ? [] : tried.holders).toMatchObject([EDITOR])
})

test('of several names the holders are those of the busy one, and recipes have them as well', async () => {
  const { holder, locksmith } = make()
  await holder.acquire('b')
  const tried = await locksmith.tryUsing(['a', 'b'], () => 'never')
  expect(tried).toMatchObject({ holders: [{ name: 'b', label: 'editor' }] })
  expect(await locksmith.mutex('b').tryUsing(() => 'never')).toMatchObject({ holders: [{ name: 'b' }] })
})

test('where nobody holds it any more there are none', async () => {
  const { locksmith } = make()
  await locksmith.once('a', { keepMs: 60_000 }, () => 'done')
  expect(await locksmith.tryOnce('a', { keepMs: 60_000 }, () => 'again')).toMatchObject({ ran: false, holders: [] })
})

test('who holds it sees how many claims wait, although few of them have a place in the queue', async () => {
  const { clock, holder, locksmith } = make()
  await holder.acquire('a')
  const claims = Array.from({ length: 300 }, () => errorOf(locksmith.acquire('a', { waitMs: 10_000 })))
  await clock.advance(5_000)
  const { pending } = await holder.query({ name: 'a' })
  expect(pending.length).toBeLessThan(claims.length)
  expect(pending.reduce((sum, { claims: count = 1 }) => sum + count, 0)).toBe(claims.length)
  await clock.advance(5_000)
  await Promise.all(claims)
})
