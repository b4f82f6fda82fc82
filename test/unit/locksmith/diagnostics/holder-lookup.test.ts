import { expect, test, vi } from 'vitest'
import halocksmith, { createLocksmith } from '../../../../src/index.js'
import { encodeClaimInfo, type LockInfo } from '../../../../src/locks/lock-info.js'
import { HolderLookup } from '../../../../src/locksmith/diagnostics/holder-lookup.js'
import type { HolderRecord } from '../../../../src/store/store.js'
import { FakeClock, TestStore } from '../../../../src/testing/index.js'
import { getRejection } from '../../../support/locksmiths.js'

/** A failed acquisition reports the current holders of the lock. */

const createFixture = () => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  return { clock, store, holder: createLocksmith({ store, name: 'editor' }), locksmith: createLocksmith({ store }) }
}
const EDITOR = { name: 'a', label: 'editor', pid: process.pid, metadata: { user: 'Ann' } }

test('LOCK_TIMEOUT includes the holders, even with waitMs: 0', async () => {
  const { clock, holder, locksmith } = createFixture()
  const lock = await holder.acquire('a', { metadata: { user: 'Ann' } })
  expect(await getRejection(locksmith.acquire('a', { waitMs: 0 }))).toMatchObject({ code: 'LOCK_TIMEOUT', holders: [EDITOR] })
  const timingOut = getRejection(locksmith.acquire(['b', 'a'], { waitMs: 1_000 }))
  await clock.advance(1_000)
  expect(await timingOut).toMatchObject({ holders: [{ ...EDITOR, fencingToken: lock.fencingToken, heldMs: 1_000 }] })
})

test.each(['tryUsing', 'tryOnce'] as const)('a skipped %s result has a non-enumerable holders property', async (method) => {
  const { holder, locksmith } = createFixture()
  await holder.acquire('a', { metadata: { user: 'Ann' } })
  const never = () => 'never'
  const result = await (method === 'tryUsing' ? locksmith.tryUsing('a', never) : locksmith.tryOnce('a', never))
  expect(result).toStrictEqual({ ran: false })
  expect(JSON.stringify(result)).toBe('{"ran":false}')
  expect(result.ran ? [] : result.holders).toMatchObject([EDITOR])
})

test('reports the holders of the busy name for multiple names, and also for mutex()', async () => {
  const { holder, locksmith } = createFixture()
  await holder.acquire('b')
  const result = await locksmith.tryUsing(['a', 'b'], () => 'never')
  expect(result).toMatchObject({ holders: [{ name: 'b', label: 'editor' }] })
  expect(await locksmith.mutex('b').tryUsing(() => 'never')).toMatchObject({ holders: [{ name: 'b' }] })
})

test('reports no holders if the lock has been released', async () => {
  const { locksmith } = createFixture()
  await locksmith.once('a', { keepMs: 60_000 }, () => 'done')
  expect(await locksmith.tryOnce('a', { keepMs: 60_000 }, () => 'again')).toMatchObject({ ran: false, holders: [] })
})

test('query() reports the total number of waiting claims even though few have a queue slot', async () => {
  const { clock, holder, locksmith } = createFixture()
  await holder.acquire('a')
  const claims = Array.from({ length: 300 }, () => getRejection(locksmith.acquire('a', { waitMs: 10_000 })))
  await clock.advance(5_000)
  const { pending } = await holder.query({ name: 'a' })
  expect(pending.length).toBeLessThan(claims.length)
  expect(pending.reduce((sum, { claims: count = 1 }) => sum + count, 0)).toBe(claims.length)
  await clock.advance(5_000)
  await Promise.all(claims)
})

test.each([
  ['web-1', 1, 'this process'],
  ['web-1', 2, 'process 2 on "web-1"'],
  ['web-2', 1, 'process 1 on "web-2"'],
])('identifies this process by both host and PID: %s, %i', (host, pid, description) => {
  const lookup = new HolderLookup(async () => ({ held: [] }), new FakeClock(), { label: undefined, host: 'web-1', pid: 1 })
  expect(lookup.describeProcess({ host, pid } as LockInfo)).toBe(description)
})

test('describes the oldest holder first, whatever order the store returns', () => {
  const lookup = new HolderLookup(async () => ({ held: [] }), new FakeClock(), { label: undefined, host: 'web-1', pid: 1 })
  const createReader = (pid: number, ageMs: number): HolderRecord => {
    const info = encodeClaimInfo({ label: undefined, host: 'web-2', pid })
    return { name: 'a', id: `s${pid}.${ageMs}`, mode: 'counted', permits: 1, limit: 0, info, ageMs, fencingToken: 1, expiresInMs: 1 }
  }
  expect(lookup.describeHolders([createReader(2, 1_500), createReader(3, 500), createReader(3, 10_000)])).toBe(
    'process 3 on "web-2" 2 times, for up to 10 s, process 2 on "web-2" for 1.5 s',
  )
})

test('sends no second request while one that timed out is still pending', async () => {
  const clock = new FakeClock()
  const query = vi.fn(() => new Promise<never>(() => {}))
  const lookup = new HolderLookup(query, clock, { label: undefined, host: 'host', pid: 1 })
  for (let i = 0; i < 2; i++) {
    const holders = lookup.getHolders('a')
    await clock.advance(1_000)
    expect(await holders).toEqual([])
  }
  expect(query).toHaveBeenCalledTimes(1)
})

test.each([
  [
    'no reply',
    new Promise<never>(() => {}),
    /too slow\. Retry later or increase waitMs\. If .*"show" lists no holder, an open transaction/,
  ],
  ['no holder', Promise.resolve({ held: [] }), /too slow\. Retry later or increase waitMs\. It may be blocked by an open transaction/],
])('advises on a timeout on a store with guard(), after a lookup with %s', async (_, reply, expected) => {
  const clock = new FakeClock()
  const lookup = new HolderLookup(() => reply, clock, { label: undefined, host: 'host', pid: 1 }, { guardRow: vi.fn() })
  const error = lookup.createTimeoutError({ mode: 'exclusive', permits: 1, limit: 1 }, 'a', { waitMs: 1_000 })
  await clock.advance(1_000)
  expect((await error).message).toMatch(expected)
})

test('a single attempt of the v2 API does not query the holders, because its error does not name them', async () => {
  const { store, holder } = createFixture()
  await using _held = await holder.acquire('a')
  const query = vi.spyOn(store, 'query')
  expect(await getRejection(halocksmith({ store, retries: 0 })('a'))).toMatchObject({ code: 'LOCK_TIMEOUT' })
  expect(query).not.toHaveBeenCalled()
})

test.each([
  ['before the wait began', 5_000, /increase waitMs$/],
  ['during the wait', 500, /increase waitMs\. The lock went to requests that were earlier or had a higher priority$/],
])('advises on a timeout without blaming a transaction if the holder acquired the lock %s', async (_, ageMs, expected) => {
  const identity = { label: undefined, host: 'host', pid: 1 }
  const lockMode = { mode: 'exclusive', permits: 1, limit: 1 } as const
  const info = encodeClaimInfo(identity)
  const holder: HolderRecord = { ...lockMode, name: 'a', id: 's.1', info, ageMs, fencingToken: 1, expiresInMs: Number.POSITIVE_INFINITY }
  const lookup = new HolderLookup(async () => ({ held: [holder] }), new FakeClock(), identity, { guardRow: vi.fn() })
  expect((await lookup.createTimeoutError(lockMode, 'a', { waitMs: 2_000 })).message).toMatch(expected)
})
