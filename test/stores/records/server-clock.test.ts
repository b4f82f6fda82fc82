import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { getOwnerFilter } from '../../../src/locksmith/owner-holds.js'
import { openRecordStore } from '../../../src/store/engine/records/record-engine.js'
import { createRecordStore, type RecordBackend, type RecordWrite } from '../../../src/store/index.js'
import { systemClock } from '../../../src/util/time/clock.js'
import { expectGrant } from '../../support/store/claims.js'
import { RecordTable } from '../../support/store/record-table.js'

// Late requests and changes of the server's clock. Time passes only when a test says so.

const TTL_MS = 4_000
const READER = { ttlMs: TTL_MS, mode: 'counted', limit: 0 } as const

let records: RecordTable
let localMs: number
let offsetMs: number

beforeEach(() => {
  ;[records, localMs, offsetMs] = [new RecordTable(), systemClock.now(), Date.now()]
  vi.spyOn(systemClock, 'now').mockImplementation(() => (localMs += 0.001))
  onTestFinished(() => void vi.restoreAllMocks())
})

const write = async (writes: readonly RecordWrite[]) => records.write(writes)

/** Opens a store that has been used before, and has to read the clock again. */
async function open() {
  const backend = {
    read: vi.fn<RecordBackend['read']>(async (keys) => ({ records: records.find(keys), nowMs: localMs + offsetMs })),
    write: vi.fn(write),
    reserve: vi.fn<RecordBackend['reserve']>(async () => true),
    scan: async () => [],
    close: async () => {},
  }
  const store = createRecordStore(backend)
  onTestFinished(() => store.close())
  await store.query({})
  localMs += 1_001
  return {
    store,
    backend,
    request: async (id: string, queue = false) =>
      (
        await store.acquire({
          name: 'k',
          id,
          mode: 'exclusive',
          permits: 1,
          limit: 1,
          ttlMs: TTL_MS,
          priority: 0,
          ticket: 0,
          queue,
          info: '',
        })
      ).status,
    /** Runs a step after the next read has taken the time, and before it takes the records. */
    interruptRead: (step: () => Promise<unknown>) =>
      backend.read.mockImplementationOnce(async (keys) => {
        const nowMs = localMs + offsetMs
        await step()
        return { records: records.find(keys), nowMs }
      }),
  }
}

test.each([
  ['is late', () => (localMs += TTL_MS)],
  ['spans a rollback of more than a lease', () => (offsetMs -= 60_000)],
  ['spans a rollback of less than a lease', () => (offsetMs -= 3_000)],
])('a read that %s does not shorten the lease of another process', async (_, change) => {
  const [holder, waiter, third] = [await open(), await open(), await open()]
  waiter.interruptRead(() => {
    change()
    return expectGrant(holder.store, 'a.1', { ttlMs: TTL_MS })
  })
  expect(await waiter.request('b.1', true)).toBe('waiting')
  expect(await third.request('c.1', true)).toBe('waiting')
  localMs += TTL_MS - 10
  expect((await third.store.query({ name: 'k' })).held).toMatchObject([{ id: 'a.1' }])
})

test.each([
  ['was forgotten', 60_000],
  ['has no keepMs', 0],
])('a time that is truncated to milliseconds does not revive a result that %s', async (_, keepMs) => {
  const [runner, other] = [await open(), await open()]
  other.backend.read.mockImplementationOnce(async (keys) => ({ records: records.find(keys), nowMs: localMs + offsetMs - 0.9 }))
  await expectGrant(runner.store, 'a.1')
  await runner.store.release('k', 'a.1', { outcome: { text: 'result', keepMs } })
  if (keepMs > 0) await runner.store.forget?.('k')
  await expectGrant(other.store, 'b.1', { acceptCachedResult: true })
})

