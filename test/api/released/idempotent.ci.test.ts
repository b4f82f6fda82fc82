/** A rolling deploy: the attempts of one step run on a released version and on the current version. */

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { limitInCi, requireRelease, SINCE_3_4 } from '../../support/released.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

const STEP = { owner: 'run', idempotent: true, ttlMs: 600_000 }
const ORDERS = limitInCi(SINCE_3_4, 2).flatMap((release) => {
  const createReleased = requireRelease(release, '.').createLocksmith
  return [
    { order: `${release.commit}, then the current version`, createFirst: createReleased, createSecond: createLocksmith },
    { order: `the current version, then ${release.commit}`, createFirst: createLocksmith, createSecond: createReleased },
  ]
})

function closeAfterTest(locksmith: Locksmith): Locksmith {
  onTestFinished(() => locksmith.close())
  return locksmith
}

describeEachStore(
  (store) => {
    test.for(ORDERS)('overlapping attempts take turns and get one hold: $order', async ({ createFirst, createSecond }) => {
      const observer = store.create()
      const blocker = await observer.acquire('stock')
      const attempt = (create: typeof createLocksmith) => closeAfterTest(create({ url: store.url })).acquire(['order', 'stock'], STEP)
      const first = attempt(createFirst)
      await waitForWaiters(observer, 'stock')
      // The first name is held only provisionally.
      const restoring = closeAfterTest(createSecond({ url: store.url })).restore({ name: 'order', owner: 'run' })
      expect(await getRejection(restoring)).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
      const second = attempt(createSecond)
      await until(async () => (await observer.query({ prefix: 'idempotent:' })).pending.length === 1)
      await blocker.release()
      const [earlier, later] = await Promise.all([first, second])
      expect(later.fencingToken).toBe(earlier.fencingToken)
      expect(await later.release()).toEqual({ released: true })
      expect(await observer.query()).toEqual({ held: [], pending: [] })
    })
  },
  ['machine', 'network'],
)

describe.each(ORDERS)('$order', ({ createFirst, createSecond }) => {
  test('a delayed attempt reads the note of a later one, and does not acquire again', async () => {
    const clock = new FakeClock()
    const store = new TestStore({ clock })
    vi.spyOn(store, 'acquire').mockImplementationOnce(async (request) => {
      await new Promise<void>((resolve) => clock.after(1_000, resolve))
      return store.acquire(request)
    })
    const delayed = getRejection(closeAfterTest(createFirst({ store })).acquire('order', STEP))
    await clock.advance(500)
    await (await closeAfterTest(createSecond({ store })).acquire('order', STEP)).release()
    await clock.advance(1_000)
    expect(await delayed).toMatchObject({ code: 'LOCK_LOST' })
  })
})
