/** Makes the store for `postgres://…`. */

import { systemClock } from '../../util/clock.js'
import { DocumentStore, type DocumentStoreTimes } from '../documents/document-store.js'
import type { LockStore } from '../store.js'
import { PostgresEngine, type PostgresSettings } from './postgres-engine.js'

/** Waiters are woken. Asking every two seconds is for the case that a message is lost. */
const TIMES: DocumentStoreTimes = { claimWindowMs: 5_000, checkEveryMs: 2_000, waiterLifeMs: 30_000 }

export function openPostgres(settings: PostgresSettings, times = TIMES): LockStore {
  return new DocumentStore(() => new PostgresEngine(settings), systemClock, times)
}
