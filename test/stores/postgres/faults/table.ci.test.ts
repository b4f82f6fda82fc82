import { describe, expect, onTestFinished, test } from 'vitest'
import type { Locksmith, LocksmithOptions } from '../../../../src/index.js'
import { useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { expectNoFailures } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { startPgBouncer } from '../../../support/servers/pgbouncer.js'
import { type TestDatabase, usePostgres } from '../../../support/servers/postgres.js'
import { expectPermanentError, spawnLockWorkers } from '../../../support/servers/postgres-locks.js'
import { settles } from '../../../support/util/settles.js'

/** The lock table: the privileges to create and use it, and external changes to it. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()
useWorkers()

const PRIVILEGES = ['SELECT', 'INSERT', 'UPDATE', 'DELETE']

const listTables = async (database: TestDatabase): Promise<string[]> =>
  (await database.query("SELECT schemaname || '.' || tablename AS name FROM pg_tables WHERE tablename LIKE '%lock%' ORDER BY 1")).map(
    ({ name }) => name,
  )

/** Asserts that two locksmiths exclude and notify each other. */
async function expectLocks(...options: [LocksmithOptions, LocksmithOptions]): Promise<void> {
  const [a, b] = options.map(createLocksmith) as [ReturnType<typeof createLocksmith>, ReturnType<typeof createLocksmith>]
  await stopPolling()
  const lock = await a.acquire('of two')
  expect(await b.tryAcquire('of two')).toBeNull()
  const waiting = b.acquire('of two')
  await waitForWaiters(a, 'of two')
  const [next] = await settles(Promise.all([waiting, lock.release()]))
  await next.release()
}

describe('a user', () => {
  test('who cannot create the table gets an error with the required statements', async () => {
    const database = await postgres.createDatabase()
    const app = await database.createUser()
    const locksmith = createLocksmith({ url: database.url(app) })
    await expectPermanentError(() => locksmith.acquire('k'), /CREATE TABLE/, /halocksmith/, /GRANT|privileges/)
    expect(await listTables(database)).toEqual([])
    // No restart is needed once the table exists.
    await createLocksmith({ url: database.url() }).using('k', () => {})
    await database.query(`GRANT USAGE ON SCHEMA halocksmith TO "${app.user}"`)
    await database.query(`GRANT SELECT, INSERT, UPDATE, DELETE ON halocksmith.halocksmith TO "${app.user}"`)
    await settles(locksmith.acquire('k'))
  })

  test.each(PRIVILEGES.slice(0, 3))('who lacks the %s privilege gets an error that names it', async (privilege) => {
    const database = await postgres.createDatabase()
    await createLocksmith({ url: database.url() }).using('k', () => {})
    const others = PRIVILEGES.filter((candidate) => candidate !== privilege)
    const app = await database.createUser(['USAGE ON SCHEMA halocksmith', `${others} ON halocksmith.halocksmith`])
    await expectPermanentError(
      () => createLocksmith({ url: database.url(app) }).acquire('k'),
      /halocksmith/,
      /GRANT/,
      new RegExp(privilege),
    )
  })

  test('needs only the privileges to read and modify the table', async () => {
    const database = await postgres.createDatabase()
    await createLocksmith({ url: database.url() }).using('k', () => {})
    const url = database.url(await database.createUser(['USAGE ON SCHEMA halocksmith', `${PRIVILEGES} ON halocksmith.halocksmith`]))
    await expectLocks({ url }, { url, postgres: { create: false } })
  })
})

describe('the table', () => {
  test('is not created with create: false, and the error contains the statement', async () => {
    const database = await postgres.createDatabase()
    await expectPermanentError(
      () => createLocksmith({ url: database.url(), postgres: { create: false } }).acquire('k'),
      /halocksmith/,
      /CREATE TABLE/,
    )
    expect(await listTables(database)).toEqual([])
  })

  test('is created once when ten processes start concurrently', async () => {
    const database = await postgres.createDatabase()
    const workers = await spawnLockWorkers(database.url(), 10)
    expectNoFailures(await Promise.all(workers.map((worker) => worker.runCycles({ names: ['k'], cycles: 3 }))))
    expect(await listTables(database)).toEqual(['halocksmith.halocksmith'])
  })

  test('can be in another schema, and the error names a missing schema', async () => {
    const database = await postgres.createDatabase()
    await database.query('CREATE SCHEMA app')
    const options = { url: database.url(), postgres: { table: 'app.halocksmith' } }
    await expectLocks(options, options)
    expect(await listTables(database)).toEqual(['app.halocksmith'])
    const elsewhere = createLocksmith({ url: database.url(), postgres: { table: 'nowhere.halocksmith' } })
    await expectPermanentError(() => elsewhere.acquire('k'), /nowhere/, /CREATE SCHEMA/)
  })

  test('is rejected and not modified if its format is newer', async () => {
    const database = await postgres.createDatabase()
    // No routine check of the server is due, which would update the grace record.
    await createLocksmith({ url: database.url(), graceMs: 3_600_000 }).using('k', () => {})
    const before = await database.query('SELECT * FROM halocksmith.halocksmith')
    await database.query("COMMENT ON TABLE halocksmith.halocksmith IS 'halocksmith, format 99'")
    await expectPermanentError(() => createLocksmith({ url: database.url() }).acquire('k'), /format 99/, /[Uu]pdate/)
    expect(await database.query('SELECT * FROM halocksmith.halocksmith')).toEqual(before)
  })

  test('is not modified if it belongs to another application', async () => {
    const database = await postgres.createDatabase()
    await database.query("CREATE TABLE halocksmith (id int, title text); INSERT INTO halocksmith VALUES (1, 'mine')")
    await expectPermanentError(() => createLocksmith({ url: database.url() }).acquire('k'), /halocksmith/, /another|column/, /table/)
    expect(await database.query('SELECT * FROM halocksmith')).toEqual([{ id: 1, title: 'mine' }])
  })

  test('is recreated if it is dropped while in use, and holders are notified', async () => {
    const database = await postgres.createDatabase()
    const [holder, waiter] = (await spawnLockWorkers(database.url(), 2, { ttlMs: 6_000 })) as [LockWorker, LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine' })
    const waiting = waiter.acquire({ name: 'k', handle: 'mine' })
    await waitForWaiters(createLocksmith({ url: database.url() }), 'k')
    await database.query('DROP TABLE halocksmith.halocksmith')
    const [, { error }] = await settles(Promise.all([waiting, holder.waitForLoss('mine', 8_000)]))
    // A renewal detected the loss before the lease expired.
    expect(error.message).toContain('no longer has it')
  })

  // Which error the server reports depends on the statement, and on whether the connection has prepared it.
  test.each<[string, (locksmith: Locksmith) => Promise<unknown>]>([
    ['a lock', (locksmith) => locksmith.using('k', () => {})],
    ['several locks', (locksmith) => Promise.all(['a', 'b'].map((name) => locksmith.using(name, () => {})))],
    ['a forced release', (locksmith) => locksmith.forceRelease('k')],
    ['a query', (locksmith) => locksmith.query()],
    ['a query for a name', (locksmith) => locksmith.query({ name: 'k' })],
  ])('is recreated for %s if its schema is dropped', async (_, request) => {
    const database = await postgres.createDatabase()
    const locksmith = createLocksmith({ url: database.url() })
    for (const repeatCount of [1, 2, 7, 1]) {
      for (let i = 0; i < repeatCount; i++) await request(locksmith)
      expect(await listTables(database)).toEqual(['halocksmith.halocksmith'])
      await database.query('DROP SCHEMA halocksmith CASCADE')
    }
  })
})

describe('search_path', () => {
  test('has no effect when it is changed for the database', async () => {
    const database = await postgres.createDatabase()
    await database.query('CREATE SCHEMA app')
    await createLocksmith({ url: database.url() }).using('k', () => {})
    const lock = await createLocksmith({ url: database.url() }).acquire('k')
    await database.query(`ALTER DATABASE "${database.name}" SET search_path = app`)
    expect(await createLocksmith({ url: database.url() }).tryAcquire('k')).toBeNull()
    expect(await listTables(database)).toEqual(['halocksmith.halocksmith'])
    lock.assertHeld()
  })

  test('has no effect when a dump leaves it empty on a pooled connection', async ({ skip }) => {
    const bouncer = await startPgBouncer(postgres.server, { poolSize: 1 }).catch((error) => skip(error.message))
    onTestFinished(() => bouncer.close())
    const database = await postgres.createDatabase()
    const viaPooler = { port: bouncer.port }
    const clearSearchPath = () => database.query("SELECT pg_catalog.set_config('search_path', '', false)", [], viaPooler)
    await clearSearchPath()
    expect(await database.query('SHOW search_path', [], viaPooler)).toEqual([{ search_path: '' }])
    const options = { url: database.url(viaPooler), postgres: { listenUrl: database.url() } }
    await expectLocks(options, options)
    await clearSearchPath()
    await expectLocks(options, options)
  })
})
