import { setTimeout as sleep } from 'node:timers/promises'
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { createRecordStore, type RecordBackend, type RecordWrite, StoreFailure } from '../../../src/store/index.js'
import { systemClock } from '../../../src/util/time/clock.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { RecordTable } from '../../support/store/record-table.js'
import { until } from '../../support/util/until.js'

// The engine on a backend in memory, which lets a test act between two steps.

const createLocksmith = useLocksmiths()
let records: RecordTable
beforeEach(() => void (records = new RecordTable()))

const write = async (writes: readonly RecordWrite[]) => records.write(writes)

function open(options: object = { checkEveryMs: 50 }) {
  const backend = {
    read: vi.fn<RecordBackend['read']>(async (keys) => ({ records: records.find(keys), nowMs: Date.now() })),
    write: vi.fn(write),
    reserve: vi.fn<RecordBackend['reserve']>(async () => true),
    scan: async () => [...records.values()],
    close: async () => {},
  }
  const store = createRecordStore(backend, options)
  onTestFinished(() => store.close())
  return { backend, locksmith: createLocksmith({ store }) }
}

test('writes a record once to acquire and once to release, and batches the names in flight', async () => {
  const { backend, locksmith } = open()
  await Promise.all(Array.from({ length: 100 }, (_, i) => locksmith.using(`${i}`, () => {})))
  // Two, unless the machine is slow.
  expect(backend.write.mock.calls.length).toBeLessThan(50)
  backend.write.mockClear()
  await locksmith.using('single', () => {})
  expect(backend.write).toHaveBeenCalledTimes(2)
})

test('retries of many contended names do not pile up on the connection', async () => {
  const { backend, locksmith } = open()
  const names = Array.from({ length: 20 }, (_, i) => `${i}`)
  await Promise.all(names.map((name) => locksmith.using(name, () => {})))
  let [pendingCount, mostPending, lossCount] = [0, 0, 0]
  backend.write.mockImplementation(async (writes) => {
    mostPending = Math.max(mostPending, ++pendingCount)
    await sleep(2)
    pendingCount -= 1
    return ++lossCount < 60 ? 0 : write(writes)
  })
  const running = []
  for (const name of names) {
    const writeCount = lossCount
    running.push(locksmith.using(name, () => {}))
    await until(() => lossCount > writeCount)
  }
  await Promise.all(running)
  expect(mostPending).toBeLessThanOrEqual(2)
})

/** Extends a lock while its process waits for another. The writes lose until `isDone()`. Resolves to the number of polls before each. */
async function countPollsDuringRenewal(checkEveryMs: number, isDone: (pollCounts: number[]) => boolean): Promise<number[]> {
  const { backend, locksmith } = open({ checkEveryMs })
  const other = await open().locksmith.acquire('awaited')
  const [lock, waiting] = [await locksmith.acquire('held'), locksmith.acquire('awaited')]
  await waitForWaiters(locksmith, 'awaited')
  const pollCounts: number[] = []
  backend.write.mockImplementation(async (writes) => {
    if (!writes.some(({ key }) => key === 'held') || isDone(pollCounts)) return write(writes)
    pollCounts.push(backend.read.mock.calls.filter(([keys, withTime]) => keys.join() === 'awaited' && !withTime).length)
    return 0
  })
  await lock.extend()
  await other.release()
  await waiting
  return pollCounts
}

test('does not poll while a renewal competes for its write, because both may share one connection', async () => {
  expect(new Set(await countPollsDuringRenewal(60_000, ({ length }) => length === 15)).size).toBe(1)
})

test('still polls every checkEveryMs if that takes long', async () => {
  expect(new Set(await countPollsDuringRenewal(50, (pollCounts) => new Set(pollCounts).size === 3)).size).toBe(3)
})

test('does not write after another process has taken its reservation', async () => {
  const { backend, locksmith } = open()
  await locksmith.using('k', () => {})
  const patch = (key: string, fields: object) => records.set(key, { ...(records.get(key) as RecordWrite), reservedUntilMs: 0, ...fields })
  const writeCounts: number[] = []
  backend.write.mockResolvedValue(0)
  backend.reserve.mockImplementation(async (key, { version, untilMs }) => {
    const isDisplaced = writeCounts.push(backend.write.mock.calls.length) === 1
    patch(key, isDisplaced ? { version: version + 1, reservedUntilMs: untilMs + 3_000 } : { version, reservedUntilMs: untilMs })
    backend.write.mockImplementation(write)
    return true
  })
  await locksmith.using('k', () => {})
  expect(writeCounts.slice(0, 2)).toEqual([writeCounts[0], writeCounts[0]])
})

