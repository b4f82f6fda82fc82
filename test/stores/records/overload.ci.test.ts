// It replaces the library's timers, so it must come first.
import './virtual-suite.js'
import { expect, test, vi } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { createRecordStore, type RecordBackend, type RecordWrite } from '../../../src/store/index.js'
import { MemoryDatabase, openMemoryBackend } from './memory-records.js'
import { runInVirtualTime } from './virtual-suite.js'

/** Bursts on a custom backend that is 100 ms away, and whose connection carries one request at a time. The time is virtual. */

const ROUND_TRIP_MS = 100
const LENGTH_PER_MS = 500
const KEEP = { keepMs: 3_600_000 }
const LARGE_RESULT = 'x'.repeat(100_000)

const sleep = (delayMs: number) => new Promise<void>((resolve) => setTimeout(resolve, delayMs))
const times = <T>(count: number, create: (name: string) => T): T[] => Array.from({ length: count }, (_, index) => create(`job ${index}`))

function openProcess(database: MemoryDatabase, options?: LocksmithOptions) {
  const backend = openMemoryBackend(database)
  const connection = { isSilent: false, busyUntilMs: 0 }
  const send = async <T>(length: number, request: () => Promise<T>): Promise<T> => {
    if (connection.isSilent) return new Promise(() => {})
    connection.busyUntilMs = Math.max(connection.busyUntilMs, Date.now()) + ROUND_TRIP_MS + length / LENGTH_PER_MS
    await sleep(connection.busyUntilMs - Date.now())
    return request()
  }
  const distant: RecordBackend = {
    ...backend,
    read: (...args) => send(0, () => backend.read(...args)),
    write: (writes) => send(JSON.stringify(writes).length, () => backend.write(writes)),
  }
  const warnings: string[] = []
  const locksmith = createLocksmith({ store: createRecordStore(distant), onWarning: ({ code }) => warnings.push(code), ...options })
  return { locksmith, connection, warnings }
}

function testInVirtualTime(title: string, run: (database: MemoryDatabase) => Promise<void>): void {
  const database = new MemoryDatabase(
    () => Date.now(),
    async () => {},
  )
  test(title, () => runInVirtualTime(() => run(database)), 120_000)
}

const countResults = ({ records }: MemoryDatabase) => [...records.values()].filter(({ value }) => value.includes(LARGE_RESULT)).length

/** Starts jobs that all finish with a large result, and resolves at that moment. */
async function finishTogether({ locksmith }: ReturnType<typeof openProcess>, count: number, options = {}) {
  const finished = sleep(5_000)
  const locks: HeldLock[] = []
  const job = (lock: HeldLock) => {
    locks.push(lock)
    return finished.then(() => LARGE_RESULT)
  }
  const calls = times(count, (name) => locksmith.once(name, { ...KEEP, ...options }, job))
  await finished
  await sleep(1)
  return { locks, done: Promise.all(calls) }
}

for (const jobCount of [500, 5_000]) {
  testInVirtualTime(`three processes run each of ${jobCount} jobs once, and a leader and a holder keep their locks`, async (database) => {
    const processes = [0, 1, 2].map(() => openProcess(database, { ttlMs: 18_000 }))
    const { locksmith } = processes[0] as (typeof processes)[0]
    const unrelated = await locksmith.acquire('unrelated')
    let termCount = 0
    const leading = locksmith.lead('leader', ({ signal }) => {
      termCount += 1
      return new Promise((resolve) => signal.addEventListener('abort', () => resolve()))
    })

    let runCount = 0
    const run = () => sleep(20).then(() => void (runCount += 1))
    await Promise.all(processes.flatMap(({ locksmith }) => times(jobCount, (name) => locksmith.once(name, KEEP, run))))
    const warnings = processes.flatMap(({ warnings }) => warnings).filter((code) => code !== 'WAITING')
    expect([runCount, unrelated.state, termCount, warnings]).toEqual([jobCount, 'held', 1, []])
    await Promise.allSettled([leading, ...processes.map(({ locksmith }) => locksmith.close())])
  })
}

/**
 * Counts what a process sends until all its jobs wait for those of another, on a backend that overlaps requests. The other process is idle
 * meanwhile, because races for a record would make the counts vary.
 */
async function countCostPerJob(jobCount: number): Promise<{ statements: number; readRows: number }> {
  const database = new MemoryDatabase(
    () => Date.now(),
    () => sleep(ROUND_TRIP_MS / 2),
  )
  const open = (backend: RecordBackend) => createLocksmith({ store: createRecordStore(backend), ttlMs: 3_600_000, onWarning() {} })
  const backend = openMemoryBackend(database)
  const [read, write, reserve] = [vi.spyOn(backend, 'read'), vi.spyOn(backend, 'write'), vi.spyOn(backend, 'reserve')]
  const [runner, waiter] = [open(openMemoryBackend(database)), open(backend)]
  await Promise.all(times(jobCount, (name) => runner.acquire(name)))

  const calls = Promise.allSettled(times(jobCount, (name) => waiter.once(name, KEEP, work)))
  const writtenKeys = () => new Set(write.mock.calls.flatMap(([writes]) => writes.filter(isUpdate).map(({ key }) => key)))
  while (writtenKeys().size < jobCount) await sleep(ROUND_TRIP_MS)

  const statementCount = read.mock.calls.length + write.mock.calls.length + reserve.mock.calls.length
  const readRowCount = read.mock.calls.reduce((sum, [keys]) => sum + keys.length, 0)
  await Promise.all([calls, waiter.close()])
  await runner.close()
  return { statements: statementCount / jobCount, readRows: readRowCount / jobCount }
}

