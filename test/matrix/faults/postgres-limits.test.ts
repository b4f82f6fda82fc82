import { describe, expect, test } from 'vitest'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { type TestDatabase, usePostgres } from '../../support/servers/postgres.js'
import { expectNoSecret, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import type { Login } from '../../support/servers/postgres-server.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** Settings by which a server ends statements, sessions, or the patience of who wants to connect. */

const postgres = usePostgres({ settings: { max_connections: 20, superuser_reserved_connections: 5 } })
const makeLocksmith = useLocksInPostgres()
useWorkers()

const MAKES_TABLES = ['CREATE ON SCHEMA public']

/** A database, and a role with these settings. They do not apply to the test's own statements, which may be slow. */
async function roleWith(...settings: string[]): Promise<{ database: TestDatabase; app: Login }> {
  const database = await postgres.database()
  const app = await database.user(MAKES_TABLES)
  for (const setting of settings) await database.query(`ALTER ROLE "${app.user}" SET ${setting}`)
  return { database, app }
}

/** Sessions of others than the test, now and since the database was made. */
async function sessionsOf(database: TestDatabase): Promise<{ now: number; ever: number }> {
  const [row] = await database.query(`SELECT sessions::int AS ever, (SELECT count(*)::int FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid()) AS now FROM pg_stat_database WHERE datname = current_database()`)
  return row
}

test('sessions that idle are ended: waiters are woken all the same, and none pile up', async () => {
  await stopPolling()
  const { database, app } = await roleWith("idle_session_timeout = '200ms'")
  const [a, b] = [makeLocksmith({ url: database.url(app) }), makeLocksmith({ url: database.url(app) })]
  const lock = await a.acquire('k')
  const waiting = b.acquire('k')
  await waitersOf(a, 'k')
  const before = await sessionsOf(database)
  // As often as a session of the test is ended for doing nothing, one of the locksmiths' might be.
  for (let time = 0; time < 10; time++) {
    const idle = await database.connect(app)
    await new Promise((resolve) => idle.once('end', resolve))
  }
  const after = await sessionsOf(database)
  expect(after.now).toBeLessThanOrEqual(Math.max(before.now, 6))
  lock.assertHeld()
  await settles(Promise.all([lock.release(), waiting]))
})

test('statements are ended soon: a claim that another transaction holds up waits all the same', async () => {
  const { database, app } = await roleWith("statement_timeout = '100ms'", "lock_timeout = '50ms'")
  const locksmith = makeLocksmith({ url: database.url(app) })
  await locksmith.using('k', () => {})
  const other = await database.connect()
  await other.query('BEGIN; SELECT FROM halocksmith FOR UPDATE')
  const waiting = locksmith.acquire('k')
  const heldUp = async () => (await database.query("SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'")).length
  await until(heldUp, { what: 'its statement is held up' })
  await until(async () => (await heldUp()) === 0, { what: 'its statement was ended' })
  await other.query('COMMIT')
  await other.end()
  await settles(waiting)
})

describe('with every connection in use', () => {
  async function fill(database: TestDatabase, app: Login) {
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

  test('a claim waits until there is room, or says why it got none', async () => {
    const { database, app } = await roleWith()
    const clients = await fill(database, app)
    const locksmith = makeLocksmith({ url: database.url(app) })
    const waiting = locksmith.acquire('k')
    const error = await errorOf(locksmith.acquire('other', { waitMs: 1_000 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/connection/) })
    expect(error.message).toMatch(/max_connections|too many|reserved/)
    expectNoSecret(error, app.password)
    await Promise.all(clients.map((client) => client.end()))
    await settles(waiting)
  })

  test('who is connected already goes on, and has its connection back after it was ended', async () => {
    const { database, app } = await roleWith()
    const locksmith = makeLocksmith({ url: database.url(app) })
    const lock = await locksmith.acquire('k', { ttlMs: 20_000 })
    const clients = await fill(database, app)
    await locksmith.using('other', () => {})
    await database.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'halocksmith'")
    clients.push(...(await fill(database, app)))
    lock.assertHeld()
    await Promise.all(clients.map((client) => client.end()))
    expect(await settles(lock.release())).toEqual({ released: true })
  })
})

test('a locksmith needs two connections, whatever it holds and waits for', async () => {
  const database = await postgres.database()
  const [a, b] = [makeLocksmith({ url: database.url() }), makeLocksmith({ url: database.url() })]
  const names = Array.from({ length: 200 }, (_, i) => `${i}`)
  const locks = await Promise.all(names.map((name) => a.acquire(name)))
  const waiting = names.map((name) => b.acquire(name))
  await until(async () => (await a.query()).pending.length === names.length, { what: 'all wait', timeoutMs: 20_000 })
  expect((await sessionsOf(database)).now).toBeLessThanOrEqual(4)
  await Promise.all(locks.map((lock) => lock.release()))
  await Promise.all(waiting)
})
