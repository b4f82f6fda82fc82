import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import type { LocksmithOptions } from '../../../src/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { type TestDatabase, usePostgres } from '../../support/servers/postgres.js'
import { until } from '../../support/util/until.js'

/** Settings that select a tenant's schema, which does not separate locks. The unit tests have all spellings in a URL. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()
const { start } = useCli(postgres)

/** Returns the URL of a new role with this search path. */
async function createRole(database: TestDatabase, searchPath: string, scope = ''): Promise<string> {
  const login = await database.createUser([`CREATE ON DATABASE "${database.name}"`])
  await database.query(`ALTER ROLE "${login.user}" ${scope} SET search_path = ${searchPath}`)
  return database.url(login)
}

function createPoolWithHook(database: TestDatabase): pg.Pool {
  const pool = new pg.Pool({ connectionString: database.url(), onConnect: (client) => client.query('SET search_path = acme') })
  onTestFinished(() => pool.end())
  return pool
}

async function holdWithRelease(options: LocksmithOptions): Promise<void> {
  const released = requireRelease(V3_5_3, '.').createLocksmith(options)
  onTestFinished(async () => void (await released.close()))
  await released.acquire('k')
}

test.each<[string, (database: TestDatabase) => Promise<LocksmithOptions>]>([
  ['the URL', async (database) => ({ url: `${database.url()}?schema=acme` })],
  ['a role', async (database) => ({ url: await createRole(database, 'acme, public') })],
  ['a role in one database', async (database) => ({ url: await createRole(database, '"$user", acme', `IN DATABASE "${database.name}"`) })],
  ["a pool's hook", async (database) => ({ client: createPoolWithHook(database) })],
])('the schema of %s is refused, and the advice keeps the locks of 3.5.3', async (_, getOptions) => {
  const options = await getOptions(await postgres.createDatabase())
  await holdWithRelease(options)

  const runOnce = async () => createLocksmith(options).once('token', () => 'secret')
  const error = await runOnce().catch((reason) => reason)
  expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'prefix' })

  const [, prefix] = /prefix: '(.+?)'/.exec(error.message) ?? []
  expect(await createLocksmith({ ...options, prefix }).tryAcquire('k')).toBeNull()
  expect(await createLocksmith({ ...options, prefix: 'acme:' }).tryAcquire('k')).not.toBeNull()
})

test.each<[string, (database: TestDatabase) => Promise<string>]>([
  ['the URL', async (database) => `${database.url()}?schema=acme`],
  ['a role', (database) => createRole(database, 'acme')],
])('the command line refuses the schema of %s, and the advice keeps the locks of 3.5.3', async (_, getUrl) => {
  const url = await getUrl(await postgres.createDatabase())
  await holdWithRelease({ url })
  const run = (...flags: string[]) => start(['run', '--url', url, ...flags, '--no-wait', 'k', '--', 'true']).exited

  const { code, err } = await run()
  expect(code).toBe(64)
  const [, ...flags] = /or (--prefix) (\S+) on the command line/.exec(err) ?? []
  expect(await run(...flags)).toMatchObject({ code: 1 })
  expect(await run('--prefix', 'acme:')).toMatchObject({ code: 0 })
})

test.each(['"$user", public', '"$user", public, extensions', 'public, topology', "''"])('a role with %s needs no prefix', async (path) => {
  const url = await createRole(await postgres.createDatabase(), path)
  expect(await createLocksmith({ url }).tryAcquire('k')).not.toBeNull()
})

test('a running process keeps its lock if the role gets a schema later', async () => {
  const database = await postgres.createDatabase()
  const locksmith = createLocksmith({ url: await createRole(database, 'public') })
  const lock = await locksmith.acquire('k')
  await database.query(`ALTER ROLE "app ${database.name}" SET search_path = acme`)
  const terminate = 'SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1'
  await until(async () => (await database.query(terminate, [`app ${database.name}`])).length === 0)
  await lock.extend(60_000)
})
