import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import type { Locksmith, LockWarning } from '../../../../src/index.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'
import { until } from '../../../support/util/until.js'

/** `guard()` in a copy of the database that stores the lock. The copy has old rows of the lock table. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()

async function begin(url: string): Promise<pg.Client> {
  const client = new pg.Client(url)
  await client.connect()
  onTestFinished(() => client.end())
  await client.query('BEGIN')
  return client
}

/** Creates a database in which the locks `a` and `b` have been used, a copy of it, and a locksmith on the original. */
async function setUp() {
  const original = await postgres.createDatabase()
  const earlier = createLocksmith({ url: original.url() })
  await earlier.using(['a', 'b'], () => {})
  await earlier.close()
  await postgres.server.query(`CREATE DATABASE "${original.name}_copy" TEMPLATE "${original.name}"`)
  const copyUrl = new URL(original.url())
  copyUrl.pathname += '_copy'

  const proxy = await TcpProxy.start(postgres.port)
  const warnings: LockWarning[] = []
  const locksmith = createLocksmith({ url: original.url({ port: proxy.port }), onWarning: (warning) => warnings.push(warning) })
  return { url: original.url(), copyUrl: copyUrl.href, locksmith, proxy, warnings }
}

/** The store's connection runs its statements in order, so the check has ended when a later one has. */
const waitForCheck = (locksmith: Locksmith) => locksmith.query().then(() => locksmith.query())

test.each<[string, (locksmith: Locksmith, client: pg.Client) => Promise<void>]>([
  ['a mutex', (locksmith, client) => locksmith.using('a', (lock) => guard(lock, client))],
  ['a lock on several names', (locksmith, client) => locksmith.using(['a', 'b'], (lock) => guard(lock, client))],
  [
    'a nested reentrant lock',
    (locksmith, client) => {
      const mutex = locksmith.mutex('a', { reentrant: true })
      return mutex.using(() => mutex.using((lock) => guard(lock, client)))
    },
  ],
])('%s causes one warning in the copy, and none in the original', async (_, useGuarded) => {
  const { url, copyUrl, locksmith, warnings } = await setUp()
  const client = await begin(url)
  await useGuarded(locksmith, client)
  await client.query('COMMIT')
  await waitForCheck(locksmith)
  expect(warnings).toEqual([])

  for (let i = 0; i < 2; i++) await useGuarded(locksmith, await begin(copyUrl))
  await waitForCheck(locksmith)
  expect(warnings).toEqual([{ code: 'OTHER_DATABASE', message: expect.stringContaining('does not protect this transaction') }])
})

test('a reader that has joined another causes a warning only in the copy', async () => {
  const { url, copyUrl, locksmith, warnings } = await setUp()
  await createLocksmith({ url }).readWriteLock('a').read.acquire()
  const lock = await locksmith.readWriteLock('a').read.acquire()
  await guard(lock, await begin(url))
  await waitForCheck(locksmith)
  expect(warnings).toEqual([])

  await guard(lock, await begin(copyUrl))
  await until(() => warnings.length > 0)
  expect(warnings).toMatchObject([{ code: 'OTHER_DATABASE' }])
})

test.each([false, true])('guard() does not wait for the check, which may follow the commit (and a later grant: %s)', async (hasGrant) => {
  const { url, locksmith, proxy, warnings } = await setUp()
  const other = createLocksmith({ url })
  await other.readWriteLock('a').read.acquire()
  const lock = await locksmith.readWriteLock('a').read.acquire()
  const client = await begin(url)

  proxy.blackHole()
  await guard(lock, client)
  await client.query('COMMIT')
  if (hasGrant) {
    await other.forceRelease('a')
    await createLocksmith({ url }).acquire('a')
  }
  proxy.heal()

  await waitForCheck(locksmith)
  expect(warnings.map(({ code }) => code)).not.toContain('OTHER_DATABASE')
})
