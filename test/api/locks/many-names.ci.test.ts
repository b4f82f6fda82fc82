import { expect, test } from 'vitest'
import type { AcquireOptions } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { heapUsedAfterGc } from '../../support/util/leaks.js'

/** The lists of names are kept above the store, so one store is enough. */
const create = useLocksmiths()

const LISTS: Record<string, AcquireOptions> = {
  'a plain lock': {},
  "an owner's lock": { owner: 'run' },
  'an idempotent lock': { owner: 'run', idempotent: true },
}

/** Measures while the last name is requested, because an idempotent request replaces its handles afterward. */
async function measureBytesPerName(count: number, options: AcquireOptions): Promise<number> {
  // The time stands still, so no short lease expires during a garbage collection.
  const store = new TestStore({ clock: new FakeClock() })
  await using locksmith = create({ store })
  const names = Array.from({ length: count }, (_, index) => `order:${10_000 + index}`)
  const acquire = store.acquire.bind(store)
  let peakBytes = Number.NaN
  store.acquire = (request) => {
    if (request.name === names.at(-1)) peakBytes = heapUsedAfterGc()
    return acquire(request)
  }

  const startBytes = heapUsedAfterGc()
  const lock = await locksmith.acquire(names, { ...options, ttlMs: 600_000 })
  peakBytes = Math.max(peakBytes, heapUsedAfterGc())
  await lock.release()
  return (peakBytes - startBytes) / count
}

test.each(Object.entries(LISTS))('a name of %s takes about the same memory among 500 and among 5,000', async (_, options) => {
  // Loads the code, and lets the previous test's objects be collected.
  await measureBytesPerName(20, options)
  const amongFew = await measureBytesPerName(500, options)
  expect(await measureBytesPerName(5_000, options)).toBeLessThan(1.5 * amongFew)
})
