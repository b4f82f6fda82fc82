import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { inspect } from 'node:util'
import { describe, expect, onTestFinished, test } from 'vitest'
import { HOST } from '../../../../scripts/servers/postgres-server.mjs'
import { freePort } from '../../../../scripts/servers/redis-server.mjs'
import { createDriverForUrl } from '../../../../src/store/postgres/drivers/drivers.js'
import { installPinned } from '../../../support/install.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { type TestDatabase, usePostgres } from '../../../support/servers/postgres.js'
import { startPostgresGateway } from '../../../support/servers/postgres-gateway.js'
import { expectNoSecret, expectPermanentError } from '../../../support/servers/postgres-locks.js'
import { PASSWORD } from '../../../support/servers/postgres-server.js'
import { tlsFile } from '../../../support/servers/tls.js'
import { settles } from '../../../support/util/settles.js'

/** Valid and invalid PostgreSQL connection URLs. */

const postgres = usePostgres({ tls: true })
const createTestLocksmith = useLocksmiths()

describe('over TLS', () => {
  const CA = `sslrootcert=${encodeURIComponent(tlsFile('authority.pem'))}`

  /** For each connection of the locksmiths, whether it is encrypted. */
  const encrypted = async (database: TestDatabase): Promise<boolean[]> => {
    const rows = await database.query(`SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)
      WHERE datname = current_database() AND pid <> pg_backend_pid()`)
    return rows.map(({ ssl }) => ssl)
  }

  test.each([`sslmode=verify-full&${CA}`, 'sslmode=no-verify'])('?%s: encrypts both locking and notifications', async (parameters) => {
    await stopPolling()
    const database = await postgres.createDatabase()
    const [a, b] = [0, 1].map(() => createTestLocksmith({ url: `${database.url()}?${parameters}` })) as [
      ReturnType<typeof createTestLocksmith>,
      any,
    ]
    const lock = await a.acquire('k')
    const waiting = b.acquire('k')
    await waitForWaiters(a, 'k')
    expect(new Set(await encrypted(database))).toEqual(new Set([true]))
    await settles(Promise.all([lock.release(), waiting]))
  })

  test.each(['pg', 'pg-8.11'])(
    '%s does not accept a certificate for localhost in place of another IP address',
    { timeout: 600_000 },
    async (name) => {
      const modules = await installPinned(fileURLToPath(new URL('../../../support/databases', import.meta.url)))
      const { Pool } = createRequire(import.meta.url)(join(modules, name))
      const url = new URL(`${(await postgres.createDatabase()).url()}?sslmode=verify-full&${CA}`)
      const gateway = await startPostgresGateway(Number(url.port), 0, false)
      onTestFinished(gateway.close)
      url.port = `${gateway.port}`
      const connect = (host: string) =>
        createDriverForUrl(url.href.replace(HOST, host), 'url', new Pool()).connect(
          { onClosed() {}, onNotification() {} },
          new AbortController().signal,
        )
      // On Linux, this address leads to the same server.
      await expect(connect('0.0.0.0')).rejects.toThrow(/IP: 0.0.0.0 is not in/)
      // Later versions check the address themselves, also for the application.
      if (name === 'pg-8.11') (await connect(HOST)).close()
    },
  )

  test('rejects a certificate from an untrusted authority', async () => {
    const database = await postgres.createDatabase()
    const untrustedParams = `sslmode=verify-full&sslrootcert=${encodeURIComponent(tlsFile('stranger.pem'))}`
    await expectPermanentError(() => createTestLocksmith({ url: `${database.url()}?${untrustedParams}` }).acquire('k'), /certificate/)
  })

  test('names a missing certificate file in the error', async () => {
    const url = `${(await postgres.createDatabase()).url()}?sslmode=verify-full&sslrootcert=nowhere.pem`
    await expectPermanentError(async () => createTestLocksmith({ url }).acquire('k'), /nowhere\.pem/)
  })
})

describe('a password', () => {
  const SPECIAL_PASSWORDS = ['a@b', 'a:b', 'a/b', 'a#b', 'a%b', 'a?b', 'p@:/#%?w', 'päß wörd', "it's"]

  test.each(SPECIAL_PASSWORDS)('%s works both percent-encoded and unencoded', async (password) => {
    const database = await postgres.createDatabase()
    const { user } = await database.createUser(['CREATE ON SCHEMA public'], password)
    const location = `${HOST}:${postgres.port}/${encodeURIComponent(database.name)}`
    for (const urlPassword of [encodeURIComponent(password), password]) {
      const locksmith = createTestLocksmith({ url: `postgres://${encodeURIComponent(user)}:${urlPassword}@${location}` })
      await locksmith.using('k', () => {})
      await locksmith.close()
    }
  })

  test('that is wrong is reported, but not included in the error', async () => {
    const url = (await postgres.createDatabase()).url({ password: 'a wrong one' })
    const error = await settles(getRejection(createTestLocksmith({ url }).acquire('k')))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/password/) })
    expectNoSecret(error, 'a wrong one')
  })
})

describe('reports the cause and the fix, without the password, for', () => {
  const createUrl = async (parts: { host?: string; port?: number | string; database?: string; user?: string; search?: string }) => {
    const { host = HOST, port = postgres.port, database = 'postgres', user = 'postgres', search = '' } = parts
    return `postgres://${user}:${encodeURIComponent(PASSWORD)}@${host}:${port}/${database}${search}`
  }

  test.each<[string, () => Promise<string>, ...RegExp[]]>([
    ['a database that does not exist', () => createUrl({ database: 'nowhere' }), /nowhere/, /does not exist|no database/],
    ['a user that does not exist', () => createUrl({ user: 'nobody' }), /nobody/, /password|user|role/],
    ['an invalid port', () => createUrl({ port: 99_999 }), /port|99999|url/],
    ['an untrusted server certificate', () => createUrl({ search: '?sslmode=require' }), /certificate/, /sslmode|sslrootcert/],
  ])('%s', async (_, url, ...patterns) => {
    const warnings: string[] = []
    const onWarning = (warning: Error) => void warnings.push(inspect(warning))
    process.on('warning', onWarning)
    onTestFinished(() => void process.off('warning', onWarning))
    const address = await url()
    await expectPermanentError(async () => createTestLocksmith({ url: address }).acquire('k'), ...patterns)
    expectNoSecret(warnings)
  })

  test('a closed port, when waitMs elapses', async () => {
    const port = await freePort()
    const error = await getRejection(createTestLocksmith({ url: await createUrl({ port }) }).acquire('k', { waitMs: 500 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining(`${HOST}:${port}`) })
    expectNoSecret(error)
  })
})

test('accepts a URL without port, database or password, and reads them from the environment', async () => {
  const before = { ...process.env }
  onTestFinished(() => void (process.env = before))
  const database = await postgres.createDatabase()
  Object.assign(process.env, { PGPASSWORD: PASSWORD, PGPORT: `${postgres.port}`, PGDATABASE: database.name })
  await createTestLocksmith({ url: `postgresql://postgres@${HOST}` }).using('k', () => {})
  expect(await database.query('SELECT count(*)::int > 0 AS here FROM halocksmith.halocksmith')).toEqual([{ here: true }])
})
