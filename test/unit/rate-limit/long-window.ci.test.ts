/** The stores in memory. Each other store runs the same suite in `test/stores`. */

import { describe, onTestFinished } from 'vitest'
import type { LockStore } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { createRecordStore } from '../../../src/store/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { MemoryDatabase, openMemoryBackend } from '../../stores/records/memory-records.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { skipAhead } from '../../support/real-clocks.js'
import { type LimiterCaller, testLongWindow } from '../../support/store/long-window-suite.js'

const create = useLocksmiths()
let locksmithCount = 0

function start(store: LockStore): LimiterCaller {
  const locksmith = create({ store, name: `worker-${++locksmithCount}` })
  return {
    tryCall: async (name, limits, options) => (await createRateLimiter(locksmith, name, limits).tryUsing(options, () => {})).ran,
    query: (filter) => locksmith.query(filter),
  }
}

describe('TestStore', () => {
  testLongWindow(() => {
    const clock = new FakeClock()
    const store = new TestStore({ clock })
    return { start: () => start(store), skip: (ms) => clock.advance(ms), getRealMs: () => 0 }
  })
})

describe('a record store', () => {
  testLongWindow(() => {
    let skippedMs = 0
    const database = new MemoryDatabase(() => Date.now() + skippedMs)
    return {
      start() {
        const store = createRecordStore(openMemoryBackend(database))
        onTestFinished(() => store.close())
        return start(store)
      },
      skip(ms) {
        skippedMs += ms
        return skipAhead(ms)
      },
      getRealMs: () => performance.now(),
    }
  })
})
