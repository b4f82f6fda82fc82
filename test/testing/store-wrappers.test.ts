// What an application changes in a built-in store takes effect, although the store has members that the application does not know.

import { expect, onTestFinished, test, vi } from 'vitest'
import { createRecordStore, type LockStore } from '../../src/store/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { MemoryDatabase, openMemoryBackend } from '../stores/records/memory-records.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { until } from '../support/util/until.js'

const HOUR_MS = 3_600_000
const OWNED = { owner: 'run', ttlMs: HOUR_MS }
const open = useLocksmiths()

function wrap(store: LockStore, overrides: Partial<LockStore>): LockStore {
  return new Proxy(store, {
    get(target, key) {
      const value = Reflect.get(Object.hasOwn(overrides, key) ? overrides : target, key)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
}

test("an owner's idle lock learns of a loss that only a wrapper reports", async () => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const renew = vi.fn(store.renew.bind(store))
  const lock = await open({ store: wrap(store, { renew }) }).acquire('cart', OWNED)
  await clock.advance(10_000)
  renew.mockResolvedValue({ status: 'lost' })
  await clock.advance(2_000)
  expect(lock.state).toBe('lost')
})

test("an owner's lock is checked at the checkEveryMs of a wrapper", async () => {
  const store = createRecordStore(openMemoryBackend(new MemoryDatabase()), { checkEveryMs: HOUR_MS })
  onTestFinished(() => store.close())
  const { signal } = await open({ store: wrap(store, { checkEveryMs: 10 }) }).acquire('cart', OWNED)
  await (await open({ store }).restore({ name: 'cart', owner: 'run' })).release()
  await until(() => signal.aborted)
})
