import type { SessionExitHandler } from '../../../src/store/engine/documents/backend.js'
import { DocumentStore } from '../../../src/store/engine/documents/document-store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { MemoryBackend } from './memory-backend.js'

/** Short, to keep the tests fast. */
export const TEST_TIMINGS = { claimWindowMs: 400, checkEveryMs: 100, waiterLifeMs: 1_500 }

export interface DocumentStoreFixture {
  readonly clock: FakeClock
  readonly backend: MemoryBackend
  readonly store: DocumentStore
  /** Notifies the store that the processes of these sessions have exited. */
  readonly notifyExited: SessionExitHandler
}

/** Opens a document store on an in-memory backend, which detects the end of a session as the SQLite store detects a process exit. */
export function openDocumentStore(Backend = MemoryBackend): DocumentStoreFixture {
  const clock = new FakeClock()
  // The store's constructor calls `open`, which assigns both.
  let backend!: MemoryBackend
  let notify!: SessionExitHandler
  const open = (onSessionsEnded: SessionExitHandler) => {
    notify = onSessionsEnded
    backend = new Backend(clock, onSessionsEnded)
    return backend
  }
  const store = new DocumentStore(open, clock, TEST_TIMINGS)
  return { clock, store, backend, notifyExited: notify }
}
