/** Every handle of an owner's lock learns what other processes do with it. The checks take real seconds. */

import { expect, test } from 'vitest'
import { waitForWaiters } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

const OWNED = { owner: 'run-1', ttlMs: 60_000 }
const CART = { name: 'cart', owner: OWNED.owner }
const HOUR_MS = 3_600_000
const TIMEOUT = { timeoutMs: 20_000 }

describeEachStore((store) => {
  test('all handles follow an extension and a release by another locksmith', async () => {
    const [first, second, last] = [store.create(), store.create(), store.create()]
    const handles = [await first.acquire('cart', OWNED), await first.restore(CART), await second.restore(CART), await second.restore(CART)]
    const signals = handles.map(({ signal }) => signal)
    await (await last.restore(CART)).extend(HOUR_MS)
    const later = await store.create().restore(CART)
    expect(later.remainingMs).toBeGreaterThan(0.9 * HOUR_MS)
    expect(later.remainingMs).toBeLessThan(HOUR_MS)
    await until(() => handles.every(({ remainingMs }) => remainingMs > 0.9 * HOUR_MS), TIMEOUT)
    await later.release()
    await until(() => signals.every(({ aborted }) => aborted), TIMEOUT)
    for (const handle of handles) expect(() => handle.assertHeld()).toThrow('Another step of the owner "run-1" may have released it')
  })

  test.each([
    ['an owner', { owner: 'run-1', ttlMs: 1_500 }],
    ['an idempotent request', { owner: 'run-1', ttlMs: 1_500, idempotent: true }],
  ])('the first name of %s outlasts a long wait for the second, and both then expire', async (_, options) => {
    const [locksmith, other] = [store.create(), store.create()]
    const blocker = await other.acquire('b')
    const acquiring = locksmith.acquire(['a', 'b'], options)
    await waitForWaiters(other, 'b')
    await until(async () => Number((await other.query({ name: 'b' })).pending[0]?.waitingMs) > 2_000, TIMEOUT)
    await blocker.release()
    const lock = await acquiring
    await until(() => lock.signal.aborted, TIMEOUT)
    expect(lock.signal.reason.message).toContain('expired')
  })
})
