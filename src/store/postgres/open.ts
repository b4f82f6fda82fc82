/** Makes the store for `postgres://…`. */

import { systemClock } from '../../util/time/clock.js'
import { DocumentStore, type DocumentStoreTimings } from '../documents/document-store.js'
import type { LockStore } from '../store.js'
import { PostgresBackend, type PostgresSettings } from './postgres-backend.js'

/** Waiters are woken. Asking every two seconds is for the case that a message is lost. */
const TIMES: DocumentStoreTimings = { claimWindowMs: 5_000, checkEveryMs: 2_000, waiterLifeMs: 30_000 }

export function openPostgresStore(settings: PostgresSettings, times = TIMES): LockStore {
  return new DocumentStore(() => new PostgresBackend(settings), systemClock, times)
}
