/** A waiter that has not learned of its grant repeats its request, and can so obtain a second grant with the same ID. */

import { expect, onTestFinished, test, vi } from 'vitest'
import type { LockStore } from '../../../src/index.js'
import { DocumentStore } from '../../../src/store/engine/documents/document-store.js'
import { RedisStore } from '../../../src/store/redis/redis-store.js'
import type { ClaimRequest } from '../../../src/store/store.js'
import { TestStore } from '../../../src/testing/index.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

const CART = { name: 'cart', owner: 'run-1' }

/** Returns a function after whose call `interfere` precedes the next renewal on any store. It gets that store and the first lock request. */
function prepareInterference(interfere: (store: LockStore, request: ClaimRequest) => Promise<void>): () => void {
  let interference: Promise<void> | undefined = Promise.resolve()
  onTestFinished(() => void vi.restoreAllMocks())
  for (const prototype of [DocumentStore.prototype, RedisStore.prototype, TestStore.prototype] as LockStore[]) {
    const acquire = vi.spyOn(prototype, 'acquire')
    const { renew } = prototype
    vi.spyOn(prototype, 'renew').mockImplementation(async function (this: LockStore, ...args) {
      await (interference ??= interfere(this, acquire.mock.calls[0]?.[0] as ClaimRequest))
      return renew.apply(this, args)
    })
  }
  return () => {
    interference = undefined
  }
}

describeEachStore((store) => {
  test('restore() has the token of the second grant if that replaces the first after the lookup', async () => {
    const [first, other] = [store.create(), store.create()]
    let tokenInBetween = Number.POSITIVE_INFINITY
    const interfereWithNextRenewal = prepareInterference(async (lockStore, request) => {
      await lockStore.release(request.name, request.id)
      tokenInBetween = await other.using('cart', (lock) => lock.fencingToken)
      await lockStore.acquire(request)
    })
    await first.acquire('cart', { owner: CART.owner, ttlMs: 600_000 })
    await first.close()

    interfereWithNextRenewal()
    const { fencingToken } = await store.create().restore(CART)
    expect(fencingToken).toBeGreaterThan(tokenInBetween)
    expect((await other.query({ name: 'cart' })).held).toMatchObject([{ fencingToken, owner: CART.owner }])
  })

  test.each(['extend()', 'its regular check'])('a handle of the first grant learns of its loss from %s', async (trigger) => {
    const [first, other] = [store.create(), store.create()]
    const interfereWithNextRenewal = prepareInterference(async (lockStore, request) => {
      await lockStore.release(request.name, request.id)
      await other.using('cart', () => {})
      await lockStore.acquire(request)
    })
    await first.acquire('cart', { owner: CART.owner, ttlMs: 600_000 })
    await first.close()
    const handle = await store.create().restore(CART)
    const { signal } = handle

    interfereWithNextRenewal()
    if (trigger === 'extend()') await expect(handle.extend()).rejects.toMatchObject({ code: 'LOCK_LOST' })
    await until(() => signal.aborted, { timeoutMs: 30_000 })
    expect(handle.state).toBe('lost')
  })
})
