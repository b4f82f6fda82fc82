/** Creates the SQLite store for a `file:` URL. */

import { hrtimeClock } from '../../util/time/clock.js'
import type { Warnings } from '../../warnings.js'
import { DocumentStore, type DocumentStoreTimings } from '../engine/documents/document-store.js'
import type { LockStore } from '../store.js'
import { prepareDirectory } from './directory/directory.js'
import { SqliteBackend } from './sqlite-backend.js'

/**
 * Waiters are notified, and detect the exit of the processes ahead of them (see `../engine/documents/blockers.ts`). Polling covers the rest, such as
 * a process that is killed between a forced release and its notifications. The first waiter polls once within each claim window.
 */
const TIMINGS: DocumentStoreTimings = { claimWindowMs: 5_000, checkEveryMs: 4_000, waiterLifeMs: 10_000 }

/**
 * @param dir the absolute path of the lock directory
 * @param prefix prepended to every lock name in the database; locksmiths with a different prefix do not see these locks
 */
export function openSqliteStore(dir: string, prefix: string, warnings: Warnings): LockStore {
  const prepare = () => prepareDirectory(dir, warnings)
  return new DocumentStore((onSessionsEnded) => new SqliteBackend(dir, prefix, onSessionsEnded, prepare), hrtimeClock, TIMINGS)
}
