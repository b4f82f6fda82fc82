import type { Ended } from '../../../src/store/documents/engine.js'
import type { LockStore } from '../../../src/store/store.js'
import type { ConformanceCase } from '../../../src/testing/case.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { storeConformance } from '../../../src/testing/store-conformance.js'
import { TIMES } from './documents.js'
import { MemoryEngine } from './memory-engine.js'
import { ALL_PARTS } from './store-cases.js'

/**
 * The published suite for a store on texts in memory, by a clock that is moved by hand. Without the cases for a full memory, which this has not.
 *
 * @param storeOn makes the store of each case; whoever calls `open` shares its texts with the others
 */
export function documentSuite(
  storeOn: (open: (ended: Ended) => MemoryEngine, clock: FakeClock, times: typeof TIMES) => LockStore,
): ConformanceCase[] {
  let engine: MemoryEngine
  const cases = storeConformance({
    ...TIMES,
    ...ALL_PARTS,
    seesWhoIsGone: true,
    knowsDeath: true,
    setClock: async (aheadMs) => void (engine.aheadMs = aheadMs),
    async open() {
      const clock = new FakeClock()
      const told: Ended[] = []
      engine = new MemoryEngine(clock, async (...ended) => void (await Promise.all(told.map((tell) => tell(...ended)))))
      const open = (ended: Ended) => {
        told.push(ended)
        return engine
      }
      const store = storeOn(open, clock, TIMES)
      return { store, advance: (ms) => clock.advance(ms), close: () => store.close() }
    },
  })
  return cases.filter(({ skip }) => skip === undefined)
}