describe("after an owner's lease has expired", () => {
  const INFO = '["run"]'
  const LOOKUP = { name: 'k', ...getOwnerFilter('run') }

  test('a lookup that has missed the lock makes a late renewal fail', async () => {
    const [step, lastStep] = [await open(), await open()]
    await expectGrant(step.store, 'a.1', { ttlMs: TTL_MS, info: INFO })
    localMs += TTL_MS / 2
    let found: unknown
    step.backend.write.mockImplementationOnce(async (writes) => {
      localMs += TTL_MS / 2 + 10
      found = (await lastStep.store.query(LOOKUP)).held
      return write(writes)
    })

    expect(await step.store.renew('k', 'a.1', TTL_MS)).toEqual({ status: 'lost' })
    expect([found, (await lastStep.store.query(LOOKUP)).held]).toEqual([[], []])
  })

  test('a lookup finds the lock if a late renewal precedes its removal', async () => {
    const [step, lastStep] = [await open(), await open()]
    await expectGrant(step.store, 'a.1', { ttlMs: TTL_MS, info: INFO })
    localMs += TTL_MS / 2
    let found: unknown
    step.backend.write.mockImplementationOnce(async (renewal) => {
      localMs += TTL_MS / 2 + 10
      lastStep.backend.write.mockImplementationOnce((removal) => write(renewal).then(() => write(removal)))
      found = (await lastStep.store.query(LOOKUP)).held
      return renewal.length
    })

    await step.store.renew('k', 'a.1', TTL_MS)
    expect(found).toMatchObject([{ id: 'a.1' }])
  })

  test('only the first lookup of that owner writes', async () => {
    const [step, { store, backend }] = [await open(), await open()]
    await expectGrant(step.store, 'a.1', { ttlMs: TTL_MS, info: INFO })
    await store.query(LOOKUP)
    localMs += TTL_MS + 10
    await store.query({ name: 'k' })
    await store.query({ name: 'k', ...getOwnerFilter('other') })
    expect(backend.write).not.toHaveBeenCalled()

    await store.query(LOOKUP)
    await store.query(LOOKUP)
    expect(backend.write).toHaveBeenCalledOnce()
  })
})

test('a slow process writes a busy record after its first reservation', async () => {
  const ROUND_TRIP_MS = 1_900
  const [holder, { backend, request }] = [await open(), await open()]
  let ttlMs = 60_000
  const patchRecord = (fields: object) => records.set('k', { ...records.get('k')!, ...fields })
  const changeRecord = () => {
    patchRecord({ reservedUntilMs: 0 })
    return holder.store.renew('k', 'a.1', (ttlMs += 10_000))
  }
  await expectGrant(holder.store, 'a.1', { ttlMs })

  backend.read.mockImplementation(async (keys) => ({ records: records.find(keys), nowMs: (localMs += ROUND_TRIP_MS) + offsetMs }))
  backend.write.mockImplementation(async (writes) => {
    if (backend.reserve.mock.calls.length === 0) await changeRecord()
    return write(writes)
  })
  backend.reserve.mockImplementation(async (_key, { version, untilMs }) => {
    // A reservation does not last until the next one arrives. The changes stop at some point, so that the request ends in any case.
    if (backend.reserve.mock.calls.length < 4) await changeRecord()
    patchRecord({ version, reservedUntilMs: untilMs })
    localMs += ROUND_TRIP_MS
    return true
  })

  expect(await request('b.1', true)).toBe('waiting')
  expect(backend.reserve).toHaveBeenCalledTimes(1)
})

test('a late read does not shorten a cached result', async () => {
  const [runner, other] = [await open(), await open()]
  other.interruptRead(async () => {
    localMs += TTL_MS
    await expectGrant(runner.store, 'a.1')
    await runner.store.release('k', 'a.1', { outcome: { text: 'done', keepMs: 5_000 } })
  })
  await expectGrant(other.store, 'b.1', READER)
  expect(await runner.store.getResultTtlMs?.('k')).toBeGreaterThan(4_990)
})

test('a lease is not longer if the clock is set back during its renewal', async () => {
  const { store, backend } = await open()
  await expectGrant(store, 'a.1', { ttlMs: TTL_MS })
  localMs += 500
  backend.write.mockImplementationOnce(async (writes) => {
    offsetMs -= 60_000
    await store.query({})
    return write(writes)
  })
  expect(await store.renew('k', 'a.1', TTL_MS)).toMatchObject({ status: 'held', validUntilMs: expect.closeTo(localMs + TTL_MS, -2) })
})

