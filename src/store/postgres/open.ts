/** Creates the PostgreSQL store for a `postgres://` URL or a driver's client. */

import { systemClock } from '../../util/time/clock.js'
import { DocumentStore, type DocumentStoreTimings } from '../engine/documents/document-store.js'
import type { LockStore } from '../store.js'
import type { PostgresSettings } from './connection/store-connections.js'
import { PostgresBackend } from './postgres-backend.js'

/** Waiters are woken by NOTIFY. Polling every two seconds covers lost notifications. */
const TIMINGS: DocumentStoreTimings = { claimWindowMs: 5_000, checkEveryMs: 2_000, waiterLifeMs: 30_000 }

export function openPostgresStore(settings: PostgresSettings, timings = TIMINGS): LockStore {
  return new DocumentStore(() => new PostgresBackend(settings), systemClock, timings)
}
