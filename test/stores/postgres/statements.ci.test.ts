import pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { ServerClock } from '../../../src/store/engine/optimistic/server-clock.js'
import { systemClock } from '../../../src/util/time/clock.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type TestDatabase, usePostgres } from '../../support/servers/postgres.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { createRequest, expectGrant, openPostgres } from '../../support/store/claims.js'
import { until } from '../../support/util/until.js'

/** How much work a lock causes on the server, and the checks that make it safe to grant a name without reading it. */

const postgres = usePostgres({ settings: { autovacuum: 'off' } })
const createLocksmith = useLocksmiths()

const HOUR_MS = 3_600_000

const createNames = (count: number, prefix = 'k') => Array.from({ length: count }, (_, i) => `${prefix} ${i}`)

/** Acquires the names together, and then releases them together. */
async function cycle(locksmith: Locksmith, names: string[]): Promise<void> {
  const locks = await Promise.all(names.map((name) => locksmith.acquire(name)))
  await Promise.all(locks.map((lock) => lock.release()))
}

/** Returns a locksmith that knows the server's time. Its estimate does not become outdated, however slow the machine is. */
async function connect(database: TestDatabase, port = postgres.port): Promise<Locksmith> {
  // No renewal and no routine check of the server is due during a test.
  const periods = { ttlMs: 600_000, graceMs: HOUR_MS }
  const locksmith = createLocksmith({ url: database.url({ port }), postgres: { table: 'public.locks' }, ...periods })
  await cycle(locksmith, ['first'])
  for (const getter of ['isSynchronized', 'isPrecise'] as const) {
    const spy = vi.spyOn(ServerClock.prototype, getter, 'get').mockReturnValue(true)
    onTestFinished(() => spy.mockRestore())
  }
  return locksmith
}

/** Counts the statements that have parameters, which excludes pruning. */
async function countStatements(work: () => Promise<unknown>): Promise<number> {
  const spy = vi.spyOn(pg.Client.prototype, 'query')
  onTestFinished(() => spy.mockRestore())
  spy.mockClear()
  await work()
  return spy.mock.calls.filter(([query]) => Object(query).values?.length > 0).length
}

test.each([1, 100])('acquiring and releasing %i free names takes two statements', async (count) => {
  const database = await postgres.createDatabase()
  const [a, b] = [await connect(database), await connect(database)]
  // The names are new, then cached, then unknown to the process, and then changed by the other process.
  for (const locksmith of [a, a, b, a]) {
    // Updates the estimate of the server's time, which has to be later than the previous grants.
    await cycle(locksmith, ['first'])
    expect(await countStatements(() => cycle(locksmith, createNames(count)))).toBe(2)
  }
})

test('a handoff to a waiter on the same connection needs no read, even if others wait behind it', async () => {
  const database = await postgres.createDatabase()
  const [store, other] = [openPostgres(database.url()), openPostgres(database.url())]
  await expectGrant(other, 'b.1')
  await other.acquire(createRequest('b.2'))
  await store.acquire(createRequest('a.1', { priority: 1 }))
  expect(await countStatements(() => store.release('k', 'b.1'))).toBe(1)
  expect((await store.query({})).held).toMatchObject([{ id: 'a.1' }])
})

test('no statement scans the table after it was analyzed while it was small', async () => {
  const database = await postgres.createDatabase()
  const locksmith = await connect(database)
  const useAllStatements = async (prefix: string) => {
    await cycle(locksmith, [prefix])
    await cycle(locksmith, [prefix])
    await cycle(locksmith, createNames(3, prefix))
    await locksmith.forceRelease(`${prefix} unknown`)
    await locksmith.query({ name: prefix })
  }
  await database.query('VACUUM ANALYZE locks')
  // From its sixth execution on, a prepared statement keeps its plan.
  for (const prefix of createNames(7, 'small')) await useAllStatements(prefix)
  await database.query("INSERT INTO locks SELECT i, 0, 1, NULL, NULL, 'Infinity' FROM generate_series(1, 5000) AS i")
  await useAllStatements('large')
  // A session reports its statistics when it ends, at the latest.
  await locksmith.close()
  const statistics = await until(async () => {
    const [row] = await database.query('SELECT seq_scan::int, idx_tup_fetch::int, n_tup_ins::int FROM pg_stat_user_tables')
    // A name that was granted has two rows, and one that was only released has one. The grace record has one.
    return row.n_tup_ins === 5_000 + 2 + 1 + 8 * 9 && row
  })
  // Building the primary key counts as a scan.
  expect(statistics.seq_scan).toBeLessThanOrEqual(1)
  expect(statistics.idx_tup_fetch).toBeLessThan(1_000)
})

