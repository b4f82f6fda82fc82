import type { SessionExitHandler } from '../../../src/store/engine/documents/backend.js'
import type { LockStore } from '../../../src/store/store.js'
import type { ConformanceCase } from '../../../src/testing/conformance/case.js'
import { storeConformance } from '../../../src/testing/conformance/store/suite.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { TEST_TIMINGS } from './documents.js'
import { MemoryBackend } from './memory-backend.js'
import { ALL_CAPABILITIES } from './store-cases.js'

/**
 * The conformance suite for a document store on an in-memory backend and a fake clock. Omits the out-of-memory cases, which do not apply.
 *
 * @param createStore creates the store of each case; all callers of `open` share one backend
 */
export function documentSuite(
  createStore: (open: (onSessionsEnded: SessionExitHandler) => MemoryBackend, clock: FakeClock, times: typeof TEST_TIMINGS) => LockStore,
): ConformanceCase[] {
  let backend: MemoryBackend
  const cases = storeConformance({
    ...TEST_TIMINGS,
    ...ALL_CAPABILITIES,
    detectsDeadWaiters: true,
    detectsProcessExit: true,
    setClock: async (aheadMs) => void (backend.aheadMs = aheadMs),
    async open() {
      const clock = new FakeClock()
      const listeners: SessionExitHandler[] = []
      backend = new MemoryBackend(clock, async (...args) => void (await Promise.all(listeners.map((listener) => listener(...args)))))
      const open = (onSessionsEnded: SessionExitHandler) => {
        listeners.push(onSessionsEnded)
        return backend
      }
      const store = createStore(open, clock, TEST_TIMINGS)
      return { store, advance: (ms) => clock.advance(ms), close: () => store.close() }
    },
  })
  return cases.filter(({ skip }) => skip === undefined)
}
