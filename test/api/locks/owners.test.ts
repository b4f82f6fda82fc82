import { expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** A lock with an `owner` belongs to that ID, and not to the process that acquired it. */

const OWNED = { owner: 'run "42"', ttlMs: 60_000 }
const CART = { name: 'cart', owner: OWNED.owner }

describeEachStore((store) => {
  test.each([
    ['a mutex', (locksmith: Locksmith) => locksmith.acquire('cart', OWNED), 'exclusive'],
    ['a single attempt', (locksmith: Locksmith) => locksmith.tryAcquire('cart', OWNED), 'exclusive'],
    ['several names', (locksmith: Locksmith) => locksmith.acquire(['cart', 'stock'], OWNED), 'exclusive'],
    ['a semaphore', (locksmith: Locksmith) => locksmith.semaphore('cart', 3).acquire({ ...OWNED, permits: 2 }), 'shared'],
    ['a read lock', (locksmith: Locksmith) => locksmith.readWriteLock('cart', OWNED).read.acquire(), 'shared'],
  ])('%s outlives its locksmith, and another one extends and releases it', async (_, acquire, mode) => {
    const [first, later, other] = [store.create(), store.create(), store.create()]
    const fencingToken = (await acquire(first))?.fencingToken
    await first.close({ drainMs: 3_600_000 })
    {
      await using lock = await later.restore(CART)
      expect(lock.fencingToken).toBe(fencingToken)
      await lock.extend(600_000)
    }
    await later.close()
    const { held } = await other.query({ name: 'cart' })
    expect(held).toMatchObject([{ owner: OWNED.owner, mode, fencingToken }])
    expect(held[0]?.expiresInMs).toBeGreaterThan(500_000)
    expect(held[0]?.expiresInMs).toBeLessThan(601_000)
    expect(await other.tryAcquire('cart')).toBeNull()
    expect(await (await other.restore(CART)).release()).toEqual({ released: true })
    expect((await other.tryAcquire('cart'))?.fencingToken).toBeGreaterThan(Number(fencingToken))
  })

  test('restore() finds only the holds of that owner', async () => {
    const [locksmith, other] = [store.create(), store.create()]
    const error = { code: 'LOCK_LOST', key: 'cart', message: expect.stringContaining('does not hold it') }
    const expectLost = async () => expect(await getRejection(other.restore(CART))).toMatchObject(error)
    await expectLost()
    const plain = await locksmith.acquire('cart', { metadata: { owner: OWNED.owner } })
    const waiting = store.create().acquire('cart', { ...OWNED, owner: 'another run' })
    expect(await waitForWaiters(other, 'cart')).toMatchObject([{ owner: 'another run' }])
    await expectLost()
    await plain.release()
    await waiting
    await expectLost()
  })

  test('the lock is not renewed, and expires', async () => {
    const locksmith = store.create()
    const lock = await locksmith.acquire('cart', { ...OWNED, ttlMs: 500 })
    await store.create().acquire('cart')
    expect(lock.signal.reason.message).toContain('its lease of 500 ms expired')
    expect(await getRejection(locksmith.restore(CART))).toMatchObject({ code: 'LOCK_LOST' })
  })

  test('a late release does not end the next hold of the same owner', async () => {
    const [first, later] = [store.create(), store.create()]
    const stale = await first.acquire('cart', OWNED)
    await (await later.restore(CART)).release()
    await later.acquire('cart', OWNED)
    expect(await stale.release()).toMatchObject({ released: false })
    expect((await first.query()).held).toMatchObject([{ owner: OWNED.owner }])
  })

  test('the lock is not handed off to an owner or by one, and a request that gave up is not restored', async () => {
    const [locksmith, other] = [store.create(), store.create()]
    const first = await locksmith.acquire('cart', { ttlMs: 60_000 })
    const controller = new AbortController()
    const abandoned = getRejection(locksmith.acquire('cart', { ...OWNED, signal: controller.signal }))
    const second = locksmith.acquire('cart', { ...OWNED, owner: 'second' })
    const third = locksmith.acquire('cart', { ttlMs: 60_000 })
    await waitForWaiters(other, 'cart')
    controller.abort()
    await Promise.all([abandoned, first.release(), second])
    expect(await getRejection(other.restore(CART))).toMatchObject({ code: 'LOCK_LOST' })
    await (await other.restore({ ...CART, owner: 'second' })).release()
    await third
    expect(await (await second).release()).toMatchObject({ released: false })
    expect((await other.query()).held.map(({ owner }) => owner)).toEqual([undefined])
  })

  test('the requests of owners keep their order of arrival across processes', async () => {
    const [a, b, observer] = [store.create(), store.create(), store.create()]
    const held = await observer.acquire('cart')
    const order: string[] = []
    const use = (locksmith: Locksmith, owner: string) =>
      locksmith.acquire('cart', { owner }).then(async (lock) => {
        order.push(owner)
        await until(async () => (await observer.query()).pending.length === 3 - order.length)
        await lock.release()
      })
    const calls = [use(a, 'first'), use(a, 'second')]
    await waitForWaiters(observer, 'cart')
    await until(async () => Number((await observer.query()).pending[0]?.waitingMs) > 200)
    calls.push(use(b, 'third'))
    await waitForWaiters(observer, 'cart', 2)
    await Promise.all([held.release(), ...calls])
    expect(order).toEqual(['first', 'second', 'third'])
  })

  test('a forced release aborts the signal of the first handle and of a restored one', async () => {
    const locks = [await store.create().acquire('cart', OWNED), await store.create().restore(CART)]
    expect(await store.create().forceRelease('cart')).toBe(1)
    await until(() => locks.every(({ signal }) => signal.aborted))
  })

  test('a serialized lock keeps its owner', async () => {
    const [later, other] = [store.create(), store.create()]
    await later.restore((await store.create().acquire('cart', OWNED)).serialize())
    await later.close()
    expect(await (await other.restore(CART)).release()).toEqual({ released: true })
  })

  test('rejects the options and methods that need a running holder, and invalid owners', async () => {
    const locksmith = store.create()
    const calls: [string, Promise<unknown>][] = [
      ...(['using', 'tryUsing', 'once', 'tryOnce', 'lead'] as const).map((method): [string, Promise<unknown>] => [
        'owner',
        locksmith[method as 'using']('cart', OWNED, () => {}),
      ]),
      ...Object.entries({ autoExtend: true, reentrant: true, maxHoldMs: 1_000, minHoldMs: 1_000 }).map(
        ([option, value]): [string, Promise<unknown>] => [option, locksmith.acquire('cart', { ...OWNED, [option]: value })],
      ),
      ...['', 42, 'x'.repeat(513)].map((owner): [string, Promise<unknown>] => ['owner', locksmith.acquire('cart', { owner } as never)]),
      ['owner', locksmith.restore({ name: 'cart' } as never)],
      ['ttlMs', locksmith.restore({ ...CART, ttlMs: 1 } as never)],
    ]
    const errors = await Promise.all(calls.map(([, call]) => getRejection(call)))
    expect(errors).toMatchObject(calls.map(([option]) => ({ code: 'LOCK_OPTION', option })))
    await store.expectNoLocks()
  })
})
