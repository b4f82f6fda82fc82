import { DocumentStore } from '../../../src/store/documents/document-store.js'
import type { Ended } from '../../../src/store/documents/engine.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { MemoryEngine } from './memory-engine.js'

/** Short, so that a test need not wait for long. */
export const TIMES = { claimWindowMs: 400, checkEveryMs: 100, waiterLifeMs: 1_500 }

export interface Documents {
  readonly clock: FakeClock
  readonly engine: MemoryEngine
  readonly store: DocumentStore
  /** Tells the store that the processes of these sessions have ended. */
  readonly tell: Ended
}

/** A store on texts in memory. It sees when a session ends, as one in a folder sees that of a process. */
export function openDocuments(Engine = MemoryEngine): Documents {
  const clock = new FakeClock()
  const made: { engine?: MemoryEngine; tell?: Ended } = {}
  const open = (tell: Ended) => Object.assign(made, { tell, engine: new Engine(clock, tell) }).engine
  const store = new DocumentStore(open, clock, TIMES)
  return { clock, store, ...(made as Required<typeof made>) }
}
