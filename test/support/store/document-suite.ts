import type { Ended } from '../../../src/store/documents/engine.js'
import type { LockStore } from '../../../src/store/store.js'
import type { ConformanceCase } from '../../../src/testing/case.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { storeConformance } from '../../../src/testing/store-conformance.js'
import { TIMES } from './documents.js'
import { MemoryEngine } from './memory-engine.js'
import { ALL_PARTS } from './store-cases.js'

/**
 * The conformance suite for a document store on an in-memory backend and a fake clock. Omits the out-of-memory cases, which do not apply.
 *
 * @param createStore creates the store of each case; all callers of `open` share one backend
 */
export function documentSuite(
  createStore: (open: (onSessionsEnded: Ended) => MemoryEngine, clock: FakeClock, times: typeof TIMES) => LockStore,
): ConformanceCase[] {
  let backend: MemoryEngine
  const cases = storeConformance({
    ...TIMES,
    ...ALL_PARTS,
    seesWhoIsGone: true,
    knowsDeath: true,
    setClock: async (aheadMs) => void (backend.aheadMs = aheadMs),
    async open() {
      const clock = new FakeClock()
      const listeners: Ended[] = []
      backend = new MemoryEngine(clock, async (...args) => void (await Promise.all(listeners.map((listener) => listener(...args)))))
      const open = (onSessionsEnded: Ended) => {
        listeners.push(onSessionsEnded)
        return backend
      }
      const store = createStore(open, clock, TIMES)
      return { store, advance: (ms) => clock.advance(ms), close: () => store.close() }
    },
  })
  return cases.filter(({ skip }) => skip === undefined)
}
