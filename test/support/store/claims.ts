/** Helpers for tests that send requests to a store directly. */

import { assert, onTestFinished } from 'vitest'
import { openPostgresStore } from '../../../src/store/postgres/open.js'
import { resolvePostgresOptions } from '../../../src/store/postgres/options.js'
import type { ClaimRequest, Grant, LockStore } from '../../../src/store/store.js'
import { processWarnings } from '../../../src/warnings.js'

export const TTL_MS = 3_600_000

/** Returns an exclusive request for the lock `k`. */
export function createRequest(id: string, overrides: Partial<ClaimRequest> = {}): ClaimRequest {
  return {
    name: 'k',
    id,
    mode: 'exclusive',
    permits: 1,
    limit: 0,
    ttlMs: TTL_MS,
    priority: 0,
    ticket: 0,
    queue: true,
    info: '',
    ...overrides,
  }
}

export async function expectGrant(store: LockStore, id: string, overrides?: Partial<ClaimRequest>): Promise<Grant> {
  const reply = await store.acquire(createRequest(id, overrides))
  assert(reply.status === 'granted', `the reply is ${reply.status}`)
  return reply
}

/** Opens a store whose waiters need not poll. It is closed when the test ends. */
export function openPostgres(url: string, claimWindowMs = 600_000): LockStore {
  const store = openPostgresStore(resolvePostgresOptions({ url }, {}, '', processWarnings), {
    claimWindowMs,
    checkEveryMs: 2_000,
    waiterLifeMs: TTL_MS,
  })
  onTestFinished(() => store.close())
  return store
}
