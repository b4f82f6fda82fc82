/** The option `idempotent`: a step that is repeated, also while an earlier attempt still runs, gets its owner's hold. */

import { expect, test } from 'vitest'
import type { AcquireOptions, HeldLock, Locksmith } from '../../../src/index.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { useWaitsAfterReply } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'
import { eventually, until } from '../../support/util/until.js'

const STEP = { owner: 'run-1', ttlMs: 60_000, idempotent: true }

type Acquire = (locksmith: Locksmith, options: AcquireOptions) => Promise<HeldLock | null>

useWaitsAfterReply()

describeEachStore((store) => {
  const getHolders = async (locksmith: Locksmith) => (await locksmith.query()).held.map(({ name, owner }) => `${name} ${owner}`).sort()

  test.each<[string, Acquire, string[]]>([
    ['a mutex', (locksmith, options) => locksmith.acquire('cart', options), ['cart']],
    ['a single attempt', (locksmith, options) => locksmith.tryAcquire('cart', options), ['cart']],
    ['several names', (locksmith, options) => locksmith.acquire(['stock', 'cart'], options), ['cart', 'stock']],
    ['a semaphore', (locksmith, options) => locksmith.semaphore('cart', 9).acquire({ ...options, permits: 2 }), ['cart']],
    ['a read lock', (locksmith, options) => locksmith.readWriteLock('cart').read.tryAcquire(options), ['cart']],
  ])('overlapping and later attempts for %s get one hold, which one release() ends', async (_, acquire, names) => {
    const [first, second] = [store.create(), store.create()]
    const locks = await Promise.all([first, second, first].map((locksmith) => acquire(locksmith, STEP)))
    await second.close()
    const later = await acquire(store.create(), { ...STEP, ttlMs: 600_000 })
    expect(new Set([...locks, later].map((lock) => lock?.fencingToken))).toEqual(new Set([expect.any(Number)]))
    expect(await getHolders(first)).toEqual(names.map((name) => `${name} run-1`))
    expect((await first.query({ name: 'cart' })).held[0]?.expiresInMs).toBeGreaterThan(500_000)
    expect(await locks[0]?.release()).toEqual({ released: true })
    expect(locks[2]?.signal.aborted).toBe(true)
    expect(await first.query()).toEqual({ held: [], pending: [] })
  })

  test('restore() reports no loss while an attempt waits, also behind another run of its process', async () => {
    const [worker, last, controller] = [store.create(), store.create(), new AbortController()]
    const restore = (owner: string) => last.restore({ name: 'cart', owner })
    const blocker = await last.acquire('cart')
    const acquiring = worker.acquire('cart', STEP)
    const canceled = getRejection(worker.acquire('cart', { ...STEP, owner: 'run-2', signal: controller.signal }))
    await waitForWaiters(worker, 'cart', 2)
    const errors = await Promise.all(['run-1', 'run-2', 'run-3'].map((owner) => getRejection(restore(owner))))
    expect(errors.map(({ code }) => code)).toEqual(['LOCK_UNAVAILABLE', 'LOCK_UNAVAILABLE', 'LOCK_LOST'])
    controller.abort()
    await Promise.all([canceled, blocker.release(), acquiring])
    expect(await (await restore('run-1')).release()).toEqual({ released: true })
    for (const owner of ['run-1', 'run-2']) await eventually(() => expect(restore(owner)).rejects.toMatchObject({ code: 'LOCK_LOST' }))
  })

  test('attempts that wait behind another run get one hold, and none takes the lock after its release', async () => {
    const [observer, ...workers] = [store.create(), store.create(), store.create(), store.create()] as const
    const blocker = await observer.acquire('cart', { ...STEP, owner: 'run-0' })
    const attempts: Promise<HeldLock>[] = []
    for (const worker of workers) {
      attempts.push(worker.acquire('cart', STEP))
      await eventually(async () => expect((await observer.query()).pending).toHaveLength(attempts.length))
    }
    expect(await waitForWaiters(observer, 'cart')).toMatchObject([{ owner: 'run-1' }])
    expect(await observer.tryAcquire('cart', STEP)).toBeNull()
    await blocker.release()
    await (await (attempts.at(-1) as Promise<HeldLock>)).release()
    expect(new Set((await Promise.all(attempts)).map(({ fencingToken }) => fencingToken)).size).toBe(1)
    expect(await observer.query()).toEqual({ held: [], pending: [] })
  })

  test('an attempt continues when the earlier one is canceled, and its timeout names the lock and its owner', async () => {
    const [observer, first, second] = [store.create(), store.create(), store.create()]
    const blocker = await observer.acquire('cart', { owner: 'run-0' })
    const controller = new AbortController()
    const canceled = getRejection(first.acquire('cart', { ...STEP, signal: controller.signal }))
    await waitForWaiters(observer, 'cart')
    // Connects, which would count toward `waitMs`.
    await second.query()
    const error = await getRejection(second.acquire('cart', { ...STEP, waitMs: 300 }))
    expect(error).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'cart', message: expect.stringContaining('lock "cart" within 300 ms') })
    const waiting = second.acquire('cart', STEP)
    controller.abort('canceled')
    expect(await canceled).toBe('canceled')
    await blocker.release()
    await waiting
    expect(await getHolders(observer)).toEqual(['cart run-1'])
  })

  test('acquires the missing names, and the handle of an earlier name stays valid', async () => {
    const [first, later, other] = [store.create(), store.create(), store.create()]
    const cart = await first.acquire('cart', STEP)
    const serialized = cart.serialize()
    const both = await later.acquire(['cart', 'stock'], STEP)
    expect(both.fencingToken).toBeGreaterThan(cart.fencingToken)
    expect((await other.query()).held.map(({ fencingToken }) => fencingToken)).toEqual([both.fencingToken, both.fencingToken])
    await cart.extend()
    await other.restore(serialized)
    expect(cart.state).toBe('held')
    expect(await both.release()).toEqual({ released: true })
    expect((await other.acquire('cart')).fencingToken).toBeGreaterThan(both.fencingToken)
  })

  test('a request that fails releases only the names that it has acquired', async () => {
    const [locksmith, other] = [store.create(), store.create()]
    await locksmith.acquire('b', STEP)
    await other.acquire('c', { owner: 'run-2' })
    expect(await locksmith.tryAcquire(['a', 'b', 'c'], STEP)).toBeNull()
    expect(await getHolders(other)).toEqual(['b run-1', 'c run-2'])
  })

  test('restore() does not find a name of a request that still waits for another', async () => {
    const [locksmith, other] = [store.create(), store.create()]
    const blocker = await other.acquire('b')
    const acquiring = locksmith.acquire(['a', 'b'], STEP)
    await waitForWaiters(other, 'b')
    expect(await getRejection(other.restore({ name: 'a', owner: STEP.owner }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await blocker.release()
    const { fencingToken } = await acquiring
    expect((await other.restore({ name: 'a', owner: STEP.owner })).fencingToken).toBe(fencingToken)
  })

  test('without the option, a name that is restored during that wait survives the common token', async () => {
    const [locksmith, other] = [store.create(), store.create()]
    const blocker = await other.acquire('b')
    const acquiring = locksmith.acquire(['a', 'b'], { ...STEP, idempotent: false })
    await waitForWaiters(other, 'b')
    const restored = await other.restore({ name: 'a', owner: STEP.owner })
    await blocker.release()
    expect((await acquiring).fencingToken).toBeGreaterThan(restored.fencingToken)
    await restored.extend()
    expect([restored.state, await getHolders(other)]).toEqual(['held', ['a run-1', 'b run-1']])
  })

  test('returns a hold of a request without the option, but not one of another owner, in another mode or with fewer permits', async () => {
    const locksmith = store.create()
    const { read, write } = locksmith.readWriteLock('cart')
    const { fencingToken } = await read.acquire({ owner: STEP.owner })
    expect((await read.acquire(STEP)).fencingToken).toBe(fencingToken)
    expect((await read.acquire({ ...STEP, owner: 'run-2' })).fencingToken).not.toBe(fencingToken)
    expect(await write.tryAcquire(STEP)).toBeNull()
    const semaphore = locksmith.semaphore('seats', 5)
    for (const permits of [2, 1, 3]) await semaphore.acquire({ ...STEP, permits })
    expect((await locksmith.query({ name: 'seats' })).held.map(({ permits }) => permits).sort()).toEqual([2, 3])
  })

  test('close() rejects the attempts, and leaves nothing behind', async () => {
    const [locksmith, observer] = [store.create(), store.create()]
    const blocker = await observer.acquire('stock')
    const errors = Promise.all([1, 2].map(() => getRejection(locksmith.acquire(['cart', 'stock'], STEP))))
    await waitForWaiters(observer, 'stock')
    await locksmith.close()
    expect(await errors).toMatchObject([1, 2].map(() => ({ code: 'LOCK_CLOSED', key: 'cart, stock' })))
    await blocker.release()
    await until(async () => (await getHolders(observer)).length === 0, { timeoutMs: 15_000 })
  })

  test('needs an owner and a boolean', async () => {
    const locksmith = store.create()
    const calls = [
      locksmith.acquire('cart', { idempotent: true }),
      locksmith.using('cart', { idempotent: true }, () => {}),
      locksmith.acquire('cart', { ...STEP, idempotent: 'yes' as never }),
    ]
    for (const error of await Promise.all(calls.map(getRejection)))
      expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'idempotent' })
    await store.expectNoLocks()
  })
})
