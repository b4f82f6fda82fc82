import { describe, expect, onTestFinished, test } from 'vitest'
import { StoreConnections } from '../../../../src/store/postgres/connection/store-connections.js'
import { resolvePostgresOptions } from '../../../../src/store/postgres/options.js'
import { processWarnings } from '../../../../src/warnings.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useWaitsAfterReply } from '../../../support/real-clocks.js'
import { type TestDatabase, usePostgres } from '../../../support/servers/postgres.js'
import { expectNoSecret } from '../../../support/servers/postgres-locks.js'
import type { Login } from '../../../support/servers/postgres-server.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** Server settings that cancel statements, terminate sessions or limit connections. */

const postgres = usePostgres({ settings: { max_connections: 20, superuser_reserved_connections: 5 } })
const createTestLocksmith = useLocksmiths()
useWorkers()

const CREATE_PRIVILEGES = ['CREATE ON SCHEMA public']

/** Creates a database and a role with these settings. They do not apply to the test's own statements, which may be slow. */
async function createRole(...settings: string[]): Promise<{ database: TestDatabase; app: Login }> {
  const database = await postgres.createDatabase()
  const app = await database.createUser(CREATE_PRIVILEGES)
  for (const setting of settings) await database.query(`ALTER ROLE "${app.user}" SET ${setting}`)
  return { database, app }
}

/** Counts the sessions that are open now, apart from the test's own, and all sessions since the database was created. */
async function countSessions(database: TestDatabase): Promise<{ now: number; ever: number }> {
  const [row] = await database.query(`SELECT sessions::int AS ever, (SELECT count(*)::int FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid()) AS now FROM pg_stat_database WHERE datname = current_database()`)
  return row
}

test('idle_session_timeout: waiters are still woken, and sessions do not accumulate', async () => {
  await stopPolling()
  const { database, app } = await createRole("idle_session_timeout = '200ms'")
  const [a, b] = [createTestLocksmith({ url: database.url(app) }), createTestLocksmith({ url: database.url(app) })]
  const lock = await a.acquire('k')
  const waiting = b.acquire('k')
  await waitForWaiters(a, 'k')
  const before = await countSessions(database)
  // Each time an idle session of the test times out, a session of the locksmiths could time out too.
  for (let round = 0; round < 10; round++) {
    const idle = await database.connect(app)
    await new Promise((resolve) => idle.once('end', resolve))
  }
  const after = await countSessions(database)
  expect(after.now).toBeLessThanOrEqual(Math.max(before.now, 6))
  lock.assertHeld()
  await settles(Promise.all([lock.release(), waiting]))
})

test('statement_timeout and lock_timeout: a claim blocked by another transaction keeps waiting', async () => {
  const { database, app } = await createRole("statement_timeout = '100ms'", "lock_timeout = '50ms'")
  const locksmith = createTestLocksmith({ url: database.url(app) })
  await locksmith.using('k', () => {})
  const other = await database.connect()
  await other.query('BEGIN; SELECT FROM halocksmith FOR UPDATE')
  const waiting = locksmith.acquire('k')
  const countBlocked = async () => (await database.query("SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'")).length
  await until(countBlocked, { description: 'the statement is blocked' })
  await until(async () => (await countBlocked()) === 0, { description: 'the statement is canceled' })
  await other.query('COMMIT')
  await other.end()
  await settles(waiting)
})

describe('when max_connections is reached', () => {
  useWaitsAfterReply()

  async function exhaustConnections(database: TestDatabase, app: Login) {
    const clients = []
    for (;;) {
      try {
        clients.push(await database.connect(app))
      } catch (error) {
        expect(error).toMatchObject({ code: '53300' })
        return clients
      }
    }
  }

  test('a claim waits for a free connection, or rejects with the cause', async () => {
    const { database, app } = await createRole()
    const clients = await exhaustConnections(database, app)
    const locksmith = createTestLocksmith({ url: database.url(app) })
    const waiting = locksmith.acquire('k')
    const error = await getRejection(locksmith.acquire('other', { waitMs: 1_000 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/connection/) })
    expect(error.message).toMatch(/max_connections|too many|reserved/)
    expectNoSecret(error, app.password)
    await Promise.all(clients.map((client) => client.end()))
    await settles(waiting)
  })

  test('a connected locksmith keeps working, and reconnects after its connections are terminated', async () => {
    const { database, app } = await createRole()
    const locksmith = createTestLocksmith({ url: database.url(app) })
    const lock = await locksmith.acquire('k', { ttlMs: 20_000 })
    const clients = await exhaustConnections(database, app)
    await locksmith.using('other', () => {})
    await database.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'halocksmith'")
    clients.push(...(await exhaustConnections(database, app)))
    lock.assertHeld()
    await Promise.all(clients.map((client) => client.end()))
    expect(await settles(lock.release())).toEqual({ released: true })
  })
})

test('a locksmith uses two connections, regardless of the number of locks and waiters', async () => {
  const database = await postgres.createDatabase()
  const [a, b] = [createTestLocksmith({ url: database.url() }), createTestLocksmith({ url: database.url() })]
  const names = Array.from({ length: 200 }, (_, i) => `${i}`)
  const locks = await Promise.all(names.map((name) => a.acquire(name)))
  const waiting = names.map((name) => b.acquire(name))
  await until(async () => (await a.query()).pending.length === names.length, { description: 'all claims are waiting', timeoutMs: 20_000 })
  expect((await countSessions(database)).now).toBeLessThanOrEqual(4)
  await Promise.all(locks.map((lock) => lock.release()))
  await Promise.all(waiting)
})

test('the wait behind earlier statements does not count toward the timeout', async () => {
  const connections = new StoreConnections(resolvePostgresOptions({ url: postgres.url }, {}, '', processWarnings), {
    onConnected() {},
    onLost() {},
  })
  onTestFinished(() => connections.close())
  const sleep = () => connections.query(() => 'SELECT pg_backend_pid()::text AS pid FROM pg_sleep(1)', '')
  const rows = await Promise.all(Array.from({ length: 6 }, sleep))
  expect(new Set(rows.flat().map(({ pid }) => pid)).size).toBe(1)
})
