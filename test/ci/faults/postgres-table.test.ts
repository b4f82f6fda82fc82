import { describe, expect, onTestFinished, test } from 'vitest'
import type { LocksmithOptions } from '../../../src/index.js'
import { waitersOf } from '../../support/locksmiths.js'
import { expectNoTrouble } from '../../support/processes/contention.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { type TestDatabase, usePostgres } from '../../support/servers/postgres.js'
import { startBouncer } from '../../support/servers/postgres-bouncer.js'
import { expectRefusal, spawnCrew, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { settles } from '../../support/util/settles.js'

/** The table that locks are kept in: who may make it, who may use it, and what others do to it. */

const postgres = usePostgres()
const makeLocksmith = useLocksInPostgres()
useWorkers()

const RIGHTS = ['SELECT', 'INSERT', 'UPDATE', 'DELETE']

const tablesOf = async (database: TestDatabase): Promise<string[]> =>
  (await database.query("SELECT schemaname || '.' || tablename AS name FROM pg_tables WHERE tablename LIKE '%lock%' ORDER BY 1")).map(
    ({ name }) => name,
  )

/** Two locksmiths exclude and wake each other. */
async function expectLocks(...options: [LocksmithOptions, LocksmithOptions]): Promise<void> {
  const [a, b] = options.map(makeLocksmith) as [ReturnType<typeof makeLocksmith>, ReturnType<typeof makeLocksmith>]
  await stopPolling()
  const lock = await a.acquire('of two')
  expect(await b.tryAcquire('of two')).toBeNull()
  const waiting = b.acquire('of two')
  await waitersOf(a, 'of two')
  const [next] = await settles(Promise.all([waiting, lock.release()]))
  await next.release()
}

describe('a user', () => {
  test('who may make no table is told which statements make it, and for whom', async () => {
    const database = await postgres.database()
    const app = await database.user()
    const locksmith = makeLocksmith({ url: database.url(app) })
    await expectRefusal(() => locksmith.acquire('k'), /CREATE TABLE/, /halocksmith/, /GRANT|rights|may not/)
    expect(await tablesOf(database)).toEqual([])
    // Once it is there, nobody has to start anew.
    await makeLocksmith({ url: database.url() }).using('k', () => {})
    await database.query(`GRANT SELECT, INSERT, UPDATE, DELETE ON halocksmith TO "${app.user}"`)
    await settles(locksmith.acquire('k'))
  })

  test.each(RIGHTS.slice(0, 3))('who lacks the right to %s is told so', async (right) => {
    const database = await postgres.database()
    await makeLocksmith({ url: database.url() }).using('k', () => {})
    const others = RIGHTS.filter((one) => one !== right)
    const app = await database.user([`${others} ON halocksmith`])
    await expectRefusal(() => makeLocksmith({ url: database.url(app) }).acquire('k'), /halocksmith/, /GRANT/, new RegExp(right))
  })

  test('needs no right but to read and change the table', async () => {
    const database = await postgres.database()
    await makeLocksmith({ url: database.url() }).using('k', () => {})
    const url = database.url(await database.user([`${RIGHTS} ON halocksmith`]))
    await expectLocks({ url }, { url, postgres: { create: false } })
  })
})

describe('the table', () => {
  test('is not made where nobody wants that, and the error has the statement', async () => {
    const database = await postgres.database()
    await expectRefusal(
      () => makeLocksmith({ url: database.url(), postgres: { create: false } }).acquire('k'),
      /halocksmith/,
      /CREATE TABLE/,
    )
    expect(await tablesOf(database)).toEqual([])
  })

  test('is made once by ten processes that begin at the same moment', async () => {
    const database = await postgres.database()
    const crew = await spawnCrew(database.url(), 10)
    expectNoTrouble(await Promise.all(crew.map((worker) => worker.cycle({ names: ['k'], cycles: 3 }))))
    expect(await tablesOf(database)).toEqual(['public.halocksmith'])
  })

  test('can be in a schema of its own, which is made or named', async () => {
    const database = await postgres.database()
    await database.query('CREATE SCHEMA app')
    const options = { url: database.url(), postgres: { table: 'app.halocksmith' } }
    await expectLocks(options, options)
    expect(await tablesOf(database)).toEqual(['app.halocksmith'])
    const elsewhere = makeLocksmith({ url: database.url(), postgres: { table: 'nowhere.halocksmith' } })
    await expectRefusal(() => elsewhere.acquire('k'), /nowhere/, /CREATE SCHEMA/)
  })

  test('of a newer format is refused, and left as it is', async () => {
    const database = await postgres.database()
    await makeLocksmith({ url: database.url() }).using('k', () => {})
    const before = await database.query('SELECT * FROM halocksmith')
    await database.query("COMMENT ON TABLE halocksmith IS 'halocksmith, format 99'")
    await expectRefusal(() => makeLocksmith({ url: database.url() }).acquire('k'), /format 99/, /[Uu]pdate/)
    expect(await database.query('SELECT * FROM halocksmith')).toEqual(before)
  })

  test('of another program is left alone', async () => {
    const database = await postgres.database()
    await database.query("CREATE TABLE halocksmith (id int, title text); INSERT INTO halocksmith VALUES (1, 'mine')")
    await expectRefusal(() => makeLocksmith({ url: database.url() }).acquire('k'), /halocksmith/, /another|column/, /table/)
    expect(await database.query('SELECT * FROM halocksmith')).toEqual([{ id: 1, title: 'mine' }])
  })

  test('is dropped while processes lock: holders are told, and it is made again', async () => {
    const database = await postgres.database()
    const [holder, waiter] = (await spawnCrew(database.url(), 2, { ttlMs: 6_000 })) as [LockWorker, LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine' })
    const waiting = waiter.acquire({ name: 'k', handle: 'mine' })
    await waitersOf(makeLocksmith({ url: database.url() }), 'k')
    await database.query('DROP TABLE halocksmith')
    const [, { error }] = await settles(Promise.all([waiting, holder.lost('mine', 8_000)]))
    // A renewal has told it, not the end of its lease.
    expect(error.message).toContain('no longer has it')
  })
})

describe('another search_path', () => {
  test('changes nothing, be it of the user', async () => {
    const database = await postgres.database()
    await database.query('CREATE SCHEMA app')
    await makeLocksmith({ url: database.url() }).using('k', () => {})
    const lock = await makeLocksmith({ url: database.url() }).acquire('k')
    await database.query(`ALTER DATABASE "${database.name}" SET search_path = app`)
    expect(await makeLocksmith({ url: database.url() }).tryAcquire('k')).toBeNull()
    expect(await tablesOf(database)).toEqual(['public.halocksmith'])
    lock.assertHeld()
  })

  test('nor an empty one, left in the pooler by a dump', async ({ skip }) => {
    const bouncer = await startBouncer(postgres.server, { poolSize: 1 }).catch((error) => skip(error.message))
    onTestFinished(() => bouncer.close())
    const database = await postgres.database()
    const through = { port: bouncer.port }
    const forget = () => database.query("SELECT pg_catalog.set_config('search_path', '', false)", [], through)
    await forget()
    expect(await database.query('SHOW search_path', [], through)).toEqual([{ search_path: '' }])
    const options = { url: database.url(through), postgres: { listenUrl: database.url() } }
    await expectLocks(options, options)
    await forget()
    await expectLocks(options, options)
  })
})
