import { expect, test } from 'vitest'
import type { Apply } from '../../../../../src/store/engine/documents/backend.js'
import type { DocumentStore } from '../../../../../src/store/engine/documents/document-store.js'
import { openDocumentStore } from '../../../../support/store/documents.js'
import { MemoryBackend } from '../../../../support/store/memory-backend.js'

const REQUEST = { name: 'k', mode: 'counted', permits: 1, limit: 9, priority: 0, ticket: 0, queue: true, info: '[]' } as const
const MOVE = { name: 'k', stepMs: 10, remainingMs: 1_000, info: '[]', othersInfo: '[]', receipt: 'r' }

test.each<[string, number, (store: DocumentStore) => Promise<unknown>]>([
  ['a long grant', 3_000, (store) => store.acquire({ ...REQUEST, id: 'b.1', ttlMs: 9_000 })],
  ['a short grant', 1_500, (store) => store.acquire({ ...REQUEST, id: 'b.1', ttlMs: 1_500 })],
  ['a grant that ends first', 1_000, (store) => store.acquire({ ...REQUEST, id: 'b.1', ttlMs: 100 })],
  ['a renewal', 2_000, (store) => store.renew('k', 'a.2', 9_000)],
  ['a minimum hold', 2_000, (store) => store.release('k', 'a.2', { keepMs: 9_000 })],
  ['a release', 3_000, (store) => store.release('k', 'a.2')],
  ['a move to a pool', 3_000, (store) => store.poolPermits({ ...MOVE, id: 'a.2' })],
])('beside leases of 1, 2 and 3 seconds, %s must be written within %i ms', async (_, expectedMs, operate) => {
  let remainingMs: number[] = []
  const { store } = openDocumentStore(
    class extends MemoryBackend {
      override update<Result>(name: string, apply: Apply<Result>): Promise<Result> {
        return super.update(name, (snapshot) => {
          const update = apply(snapshot)
          remainingMs = [update.writeDeadlineMs, Number(update.firstLeaseEndMs)].map((atMs) => atMs - snapshot.nowMs)
          return update
        })
      }
    },
  )
  for (const i of [1, 2, 3]) await store.acquire({ ...REQUEST, id: `a.${i}`, ttlMs: i * 1_000 })
  await operate(store)
  expect(remainingMs).toEqual([expectedMs, 1_000])
})

test('the deadline of a release is the end of its own lease', async () => {
  let remainingMs: number | undefined
  const { store } = openDocumentStore(
    class extends MemoryBackend {
      override update<Result>(name: string, apply: Apply<Result>): Promise<Result> {
        return super.update(name, (snapshot) => {
          const update = apply(snapshot)
          remainingMs = Number(update.getRemovedLeaseEndMs?.()) - snapshot.nowMs
          return update
        })
      }
    },
  )
  for (const i of [1, 2, 3]) await store.acquire({ ...REQUEST, id: `a.${i}`, ttlMs: i * 1_000 })
  expect(remainingMs).toBe(Number.POSITIVE_INFINITY)
  await store.release('k', 'a.2')
  expect(remainingMs).toBe(2_000)
  await store.release('k', 'a.3', { keepMs: 9_000 })
  expect(remainingMs).toBe(3_000)
})