test('finds out which writes of a batch have matched', async () => {
  const [a, b] = [open().locksmith, open().locksmith]
  await a.acquire('taken')
  await b.query()
  expect((await Promise.all(['free', 'taken'].map((name) => b.tryAcquire(name)))).map(Boolean)).toEqual([true, false])
})

test.each([false, true])('finds that out for a busy lock whose record no longer shows the write (matched: %s)', async (hasMatched) => {
  const [{ backend, locksmith }, other] = [open(), open().locksmith]
  const cycle = (name: string) => other.semaphore(name, 2).using(() => {})
  backend.write.mockImplementationOnce(async (writes) => {
    await cycle(hasMatched ? 'quiet' : 'busy')
    const count = await write(writes)
    for (let i = 0; i < 20; i++) await cycle('busy')
    return count
  })
  await Promise.all(['busy', 'quiet'].map((name) => locksmith.semaphore(name, 2).tryAcquire()))
  expect(backend.write.mock.calls.map(([writes]) => writes.map(({ key }) => key))).toEqual([
    ['busy', 'quiet'],
    [hasMatched ? 'quiet' : 'busy'],
  ])
  expect((await other.query()).held).toHaveLength(2)
})

test.each([
  [0, 1],
  [20, 'LOCK_UNAVAILABLE'],
])('does not repeat a forced release whose reply is lost, after %i further cycles', async (cycles, outcome) => {
  const [{ backend, locksmith: operator }, other] = [open(), open().locksmith]
  await open().locksmith.acquire('k')
  backend.write.mockImplementationOnce(async (writes) => {
    await write(writes)
    for (let i = 0; i < cycles; i++) await other.using('k', () => {})
    await other.acquire('k')
    throw new Error('connection lost')
  })
  expect(await operator.forceRelease('k').catch(({ code }) => code)).toBe(outcome)
  expect((await other.query()).held).toHaveLength(1)
})