const isUpdate = ({ expectedVersion }: RecordWrite) => expectedVersion !== 0

for (const jobCount of [500, 5_000]) {
  testInVirtualTime(`the polls of ${jobCount} waiting jobs do not multiply their cost`, async () => {
    const { statements, readRows } = await countCostPerJob(jobCount)
    // A record is read to join its queue, and polled at the end of the backlog. Statements are shared by batches of about 100.
    expect(readRows).toBeLessThan(3)
    expect(statements).toBeLessThan(0.03)
  })
}

type Call = (locksmith: Locksmith, name: string) => Promise<unknown>
const work = () => sleep(20)
const BURSTS: Record<string, Call> = {
  'using()': (locksmith, name) => locksmith.using(name, work),
  'using() with two names': (locksmith, name) => locksmith.using([name, `${name} too`], work),
  'requests that time out': (locksmith, name) =>
    locksmith.using(name, { waitMs: 5_000 }, work).catch(({ code }) => expect(code).toMatch(/^LOCK_(TIMEOUT|UNAVAILABLE)$/)),
  'limited calls': (locksmith, name) => createRateLimiter(locksmith, name, { windowMs: 60_000, maxCalls: 3, concurrency: 3 }).using(work),
  'idempotent requests': (locksmith, name) => locksmith.acquire(name, { owner: 'run', ttlMs: 3_600_000, idempotent: true }),
}

for (const [title, call] of Object.entries(BURSTS)) {
  testInVirtualTime(`a burst of ${title} in three processes completes, and takes no lock from its holder`, async (database) => {
    const processes = [0, 1, 2].map(() => openProcess(database))
    const unrelated = await Promise.all(processes.map(({ locksmith }, index) => locksmith.acquire(`own ${index}`, { ttlMs: 18_000 })))
    await Promise.all(processes.flatMap(({ locksmith }) => times(600, (name) => call(locksmith, name))))
    const warnings = processes.flatMap(({ warnings }) => warnings).filter((code) => code !== 'WAITING')
    expect([unrelated.map(({ state }) => state), warnings]).toEqual([['held', 'held', 'held'], []])
    await Promise.all(processes.map(({ locksmith }) => locksmith.close()))
  })
}

for (const lockCount of [500, 5_000]) {
  testInVirtualTime(`the checks of ${lockCount} locks with an owner leave turns for new requests`, async (database) => {
    const { locksmith } = openProcess(database)
    const measureMsPerLock = async (owner: string) => {
      const startedAtMs = Date.now()
      await Promise.all(times(lockCount, (name) => locksmith.acquire(`${owner} ${name}`, { owner, ttlMs: 3_600_000 })))
      return (Date.now() - startedAtMs) / lockCount
    }

    // A request alone takes about 3 ms of the connection's time.
    expect(await measureMsPerLock('first')).toBeLessThan(10)
    // Without waiters, the checks follow each other with no pause.
    await sleep(20_000)
    expect(await measureMsPerLock('second')).toBeLessThan(10)
    await locksmith.close()
  })
}

testInVirtualTime('finished jobs keep their locks while their results take two leases to store', async (database) => {
  const process = openProcess(database)
  const unrelated = await process.locksmith.acquire('unrelated', { ttlMs: 10_000 })
  const { done } = await finishTogether(process, 300)
  await done
  expect([countResults(database), unrelated.state, process.warnings]).toEqual([300, 'held', []])
  await process.locksmith.close()
})

testInVirtualTime('a short lease that has ended does not slow down later results', async (database) => {
  const { locksmith, warnings } = openProcess(database)
  const unrelated = await locksmith.acquire('unrelated')
  await locksmith.using('short', { ttlMs: 400 }, () => {})

  // One at a time, these results would take longer than their leases.
  const run = () => 'x'.repeat(2_000)
  await Promise.all(times(500, (name) => locksmith.once(name, { ...KEEP, ttlMs: 6_000, autoExtend: false }, run)))
  expect([unrelated.state, warnings]).toEqual(['held', []])
  await locksmith.close()
})

for (const options of [{ maxHoldMs: 30_000 }, { autoExtend: false }]) {
  testInVirtualTime(`with ${JSON.stringify(options)}, a result that waits does not prolong the lock`, async (database) => {
    const process = openProcess(database)
    // Results wait only while some lease is renewed.
    await process.locksmith.acquire('unrelated')
    const startedAtMs = Date.now()
    const { locks, done } = await finishTogether(process, 300, options)
    await sleep(startedAtMs + 32_000 - Date.now())
    expect(new Set(locks.map(({ state }) => state))).toEqual(new Set(['released', 'lost']))

    // The store counts a renewal from its arrival, which the results in flight delay. All results would take a minute.
    const other = openProcess(database)
    const { name } = locks.find(({ state }) => state === 'lost') as HeldLock
    expect(await other.locksmith.using(name, () => Date.now() - startedAtMs)).toBeLessThan(50_000)
    await done
    expect(process.warnings).toContain('LOCK_LOST')
    await Promise.all([process.locksmith.close(), other.locksmith.close()])
  })
}

testInVirtualTime('close() sends the results that wait', async (database) => {
  const process = openProcess(database)
  const { done } = await finishTogether(process, 40)
  await process.locksmith.close()
  await done
  expect(countResults(database)).toBe(40)
})

testInVirtualTime('if the store is silent, the calls with results that wait end together', async (database) => {
  const process = openProcess(database)
  const { done } = await finishTogether(process, 300)
  process.connection.isSilent = true
  const silentSinceMs = Date.now()
  await done
  expect(Date.now() - silentSinceMs).toBeLessThan(15_000)
  await process.locksmith.close()
})
