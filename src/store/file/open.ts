/** Makes the store for `file:…`. */

import { hrtimeClock } from '../../util/time/clock.js'
import { DocumentStore, type DocumentStoreTimings } from '../documents/document-store.js'
import type { LockStore } from '../store.js'
import { FileBackend } from './file-backend.js'

/**
 * Waiters are woken, also when a process ends. Asking every second, and less often further behind, is for the case that a message is lost:
 * two holders in a row may each be killed between a release and its messages, so that the next waiter knows of neither.
 */
const TIMES: DocumentStoreTimings = { claimWindowMs: 5_000, checkEveryMs: 1_000, waiterLifeMs: 10_000 }

/**
 * @param folder an absolute path
 * @param prefix the beginning of all names in the file; locksmiths with another prefix do not see them
 */
export function openFileStore(folder: string, prefix: string): LockStore {
  return new DocumentStore((ended) => new FileBackend(folder, prefix, ended), hrtimeClock, TIMES)
}
