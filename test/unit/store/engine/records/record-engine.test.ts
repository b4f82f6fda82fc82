import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { BuiltInBackend, GuardBackend } from '../../../../../src/store/engine/records/backend.js'
import { openRecordStore } from '../../../../../src/store/engine/records/record-engine.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { systemClock } from '../../../../../src/util/time/clock.js'
import { createRequest, expectGrant } from '../../../../support/store/claims.js'
import { RecordTable } from '../../../../support/store/record-table.js'
import { createSpyListener } from '../../../../support/store/session-listener.js'
import { until } from '../../../../support/util/until.js'

/** The guard records and the queries of MySQL and MongoDB, on a backend in memory. */

function open(overrides: Partial<BuiltInBackend> = {}, records = new RecordTable()) {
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
      ...overrides,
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

test('a waiter gets the lock at the first check after the guarding transaction has ended', async () => {
  const clock = new FakeClock()
  using _now = vi.spyOn(systemClock, 'now').mockImplementation(() => clock.now())
  using _after = vi.spyOn(systemClock, 'after').mockImplementation((delayMs, fire) => clock.after(delayMs, fire))
  const records = new RecordTable()
  const startMs = Date.now()
  const read = async (keys: readonly string[]) => ({ records: records.find(keys), nowMs: startMs + clock.now() })
  const { store, guard, record } = open({ read }, records)
  const waiter = createSpyListener()
  await store.listen('b', waiter)
  await expectGrant(store, 'a.1')
  await record?.mark('a.1')
  await store.acquire(createRequest('b.1'))

  guard.tryRevoke.mockResolvedValue(false)
  await store.release('k', 'a.1')
  await clock.advance(60)
  expect(waiter.granted).not.toHaveBeenCalled()
  guard.tryRevoke.mockResolvedValue(true)
  await clock.advance(20)
  expect(waiter.granted).toHaveBeenCalledOnce()
})

test('a guard is not revoked after a reader has joined the lock, whose snapshot would then look stale', async () => {
  const records = new RecordTable()
  const [{ store, guard, record }, other] = [open({}, records), open({}, records)]
  const reader = { mode: 'counted' } as const
  await expectGrant(store, 'a.1', reader)
  await record?.mark('a.1')
  // The lock is about to change hands, but the transaction is still open, and another process joins meanwhile.
  guard.tryRevoke.mockImplementationOnce(() => expectGrant(other.store, 'b.1', reader).then(() => false))
  const [, reply] = await Promise.all([store.release('k', 'a.1'), store.acquire(createRequest('a.2', reader))])
  expect(reply.status).toBe('waiting')
  await until(async () => (await store.query({ name: 'k' })).held.length === 2)
  expect(guard.tryRevoke).toHaveBeenCalledOnce()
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

test.each([
  [undefined, 8],
  [2, 2],
])('with maxConcurrentScans %s, %i scans run at once', async (maxConcurrentScans, expectedCount) => {
  let [count, maxCount] = [0, 0]
  const scan = async () => {
    maxCount = Math.max(maxCount, ++count)
    await setImmediate()
    count -= 1
    return []
  }
  const { store } = open({ scan, ...(maxConcurrentScans && { maxConcurrentScans }) })
  await Promise.all(Array.from({ length: 20 }, (_, i) => store.query({ prefix: `tenant:${i}:` })))
  expect(maxCount).toBe(expectedCount)
})

test('a consistent read that times out ends its own connection, and not that of the locks', async () => {
  const clock = new FakeClock()
  using _now = vi.spyOn(systemClock, 'now').mockImplementation(() => clock.now())
  using _after = vi.spyOn(systemClock, 'after').mockImplementation((delayMs, fire) => clock.after(delayMs, fire))
  const consistentReader = { read: vi.fn(() => new Promise<never>(() => {})), disconnect: vi.fn() }
  const disconnect = vi.fn()
  const { store } = open({ mayLag: true, consistentReader, disconnect })
  const failing = expect(store.query({ name: 'k', infoIncludes: 'run-1' })).rejects.toMatchObject({ kind: 'unreachable' })
  await until(() => consistentReader.read.mock.calls.length > 0)
  await clock.advance(5_000)
  await failing
  expect(consistentReader.disconnect).toHaveBeenCalledOnce()
  expect(disconnect).not.toHaveBeenCalled()
})

test("a write that its record's history no longer covers is repeated if the other writes account for the batch's count", async () => {
  const records = new RecordTable()
  const other = open({}, records).store
  const write = vi.fn<BuiltInBackend['write']>(async (writes) => records.write(writes))
  write.mockImplementationOnce(async (writes) => {
    // Another process writes one of the records first, more often than its history shows.
    for (let i = 0; i < 10; i++) {
      await expectGrant(other, `b.${i}`, { name: 'busy' })
      await other.release('busy', `b.${i}`)
    }
    return records.write(writes)
  })
  const { store } = open({ write }, records)
  await Promise.all(['first', 'second', 'busy'].map((name, i) => expectGrant(store, `a.${i}`, { name })))
  expect(write.mock.calls.map(([writes]) => writes.length)).toEqual([3, 1])
})