describe.each([1, 3])('a grant of %i names that were not read', (count) => {
  const names = createNames(count)
  const tryAll = (locksmith: Locksmith) => Promise.all(names.map((name) => locksmith.tryAcquire(name)))

  /** Makes the server's next reply to the locksmith report a time that is off, as if its clock had been set right afterward. */
  async function misreportTime(locksmith: Locksmith, offsetMs: number): Promise<void> {
    const lock = await locksmith.acquire('first')
    const { recordSample } = ServerClock.prototype
    const spy = vi.spyOn(ServerClock.prototype, 'recordSample').mockImplementation(function (this: ServerClock, timeMs, sentMs) {
      recordSample.call(this, timeMs + offsetMs, sentMs)
    })
    await lock.release().finally(() => spy.mockRestore())
  }

  test.each(['new', 'known'])("does not replace the holders of %s names after the server's clock was set back", async (kind) => {
    const database = await postgres.createDatabase()
    const [holder, other] = [await connect(database), await connect(database)]
    if (kind === 'known') await cycle(other, names)
    await misreportTime(other, HOUR_MS)
    await tryAll(holder)
    expect(await tryAll(other)).toEqual(names.map(() => null))
  })

  test("has a whole lease after the server's clock was set forward", async () => {
    const locksmith = await connect(await postgres.createDatabase())
    await misreportTime(locksmith, -HOUR_MS)
    expect(await tryAll(locksmith)).toMatchObject(names.map(() => ({ state: 'held' })))
    expect((await locksmith.query()).held).toHaveLength(count)
  })

  test('has greater tokens than the previous holders, even if its estimate of the time lags', async () => {
    const database = await postgres.createDatabase()
    const [previous, next] = [await connect(database), await connect(database)]
    await misreportTime(next, -60_000)
    const tokens = await Promise.all(names.map((name) => previous.using(name, (lock) => lock.fencingToken)))
    for (const [i, lock] of (await tryAll(next)).entries()) expect(lock?.fencingToken).toBeGreaterThan(tokens[i] as number)
  })

  test('has greater tokens than holders whose rows were deleted, however old its sample of the time is', async () => {
    const database = await postgres.createDatabase()
    const [previous, next] = [await connect(database), await connect(database)]
    const lock = await next.acquire('first')
    const { recordSample } = ServerClock.prototype
    let roundTripMs = 0
    const spy = vi.spyOn(ServerClock.prototype, 'recordSample').mockImplementation(function (this: ServerClock, timeMs, sentMs) {
      const nowMs = systemClock.now()
      roundTripMs = nowMs - sentMs
      const past = vi.spyOn(systemClock, 'now').mockReturnValue(nowMs - HOUR_MS)
      recordSample.call(this, timeMs - HOUR_MS, sentMs - HOUR_MS)
      past.mockRestore()
    })
    await lock.release().finally(() => spy.mockRestore())
    const tokens = (await tryAll(previous)).map((held) => held?.fencingToken as number)
    // The guarantee starts one round trip after the grant.
    await database.query(`SELECT pg_sleep(${roundTripMs / 1_000})`)
    await database.query('DELETE FROM locks')
    for (const [i, held] of (await tryAll(next)).entries()) expect(held?.fencingToken).toBeGreaterThan(tokens[i] as number)
  })

  test('reads names that it has used before if their rows were deleted', async () => {
    const database = await postgres.createDatabase()
    const next = await connect(database)
    await cycle(next, names)
    await cycle(next, ['first'])
    await database.query('DELETE FROM locks')
    // The grant has no effect. Then come the read and the write.
    expect(await countStatements(() => Promise.all(names.map((name) => next.acquire(name))))).toBe(3)
  })

  test.each(['the same', 'another'])(
    'neither succeeds nor blocks while a transaction guards names that %s locksmith used',
    async (user) => {
      const database = await postgres.createDatabase()
      const locksmith = await connect(database)
      await cycle(user === 'another' ? await connect(database) : locksmith, names)
      await cycle(locksmith, ['first'])
      const transaction = await database.connect()
      onTestFinished(() => transaction.end())
      await transaction.query('BEGIN; SELECT FROM locks WHERE part = 1 FOR SHARE')
      expect(await tryAll(locksmith)).toEqual(names.map(() => null))
    },
  )

  test('succeeds in only one of two processes that find the names missing at the same time', async () => {
    const database = await postgres.createDatabase()
    const locksmiths = [await connect(database), await connect(database)]
    const transaction = await database.connect()
    onTestFinished(() => transaction.end())
    // The grants do not see these rows, and wait for them when they insert their own.
    await transaction.query('BEGIN')
    await transaction.query("INSERT INTO locks SELECT '__halocksmith:' || unnest($1::text[]), 0, 1", [names])
    const granted: string[] = []
    for (const locksmith of locksmiths)
      for (const name of names)
        locksmith.acquire(name).then(
          () => granted.push(name),
          () => {},
        )
    await until(async () => (await database.query("SELECT FROM pg_stat_activity WHERE wait_event = 'transactionid'")).length >= 2)
    await transaction.query('ROLLBACK')
    const observer = await connect(database)
    await until(async () => (await observer.query()).pending.length + granted.length === 2 * count)
    expect(granted.sort()).toEqual(names)
  })

  test('finds the names busy if its reply is lost', async () => {
    const database = await postgres.createDatabase()
    const proxy = await TcpProxy.start(postgres.port)
    await tryAll(await connect(database))
    const other = await connect(database, proxy.port)
    // Waits for a pruning run, which has two statements, so that the lost reply is that of the grant.
    for (let i = 0; i < 2; i++) await other.query()
    proxy.dropReplies()
    expect(await tryAll(other)).toEqual(names.map(() => null))
    expect(proxy.repliesToDrop).toBe(0)
  })
})

test('a forced release that is sent together with a grant is not repeated after a lost reply', async () => {
  const proxy = await TcpProxy.start(postgres.port)
  const locksmith = await connect(await postgres.createDatabase(), proxy.port)
  for (let i = 0; i < 2; i++) await locksmith.query()
  proxy.dropReplies()
  expect(await Promise.all([locksmith.forceRelease('k'), locksmith.tryAcquire('k')])).toMatchObject([0, { state: 'held' }])
  expect(proxy.repliesToDrop).toBe(0)
})
