import pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Contender } from '../../../src/store/engine/optimistic/contention.js'
import { LockTable } from '../../../src/store/postgres/table/lock-table.js'
import { SERVER_TIME_SQL } from '../../../src/store/postgres/table/row-writes.js'
import { ContentionFailure } from '../../../src/store/store.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { type TestDatabase, usePostgres } from '../../support/servers/postgres.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { createRequest, expectGrant, openPostgres, TTL_MS } from '../../support/store/claims.js'
import { until } from '../../support/util/until.js'

/** A process that keeps losing the race between its read and its write reserves the row. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()

const TABLE = 'halocksmith.halocksmith'
const { reserveSql } = new LockTable({ schema: 'halocksmith', name: 'halocksmith', createsSchema: true }, 'false')
const IS_RESERVED = `state LIKE '%"reserved":%'`
const LOSE_UNLESS_RESERVED = `IF NOT (OLD.${IS_RESERVED} OR NEW.${IS_RESERVED}) THEN RETURN NULL; END IF`

/** Returns a database in which `a.1` holds the lock `k`. */
async function setUp() {
  const database = await postgres.createDatabase()
  const store = openPostgres(database.url())
  await expectGrant(store, 'a.1')
  return { database, store }
}

/** Runs PL/pgSQL before each update of a state row. To the store, a skipped update is a lost round. */
async function beforeUpdate(database: TestDatabase, body: string): Promise<void> {
  await database.query(`CREATE FUNCTION intercept() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${body}; RETURN NEW; END $$;
    CREATE TRIGGER intercept BEFORE UPDATE ON ${TABLE} FOR EACH ROW WHEN (OLD.part = 0) EXECUTE FUNCTION intercept()`)
}

/** Reserves `k` with the highest precedence, like a process that then pauses. */
async function reserve(database: TestDatabase, overrides: object = {}) {
  const request = { name: 'k', holdersOnly: false, owner: 1, rankMs: 0, yieldsBeforeMs: 0, durationMs: 3_900, ...overrides }
  const [time, row] = await database.query(reserveSql, [JSON.stringify([request])])
  return { nowMs: Number(time.number), isGranted: row.number !== null }
}

const getReserved = (database: TestDatabase) => database.query(`SELECT name FROM ${TABLE} WHERE ${IS_RESERVED}`)
const untilBlocked = (database: TestDatabase) =>
  until(async () => (await database.query('SELECT FROM pg_locks WHERE NOT granted')).length > 0)

async function connect(database: TestDatabase) {
  const client = await database.connect()
  onTestFinished(() => client.end())
  return client
}

function mockRetryDelay(delayMs: number) {
  const { getMaxDelayMs } = Contender.prototype
  const spy = vi.spyOn(Contender.prototype, 'getMaxDelayMs').mockImplementation(function (this: Contender, nowMs) {
    return getMaxDelayMs.call(this, nowMs) === 0 ? 0 : delayMs
  })
  onTestFinished(() => spy.mockRestore())
  return spy
}

test.each(['read committed', 'serializable'])('a distant process acquires, renews and releases busy locks under %s', async (level) => {
  const database = await postgres.createDatabase()
  await database.query(`ALTER DATABASE "${database.name}" SET default_transaction_isolation = '${level}'`)
  const proxy = await TcpProxy.start(postgres.port)
  proxy.delay(15)
  const [near, far] = [openPostgres(database.url()), openPostgres(database.url({ port: proxy.port }))]
  const forAll = <T>(work: (name: string) => Promise<T>) => Promise.all(['k', 'l', 'm'].map(work))
  await forAll((name) => expectGrant(near, 'a.1', { name, mode: 'counted' }))
  let isDone = false
  const renewing = forAll(async (name) => {
    for (let i = 1; !isDone; i++) expect(await near.renew(name, 'a.1', TTL_MS + i * 1_000)).toMatchObject({ status: 'held' })
  })
  try {
    await forAll(async (name) => {
      await expectGrant(far, 'b.1', { name, mode: 'counted' })
      expect(await far.renew(name, 'b.1', 2 * TTL_MS)).toMatchObject({ status: 'held' })
      expect(await far.release(name, 'b.1')).toEqual({ status: 'released' })
    })
  } finally {
    isDone = true
    await renewing
  }
  expect((await near.query({})).held.map(({ id }) => id)).toEqual(['a.1', 'a.1', 'a.1'])
})

test('a failed try writes nothing', async () => {
  const { database, store } = await setUp()
  const before = await database.query(`SELECT * FROM ${TABLE}`)
  expect(await store.acquire(createRequest('a.2', { queue: false }))).toEqual({ status: 'busy' })
  expect(await database.query(`SELECT * FROM ${TABLE}`)).toEqual(before)
})

