import { DocumentStore } from '../../../src/store/documents/document-store.js'
import type { Ended } from '../../../src/store/documents/engine.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { MemoryEngine } from './memory-engine.js'

/** Short, to keep the tests fast. */
export const TIMES = { claimWindowMs: 400, checkEveryMs: 100, waiterLifeMs: 1_500 }

export interface Documents {
  readonly clock: FakeClock
  readonly engine: MemoryEngine
  readonly store: DocumentStore
  /** Notifies the store that the processes of these sessions have exited. */
  readonly tell: Ended
}

/** Opens a document store on an in-memory backend, which detects the end of a session as the SQLite store detects a process exit. */
export function openDocuments(Backend = MemoryEngine): Documents {
  const clock = new FakeClock()
  // The store's constructor calls `open`, which assigns both.
  let backend!: MemoryEngine
  let notify!: Ended
  const open = (onSessionsEnded: Ended) => {
    notify = onSessionsEnded
    backend = new Backend(clock, onSessionsEnded)
    return backend
  }
  const store = new DocumentStore(open, clock, TIMES)
  return { clock, store, engine: backend, tell: notify }
}
