/** A rolling deploy: the attempts of one step run on a released version and on the current version. */

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { load, readKeys } from '../../released/operations.mjs'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { getRecording, listRecorded } from '../../support/recorded-data.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

const STEP = { owner: 'run', idempotent: true, ttlMs: 600_000 }
const createReleased = requireRelease(V3_5_3, '.').createLocksmith
const ORDERS = [
  { order: '3.5.3, then the current version', createFirst: createReleased, createSecond: createLocksmith },
  { order: 'the current version, then 3.5.3', createFirst: createLocksmith, createSecond: createReleased },
]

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

    const { redis } = store
    if (redis === undefined) return

    test.each(listRecorded('attempt'))('restore() finds an unfinished attempt in the recorded data of $commit', async (release) => {
      const client = await redis.connect()
      const { keys } = await getRecording(release, 'attempt', async () => {
        await using older = requireRelease(release, '.').createLocksmith({ url: store.url })
        await using blocker = requireRelease(release, '.').createLocksmith({ url: store.url })
        await blocker.acquire('stock')
        // Closing the locksmith rejects it.
        void Promise.allSettled([older.acquire(['order', 'stock'], STEP)])
        await waitForWaiters(blocker, 'stock')
        return { keys: await readKeys(client) }
      })
      const locksmith = store.create()
      const restore = () => getRejection(locksmith.restore({ name: 'order', owner: 'run' }))
      // The turn and the provisional lock each show the attempt.
      for (const prefixes of [
        ['idempotent:', 'order'],
        ['order', 'idempotent:'],
      ]) {
        await load(client, keys)
        // Their leases last only seconds.
        for (const key of Object.keys(keys).filter((key) => key.endsWith('}'))) {
          await client.command('HSET', key, 'ends', Date.now() + STEP.ttlMs, 'span', STEP.ttlMs)
        }
        for (const prefix of prefixes) {
          expect(await restore()).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
          for (const { name } of (await locksmith.query({ prefix })).held) await locksmith.forceRelease(name)
        }
        expect(await restore()).toMatchObject({ code: 'LOCK_LOST' })
      }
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