describe('a reservation', () => {
  test('delays the writes of others until it expires', async () => {
    const { database, store } = await setUp()
    const { nowMs } = await reserve(database, { durationMs: 300 })
    expect(await store.release('k', 'a.1')).toEqual({ status: 'released' })
    expect(Date.now()).toBeGreaterThan(nowMs + 150)
  })

  test('is replaced only by its owner or an older update', async () => {
    const { database } = await setUp()
    await reserve(database)
    expect(await reserve(database, { owner: 2 })).toMatchObject({ isGranted: false })
    expect(await reserve(database)).toMatchObject({ isGranted: true })
    expect(await reserve(database, { owner: 2, rankMs: -1 })).toMatchObject({ isGranted: true })
  })

  test("does not count after the server's clock was set back", async () => {
    const { database, store } = await setUp()
    await reserve(database, { durationMs: TTL_MS })
    expect(await reserve(database, { owner: 2, durationMs: TTL_MS })).toMatchObject({ isGranted: true })
    expect(await store.release('k', 'a.1')).toEqual({ status: 'released' })
  })

  test('does not cost a holder with a shorter lease its lock', async () => {
    const { database, store } = await setUp()
    await expectGrant(store, 'a.2', { steal: true, ttlMs: 3_000 })
    await reserve(database)
    expect(await store.renew('k', 'a.2', TTL_MS)).toMatchObject({ status: 'held' })
  })

  test('reports a time after the write that it waited for', async () => {
    const { database } = await setUp()
    const writer = await connect(database)
    await writer.query(`BEGIN; UPDATE ${TABLE} SET number = number + 1 WHERE part = 0`)
    const reserving = reserve(database)
    await untilBlocked(database)
    const { rows } = await writer.query(`SELECT ${SERVER_TIME_SQL} AS ms`)
    await writer.query('COMMIT')
    expect((await reserving).nowMs).toBeGreaterThan(rows[0].ms)
  })

  test('preserves the queue, and metadata that resembles it', async () => {
    const { database, store } = await setUp()
    await beforeUpdate(database, LOSE_UNLESS_RESERVED)
    const info = '{"a":1,"reserved":[1,2,3]}'
    await expectGrant(store, 'a.2', { steal: true, info })
    await store.acquire(createRequest('a.3', { info }))
    await store.renew('k', 'a.2', 2 * TTL_MS)
    expect(await store.query({})).toMatchObject({ held: [{ id: 'a.2', info }], pending: [{ id: 'a.3', info }] })
    expect(await getReserved(database)).toEqual([])
  })

  test('does not get past a guard, and ends although the request changes nothing', async () => {
    const { database, store } = await setUp()
    await store.release('k', 'a.1')
    const transaction = await connect(database)
    await transaction.query(`BEGIN; SELECT FROM ${TABLE} WHERE part = 1 FOR SHARE`)
    await reserve(database, { yieldsBeforeMs: 1e15 })
    expect(await store.acquire(createRequest('a.2', { queue: false }))).toEqual({ status: 'busy' })
    expect(await getReserved(database)).toEqual([])
    await transaction.query('COMMIT')
    await expectGrant(store, 'a.3', { queue: false })
  })

  test('is repeated if its reply is lost, and the update is applied once', async () => {
    const { database } = await setUp()
    await beforeUpdate(database, `${LOSE_UNLESS_RESERVED}; PERFORM pg_advisory_xact_lock(1)`)
    const gate = await connect(database)
    await gate.query('SELECT pg_advisory_lock(1)')
    const proxy = await TcpProxy.start(postgres.port)
    const forcing = openPostgres(database.url({ port: proxy.port })).forceRelease('k')
    await untilBlocked(database)
    proxy.dropReplies()
    await gate.query('SELECT pg_advisory_unlock(1)')
    expect(await forcing).toBe(1)
    expect(proxy.repliesToDrop).toBe(0)
    expect(await getReserved(database)).toEqual([])
  })

  test('leaves the lock usable for 3.5.3', async () => {
    const database = await postgres.createDatabase()
    const lock = await createLocksmith({ url: database.url() }).acquire('k')
    const [{ name }] = await database.query(`SELECT name FROM ${TABLE}`)
    await reserve(database, { name })
    const client = new pg.Pool({ connectionString: database.url() })
    const older = requireRelease(V3_5_3, '.').createLocksmith({ client })
    onTestFinished(() => older.close())
    expect((await older.query()).held).toMatchObject([{ fencingToken: lock.fencingToken }])
    expect(await older.tryAcquire('k')).toBeNull()
    await lock.release()
    await reserve(database, { name })
    expect((await older.acquire('k')).fencingToken).toBeGreaterThan(lock.fencingToken)
    expect(await getReserved(database)).toEqual([])
  })
})

test('a renewal does not wait for the retry delay of an earlier request', async () => {
  const { database, store } = await setUp()
  await beforeUpdate(database, 'RETURN NULL')
  const spy = mockRetryDelay(2e9)
  const joining = store.acquire(createRequest('a.2'))
  await until(() => spy.mock.results.some(({ value }) => value > 0))
  await database.query('DROP FUNCTION intercept CASCADE')
  expect(await store.renew('k', 'a.1', 2 * TTL_MS)).toMatchObject({ status: 'held' })
  expect(await joining).toMatchObject({ status: 'waiting' })
})

describe.each([
  ['have no effect', 'RETURN NULL'],
  ['are serialization failures', 'RAISE serialization_failure'],
])('if all rounds %s', (_, body) => {
  test.each([0, 1_200])('a request with waitMs %i gets LOCK_TIMEOUT', async (waitMs) => {
    const database = await postgres.createDatabase()
    // No routine check of the server is due, which would lose its rounds too.
    const locksmith = createLocksmith({ url: database.url(), graceMs: 3_600_000 })
    await (await locksmith.acquire('k')).release()
    await beforeUpdate(database, body)
    if (waitMs === 0) mockRetryDelay(0)
    const cause = waitMs === 0 ? { cause: expect.any(ContentionFailure) } : {}
    await expect(locksmith.acquire('k', { waitMs })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT', ...cause })
    await database.query('DROP FUNCTION intercept CASCADE')
  })
})
