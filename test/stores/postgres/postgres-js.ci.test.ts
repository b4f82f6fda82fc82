/** The connection that the store opens with the settings of a postgres.js instance. */

import { readFileSync } from 'node:fs'
import { connect } from 'node:net'
import type postgresJs from 'postgres'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Locksmith, LockWarning } from '../../../src/index.js'
import { useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { tlsFile } from '../../support/servers/tls.js'
import { POSTGRES_JS } from '../../support/store/postgres-clients.js'
import { until } from '../../support/util/until.js'

const postgres = usePostgres({ tls: true })
const createLocksmith = useLocksmiths(postgres)
const LONG_LEASE = { ttlMs: 3_600_000 }
const ignore = () => undefined
let prefixCount = 0

type Driver = typeof postgresJs
type Options = postgresJs.Options<Record<string, postgresJs.PostgresType>>

/** Creates a locksmith with a new instance as its client, and one with the same prefix on the default database. */
function createPair(driver: Driver, url: string, options: Options = {}) {
  const sql = driver(url, { onnotice: ignore, ...options })
  const prefix = `pair${++prefixCount}:`
  const warnings: LockWarning[] = []
  const locksmith = createLocksmith({ client: sql, postgres: { driver }, prefix, onWarning: (warning) => void warnings.push(warning) })
  // If version 3.4.9 destroys a connection that it is still opening, its own query for array types is an unhandled rejection.
  onTestFinished(() => sql.end({ timeout: 1 }))
  return { sql, locksmith, other: createLocksmith({ prefix }), warnings }
}

test('locks stay correct while postgres.js 3.4.9 gives the application the rows of other queries', async () => {
  const { sql, locksmith, other, warnings } = createPair(POSTGRES_JS['postgres.js 3'], postgres.url, { max: 1 })
  await other.acquire('payout', LONG_LEASE)

  const countOrders = () => sql`SELECT 42 AS orders`.catch(ignore)
  // The driver pipelines only the statements that it has prepared.
  for (const name of ['first', 'second', 'third']) await Promise.all([countOrders(), locksmith.using(name, ignore)])

  await Promise.race([countOrders(), sql`SELECT ${undefined as never}::int`.catch(ignore)])
  // From now on, each query receives the rows of the next.
  const traffic = setInterval(countOrders, 5)
  onTestFinished(() => clearInterval(traffic))

  expect(await locksmith.tryAcquire('payout')).toBeNull()
  expect(await locksmith.using('free', () => 'ran')).toBe('ran')
  expect(warnings).toEqual([])
})

test('postgres.js 4 may have custom types that are given by name', async () => {
  const types = { address: { to: 'inet', from: ['inet'], serialize: String, parse: String } }
  const { locksmith } = createPair(POSTGRES_JS['postgres.js 4'], postgres.url, { types } as unknown as Options)
  expect(await locksmith.using('k', { waitMs: 10_000 }, () => 'ran')).toBe('ran')
})

describe.each(Object.entries(POSTGRES_JS))('%s', (_, driver) => {
  // 3.5.3 does not find the package of version 3 here, so it shares that pool, as in a bundle.
  test('shares its locks with 3.5.3, through a custom socket, with TLS, a named table and a password that rotates', async () => {
    const database = await postgres.createDatabase()
    const login = await database.createUser(['CREATE ON SCHEMA public'])
    let { password } = login
    const settings = {
      ...login,
      database: database.name,
      password: () => password,
      ssl: { ca: readFileSync(tlsFile('authority.pem')) },
      socket: () => Object.assign(connect(postgres.port, '127.0.0.1'), { host: 'localhost' }),
      onnotice: ignore,
    }
    const bypassed = await TcpProxy.start(postgres.port)
    const createClient = () => driver(postgres.server.url({ port: bypassed.port }), settings as Options)
    const oldClient = createClient()
    const older: Locksmith = requireRelease(V3_5_3, '.').createLocksmith({ client: oldClient, postgres: { table: 'locks' } })
    // Without a timeout, version 3.4.9 waits forever for a connection that was terminated during a query.
    onTestFinished(() => older.close().then(() => oldClient.end({ timeout: 1 })))
    const newer = createLocksmith({ client: createClient(), postgres: { table: 'locks', driver } })
    const handOff = async (from: Locksmith, to: Locksmith) => {
      const lock = await from.acquire('k', LONG_LEASE)
      const next = to.using('k', ({ fencingToken }) => fencingToken)
      await waitForWaiters(from, 'k')
      await lock.release()
      expect(await next).toBeGreaterThan(lock.fencingToken)
    }

    await handOff(older, newer)
    await handOff(newer, older)
    const sessions = 'FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) WHERE usename = $1'
    expect(await database.query(`SELECT DISTINCT ssl, datname ${sessions}`, [login.user])).toEqual([{ ssl: true, datname: database.name }])
    expect(await database.query("SELECT FROM locks WHERE name LIKE '%:k' AND part = 0")).toHaveLength(1)
    expect(bypassed.acceptedCount).toBe(0)

    await older.acquire('kept', LONG_LEASE)
    const held = await newer.acquire('held', LONG_LEASE)
    password = 'the next secret'
    await database.query(`ALTER ROLE "${login.user}" PASSWORD '${password}'`)
    await database.query(`SELECT pg_terminate_backend(pid, 10000) ${sessions}`, [login.user])
    await held.extend()
    expect(await newer.tryAcquire('kept')).toBeNull()
  })

  test('replaces its connection after an error that is no reply of the server', async () => {
    const proxy = await TcpProxy.start(postgres.port)
    let failures = 0
    const debug = () => {
      if (failures-- > 0) throw new TypeError('a fault in the driver')
    }
    const { locksmith, other } = createPair(driver, postgres.server.url({ port: proxy.port }), { debug })
    await other.acquire('busy', LONG_LEASE)
    await locksmith.using('free', ignore)

    failures = 1
    expect(await locksmith.tryAcquire('busy')).toBeNull()
    expect(proxy.acceptedCount).toBe(2)
    await until(() => proxy.openCount === 1)
  })

  test('works without a warning, whatever the application transforms', async () => {
    const database = await postgres.createDatabase()
    const transform = { column: { from: (name: string) => name.toUpperCase() }, value: { from: () => 'transformed' } }
    const { locksmith, warnings } = createPair(driver, database.url(), { database: database.name, transform })
    const name = `a'"(\\ SELECT ü`
    await locksmith.using(name, async (lock) => {
      await lock.extend(60_000)
      expect((await locksmith.query()).held).toMatchObject([{ name }])
    })
    expect(await locksmith.once('job', { keepMs: 60_000 }, () => name)).toBe(name)
    expect(warnings).toEqual([])
  })

  test('loses a race at SERIALIZABLE without an error', async () => {
    const database = await postgres.createDatabase()
    const connection = { default_transaction_isolation: 'serializable' } as const
    const { locksmith, warnings } = createPair(driver, database.url(), { database: database.name, connection })
    const lock = await locksmith.acquire('k', LONG_LEASE)
    const writer = await database.connect()
    onTestFinished(() => writer.end())
    await writer.query('BEGIN; UPDATE halocksmith.halocksmith SET number = number + 1 WHERE part = 0')
    const releasing = lock.release()
    await expect.poll(() => database.query('SELECT FROM pg_locks WHERE NOT granted'), { timeout: 30_000 }).toHaveLength(1)
    await writer.query('COMMIT')
    await releasing
    expect([(await locksmith.query({ name: lock.name })).held, warnings]).toEqual([[], []])
  })

  test.each([
    ['forget', 'repeatable read', true],
    ['forget', 'serializable', true],
    ['forceRelease', 'repeatable read', 1],
    ['forceRelease', 'serializable', 1],
  ] as const)('%s() loses a race at %s without an error', async (method, isolation, expected) => {
    const database = await postgres.createDatabase()
    const connection = { default_transaction_isolation: isolation }
    const { locksmith, warnings } = createPair(driver, database.url(), { database: database.name, connection })
    const name = `$1 a'"\\ ü`
    await (method === 'forget' ? locksmith.once(name, { keepMs: 3_600_000 }, () => 'result') : locksmith.acquire(name, LONG_LEASE))
    const writer = await database.connect()
    onTestFinished(() => writer.end())
    await writer.query('BEGIN; UPDATE halocksmith.halocksmith SET number = number + 1 WHERE part = 0')
    const outcomes = Promise.all([locksmith[method](name), locksmith.using('same batch', () => 'ran')])
    await expect.poll(() => database.query('SELECT FROM pg_locks WHERE NOT granted'), { timeout: 30_000 }).toHaveLength(1)
    await writer.query('COMMIT')
    expect([await outcomes, warnings]).toEqual([[expected, 'ran'], []])
  })

  test('a rejected value does not fail a forget() in its batch', async () => {
    await postgres.server.query(`CREATE DATABASE latin${++prefixCount} ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0`)
    const { locksmith } = createPair(driver, postgres.url, { database: `latin${prefixCount}` })
    await locksmith.once('job ü', { keepMs: 3_600_000 }, () => 'result')
    const rejected = locksmith.tryAcquire('日本').catch((error) => error.cause.kind)
    expect(await Promise.all([locksmith.forget('job ü'), rejected])).toEqual([true, 'refused'])
  })

  test('reports a permanent error', async () => {
    const database = await postgres.createDatabase()
    await createLocksmith({ url: database.url() }).using('k', ignore)
    const user = await database.createUser(['USAGE ON SCHEMA halocksmith', 'SELECT ON halocksmith.halocksmith'])
    const { locksmith } = createPair(driver, database.url(user), { database: database.name })
    await expectPermanentError(() => locksmith.acquire('k'), /lacks the required privileges/)
  })
})
