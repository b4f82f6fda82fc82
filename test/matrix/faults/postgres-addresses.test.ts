import { inspect } from 'node:util'
import { describe, expect, onTestFinished, test } from 'vitest'
import { HOST } from '../../../scripts/postgres-server.mjs'
import { freePort } from '../../../scripts/redis-server.mjs'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import { stopPolling } from '../../support/processes/polling.js'
import { type TestDatabase, usePostgres } from '../../support/servers/postgres.js'
import { expectNoSecret, expectRefusal, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { PASSWORD } from '../../support/servers/postgres-server.js'
import { tlsFile } from '../../support/servers/tls.js'
import { settles } from '../../support/util/settles.js'

/** What people write into an address, rightly or wrongly. */

const postgres = usePostgres({ tls: true })
const makeLocksmith = useLocksInPostgres()

describe('over TLS', () => {
  const CA = `sslrootcert=${encodeURIComponent(tlsFile('authority.pem'))}`

  /** Whether the connections of each locksmith are encrypted. */
  const encrypted = async (database: TestDatabase): Promise<boolean[]> => {
    const rows = await database.query(`SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)
      WHERE datname = current_database() AND pid <> pg_backend_pid()`)
    return rows.map(({ ssl }) => ssl)
  }

  test.each([`sslmode=verify-full&${CA}`, 'sslmode=no-verify'])('?%s: locks, and messages', async (parameters) => {
    await stopPolling()
    const database = await postgres.database()
    const [a, b] = [0, 1].map(() => makeLocksmith({ url: `${database.url()}?${parameters}` })) as [ReturnType<typeof makeLocksmith>, any]
    const lock = await a.acquire('k')
    const waiting = b.acquire('k')
    await waitersOf(a, 'k')
    expect(new Set(await encrypted(database))).toEqual(new Set([true]))
    await settles(Promise.all([lock.release(), waiting]))
  })

  test('a server that nobody vouches for is refused', async () => {
    const database = await postgres.database()
    const unknown = `sslmode=verify-full&sslrootcert=${encodeURIComponent(tlsFile('stranger.pem'))}`
    await expectRefusal(() => makeLocksmith({ url: `${database.url()}?${unknown}` }).acquire('k'), /certificate/)
  })

  test('a file that is not there is named', async () => {
    const url = `${(await postgres.database()).url()}?sslmode=verify-full&sslrootcert=nowhere.pem`
    await expectRefusal(async () => makeLocksmith({ url }).acquire('k'), /nowhere\.pem/)
  })
})

describe('a password', () => {
  const ODD = ['a@b', 'a:b', 'a/b', 'a#b', 'a%b', 'a?b', 'p@:/#%?w', 'päß wörd', "it's"]

  test.each(ODD)('%s can be escaped, and typed as it is', async (password) => {
    const database = await postgres.database()
    const { user } = await database.user(['CREATE ON SCHEMA public'], password)
    const place = `${HOST}:${postgres.port}/${encodeURIComponent(database.name)}`
    for (const typed of [encodeURIComponent(password), password]) {
      const locksmith = makeLocksmith({ url: `postgres://${encodeURIComponent(user)}:${typed}@${place}` })
      await locksmith.using('k', () => {})
      await locksmith.close()
    }
  })

  test('that is wrong is said to be, and not told', async () => {
    const url = (await postgres.database()).url({ password: 'a wrong one' })
    const error = await settles(errorOf(makeLocksmith({ url }).acquire('k')))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/password/) })
    expectNoSecret(error, 'a wrong one')
  })
})

describe('told with cause and remedy, and without the password, is', () => {
  const at = async (part: { host?: string; port?: number | string; database?: string; user?: string; more?: string }) => {
    const { host = HOST, port = postgres.port, database = 'postgres', user = 'postgres', more = '' } = part
    return `postgres://${user}:${encodeURIComponent(PASSWORD)}@${host}:${port}/${database}${more}`
  }

  test.each<[string, () => Promise<string>, ...RegExp[]]>([
    ['a database that is not there', () => at({ database: 'nowhere' }), /nowhere/, /does not exist|no database/],
    ['a user who is not there', () => at({ user: 'nobody' }), /nobody/, /password|user|role/],
    ['a port that is none', () => at({ port: 99_999 }), /port|99999|url/],
    ['a server whose certificate this machine does not know', () => at({ more: '?sslmode=require' }), /certificate/, /sslmode|sslrootcert/],
  ])('%s', async (_, url, ...words) => {
    const warnings: string[] = []
    const note = (warning: Error) => void warnings.push(inspect(warning))
    process.on('warning', note)
    onTestFinished(() => void process.off('warning', note))
    const address = await url()
    await expectRefusal(async () => makeLocksmith({ url: address }).acquire('k'), ...words)
    expectNoSecret(warnings)
  })

  test('a port on which nobody listens, when the wait is over', async () => {
    const port = await freePort()
    const error = await errorOf(makeLocksmith({ url: await at({ port }) }).acquire('k', { waitMs: 500 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining(`${HOST}:${port}`) })
    expectNoSecret(error)
  })
})

test('an address without a port, a database or a password is one of PostgreSQL as well', async () => {
  const before = { ...process.env }
  onTestFinished(() => void (process.env = before))
  const database = await postgres.database()
  Object.assign(process.env, { PGPASSWORD: PASSWORD, PGPORT: `${postgres.port}`, PGDATABASE: database.name })
  await makeLocksmith({ url: `postgresql://postgres@${HOST}` }).using('k', () => {})
  expect(await database.query('SELECT count(*)::int > 0 AS here FROM halocksmith')).toEqual([{ here: true }])
})