test('a renewal after a rollback fails the late write of a process that saw the lease expire', async () => {
  const [holder, other] = [await open(), await open()]
  await expectGrant(holder.store, 'a.1', { ttlMs: TTL_MS })
  localMs += TTL_MS + 100
  other.backend.write.mockImplementationOnce(async (writes) => {
    offsetMs -= TTL_MS + 600
    expect((await holder.store.renew('k', 'a.1', TTL_MS)).status).toBe('held')
    return write(writes)
  })
  expect(await other.request('b.1')).toBe('busy')
})

test.each([
  [1_200, 3_000],
  [90, 150],
])('after a request that took %i ms to arrive, a grant has nearly all of its %i ms', async (delayMs, ttlMs) => {
  const { store, backend } = await open()
  backend.read.mockImplementationOnce(async () => ({ records: [], nowMs: (localMs += delayMs) + offsetMs }))
  expect((await expectGrant(store, 'a.1', { ttlMs })).validUntilMs - localMs).toBeGreaterThan(0.89 * ttlMs)
})

test('the clock is read again after a virtual machine was paused', async () => {
  const [other, { store }] = [await open(), await open()]
  await store.query({})
  const pausedAtMs = localMs
  offsetMs += 60_000
  vi.spyOn(systemClock, 'missedMs').mockImplementation((sinceMs) => (sinceMs < pausedAtMs ? 60_000 : 0))
  await expectGrant(store, 'a.1', { ttlMs: TTL_MS })
  expect(await other.request('b.1')).toBe('busy')
})

test.each([
  ['no', undefined, 0],
  ['a', { keepMs: 500 }, 1],
])('a release with %s minimum hold reads the clock only if it needs to', async (_, options, readCount) => {
  const { store, backend } = await open()
  await expectGrant(store, 'a.1', { ttlMs: TTL_MS })
  backend.read.mockClear()
  localMs += 1_200
  expect(await store.release('k', 'a.1', options)).toEqual({ status: 'released' })
  expect(backend.read).toHaveBeenCalledTimes(readCount)
})

test('large results displace older rows from the cache', async () => {
  const { store, backend } = await open()
  await expectGrant(store, 'a.1')
  for (let i = 2; i < 12; i++) {
    await expectGrant(store, `a.${i}`, { name: `${i}` })
    await store.release(`${i}`, `a.${i}`, { outcome: { text: 'x'.repeat(900_000), keepMs: 0 } })
  }
  backend.read.mockClear()
  expect(await store.release('k', 'a.1')).toEqual({ status: 'released' })
  expect(backend.read).toHaveBeenCalledTimes(1)
})

test('a waiter may hand off a grant from a process whose estimate of the time was later', async () => {
  const [holder, waiter] = [await open(), await open()]
  await expectGrant(holder.store, 'a.1')
  await waiter.request('b.1', true)
  waiter.interruptRead(() => {
    localMs += 10
    return holder.store.release('k', 'a.1')
  })
  localMs += 1_001
  expect((await expectGrant(waiter.store, 'b.1')).allowsHandoff).toBe(true)
})

test('preparing a guard without a request does not count as a reply of the server', async () => {
  const answer = async () => false
  const guard = { dialect: 'mongodb', table: 'locks', prepare: answer, isLocked: answer, tryRevoke: answer } as const
  const store = openRecordStore({ ...(await open()).backend, guard }, '')
  onTestFinished(() => store.close())
  expect([await store.guardRow?.('k')?.record?.prepare(), store.lastReplyAtMs]).toEqual([false, undefined])
})

test('the clock is read again after a request has failed, because another server may have taken over', async () => {
  const [other, { store, backend }] = [await open(), await open()]
  await expectGrant(store, 'a.1', { name: 'earlier' })
  backend.write.mockRejectedValueOnce(new Error('connection lost'))
  offsetMs += 60_000
  await store.release('earlier', 'a.1')
  await expectGrant(store, 'a.2', { ttlMs: TTL_MS })
  expect(await other.request('b.1')).toBe('busy')
})

test('a renewal near the end of its lease reads the clock, and does not revive a lease that has expired', async () => {
  const { store } = await open()
  await expectGrant(store, 'a.1', { ttlMs: 500 })
  localMs += 450
  offsetMs += 200
  expect(await store.renew('k', 'a.1', 500)).toEqual({ status: 'lost' })
})