test('does not repeat a forced release while its lost write may still be executed', async () => {
  const { backend, locksmith: operator } = open()
  await open().locksmith.acquire('k')
  // The retry matches nothing, for example because the first attempt has locked the row.
  backend.write.mockRejectedValueOnce(new Error('connection lost')).mockResolvedValueOnce(0)
  expect(await getRejection(operator.forceRelease('k'))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(backend.write).toHaveBeenCalledTimes(2)
})

test.each([
  ['with one request', true, 40],
  ['eight at a time if each needs a request', false, 8],
])('reserves the records of a batch that has lost %s', async (_, reservesBatches, maxInFlight) => {
  // Time stands still. With a slow or old sample of the server's clock, a read would precede the first write, and both losses would reserve.
  using _localTime = vi.spyOn(systemClock, 'now').mockReturnValue(systemClock.now())
  using _missedTime = vi.spyOn(systemClock, 'missedMs').mockReturnValue(0)
  using _serverTime = vi.spyOn(Date, 'now').mockReturnValue(Date.now())
  const [{ backend }, other] = [open(), open().locksmith]
  const names = Array.from({ length: 40 }, (_, i) => `${i}`)
  await Promise.all(names.map((name) => other.using(name, () => {})))
  const reserved: number[] = []
  let inFlightCount = 0
  const reserveAll = async ({ length }: readonly unknown[]) => {
    reserved.push((inFlightCount += length))
    await new Promise(setImmediate)
    inFlightCount -= length
    return length
  }
  const store = createRecordStore({ ...backend, reserve: async () => (await reserveAll([1])) > 0, ...(reservesBatches && { reserveAll }) })
  onTestFinished(() => store.close())
  const locksmith = createLocksmith({ store })
  await locksmith.query()
  backend.write.mockResolvedValueOnce(0).mockResolvedValueOnce(0)
  await Promise.all(names.map((name) => locksmith.acquire(name)))
  expect([Math.max(...reserved), reserved.length]).toEqual([maxInFlight, reservesBatches ? 1 : 8])
})

test('does not answer a request from a read that began before it', async () => {
  const [{ backend, locksmith }, lock] = [open(), await open().locksmith.acquire('k')]
  let later: Promise<unknown> | undefined
  backend.read.mockImplementationOnce(async () => {
    const reply = { records: [...records.values()], nowMs: Date.now() }
    await lock.release()
    later = locksmith.tryAcquire('k')
    await new Promise(setImmediate)
    return reply
  })
  expect(await locksmith.forget('k')).toBe(false)
  expect(await later).not.toBeNull()
})

test('tells a waiter of its turn, and a holder of deleted data', async () => {
  const [a, b] = [open().locksmith, open().locksmith]
  const first = await a.acquire('k')
  const waiting = b.acquire('k', { ttlMs: 600_000 })
  await waitForWaiters(a, 'k')
  await first.release()
  const { signal } = await waiting
  records.clear()
  await until(() => signal.aborted)
})

test('fails only the request whose name is too long or whose record has another format', async () => {
  await write([{ key: 'newer', value: '{"v":2}', version: 1, expectedVersion: 0, heldUntilMs: 0, expiresAtMs: 0 }])
  const { locksmith } = open()
  const results = ['\u0001'.repeat(512), 'newer', 'good'].map((name) => locksmith.using(name, () => 'ran').catch(({ code }) => code))
  expect(await Promise.all(results)).toEqual(['LOCK_UNAVAILABLE', 'LOCK_CONFLICT', 'ran'])
  expect(records.get('newer')?.value).toBe('{"v":2}')
})

test('ignores unknown members of a record', async () => {
  await open().locksmith.acquire('k')
  for (const [key, record] of records) records.set(key, { ...record, value: record.value.replace('{', '{"later":1,') })
  expect(await open().locksmith.tryAcquire('k')).toBeNull()
})

test('reports a refusal and a missing clock at once, and rejects invalid arguments', async () => {
  const { backend, locksmith } = open()
  backend.read.mockRejectedValue(new StoreFailure('refused', 'no access'))
  expect((await getRejection(locksmith.acquire('k'))).message).toContain('no access')
  backend.read.mockResolvedValue({ records: [] })
  expect((await getRejection(locksmith.acquire('k'))).message).toContain('nowMs')
  expect(() => createRecordStore({ ...backend, scan: undefined as never })).toThrow('no scan() method')
  for (const options of [{ prefix: 1 }, { ttlMs: 1 }, { checkEveryMs: 0 }])
    expect(() => createRecordStore(backend, options as object)).toThrow(Object.keys(options)[0])
})

test('a waiter that has moved to the front takes the lock when the minimum hold ahead of it ends', async () => {
  // Regular polls would come too late.
  const create = () => open({ checkEveryMs: 600_000, claimWindowMs: 600_000, waiterLifeMs: 9_000_000 }).locksmith
  const [a, ttlMs] = [create(), 600_000]
  const first = await a.acquire('k', { ttlMs })
  const second = create().using('k', { ttlMs, minHoldMs: 100 }, () => 'second')
  await waitForWaiters(a, 'k')
  const third = create().using('k', { ttlMs }, () => 'third')
  await waitForWaiters(a, 'k', 2)
  await first.release()
  expect(await Promise.all([second, third])).toEqual(['second', 'third'])
})

test('local handoffs are limited while a request competes for its place in the queue', async () => {
  const { backend, locksmith } = open()
  let count = 0
  backend.write.mockImplementationOnce(write).mockResolvedValue(0)
  const started = until(() => backend.write.mock.calls.length > 2)
  const running = Array.from({ length: 100 }, () => locksmith.using('k', () => started.then(() => count++)))
  await until(() => backend.write.mock.calls.length > 8 || count === 100)
  expect(count).toBeLessThan(20)
  backend.write.mockImplementation(write)
  await Promise.all(running)
})

test('concurrent queries share their reads, and each gets its own lock', async () => {
  const { backend, locksmith } = open({ checkEveryMs: 60_000 })
  await Promise.all(['1', '2'].map((name) => locksmith.acquire(name, { owner: 'run-1' })))
  backend.read.mockClear()
  const results = await Promise.all(Array.from({ length: 100 }, (_, i) => locksmith.query({ name: `${i % 4}` })))
  expect(results.map(({ held }) => held.map(({ name }) => name).join())).toEqual(Array(25).fill(['', '1', '2', '']).flat())
  expect(backend.read.mock.calls.length).toBeLessThan(10)
})

test.each(['1 {"held":[[secret', '1 {"held":[[1]],"last":[0,0,0]}', '1 {}'])('errors name the lock whose state is %s', async (state) => {
  await open().locksmith.using('invoice:7', () => {})
  for (const [key, record] of records) records.set(key, { ...record, value: `${record.value.split('\n')[0]}\n${state}` })

  const { locksmith } = open()
  for (const request of [() => locksmith.query(), () => locksmith.acquire('invoice:7')]) {
    const error = await getRejection(request())
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('lock "invoice:7" is damaged') })
  }
})
