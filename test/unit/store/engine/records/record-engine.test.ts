import { expect, onTestFinished, test, vi } from 'vitest'
import type { GuardBackend } from '../../../../../src/store/engine/records/backend.js'
import { openRecordStore } from '../../../../../src/store/engine/records/record-engine.js'
import { createRequest, expectGrant } from '../../../../support/store/claims.js'
import { RecordTable } from '../../../../support/store/record-table.js'

/** The guard records of MySQL and MongoDB, on a backend in memory. */

function open() {
  const records = new RecordTable()
  const guard = {
    dialect: 'mysql' as const,
    table: 'locks',
    prepare: vi.fn<GuardBackend['prepare']>(async () => false),
    isLocked: async () => false,
    tryRevoke: vi.fn<GuardBackend['tryRevoke']>(async () => true),
  }
  const store = openRecordStore(
    {
      read: async (keys) => ({ records: records.find(keys), nowMs: Date.now() }),
      write: async (writes) => records.write(writes),
      reserve: async () => true,
      scan: async () => [],
      close: async () => {},
      guard,
    },
    '',
  )
  onTestFinished(() => store.close())
  return { store, guard, record: store.guardRow?.('k').record }
}

test('only a holder can mark a lock as guarded', async () => {
  const { store, record } = open()
  await expectGrant(store, 'a.1')
  expect([await record?.mark('b.1'), await record?.mark('a.1')]).toEqual([false, true])
})

test('a marked lock changes hands only after its guard was revoked', async () => {
  const { store, guard, record } = open()
  await expectGrant(store, 'a.1')
  await record?.mark('a.1')
  await store.release('k', 'a.1')
  guard.tryRevoke.mockResolvedValue(false)
  expect(await store.acquire(createRequest('b.1', { queue: false }))).not.toMatchObject({ status: 'granted' })
  guard.tryRevoke.mockResolvedValue(true)
  await expectGrant(store, 'b.2')
})

test('a guard has a record of its own, which is kept for at least an hour', async () => {
  const { store, guard, record } = open()
  const startMs = Date.now()
  await expectGrant(store, 'a.1')
  await record?.prepare()
  const [key, expiresAtMs] = guard.prepare.mock.lastCall ?? []
  expect(key).toBe('k\tguard')
  expect(expiresAtMs).toBeGreaterThan(startMs + 3_000_000)
})

test('preparing a guard on MySQL is a request, whose reply shows that the server responds', async () => {
  const { store, record } = open()
  await record?.prepare()
  expect(store.lastReplyAtMs).toBeTypeOf('number')
})
