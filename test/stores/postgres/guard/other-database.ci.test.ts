import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import type { Locksmith } from '../../../../src/index.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { startPgBouncer } from '../../../support/servers/pgbouncer.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'

/** `guard()` in a copy of the database that stores the lock. The copy has rows of the lock table. */

const postgres = usePostgres()
const otherServer = usePostgres()
const createLocksmith = useLocksmiths()

const IN_COPY = { code: 'LOCK_OPTION', message: expect.stringContaining('must be in the database that stores the lock') }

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
  const locksmith = createLocksmith({ url: original.url({ port: proxy.port }) })
  return { original, url: original.url(), copyUrl: copyUrl.href, locksmith, proxy }
}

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
])('%s is rejected in the copy, and passes in the original', async (_, useGuarded) => {
  const { url, copyUrl, locksmith } = await setUp()
  for (let i = 0; i < 2; i++) await expect(useGuarded(locksmith, await begin(copyUrl))).rejects.toMatchObject(IN_COPY)

  const client = await begin(url)
  await useGuarded(locksmith, client)
  await client.query('COMMIT')
})

test('a copy that has the current row of the lock is rejected', async () => {
  const { original, copyUrl, locksmith } = await setUp()
  const lock = await locksmith.acquire('a')
  const [{ number }] = await original.query("SELECT max(number) AS number FROM halocksmith.halocksmith WHERE part = 1 AND name LIKE '%:a'")
  const client = await begin(copyUrl)
  await client.query('UPDATE halocksmith.halocksmith SET number = $1 WHERE part = 1', [number])
  await expect(guard(lock, client)).rejects.toMatchObject(IN_COPY)
})

test('a database of the same name on another server is rejected', async () => {
  await createLocksmith({ url: otherServer.url }).using('a', () => {})
  const lock = await createLocksmith({ url: postgres.url }).acquire('a')
  await expect(guard(lock, await begin(otherServer.url))).rejects.toMatchObject(IN_COPY)
})

test('a reader that has joined another needs no reply of the store in the original, and never passes in the copy', async () => {
  const { url, copyUrl, locksmith, proxy } = await setUp()
  await createLocksmith({ url }).readWriteLock('a').read.acquire()
  const lock = await locksmith.readWriteLock('a').read.acquire()
  await expect(guard(lock, await begin(copyUrl))).rejects.toMatchObject(IN_COPY)

  proxy.blackHole()
  await guard(lock, await begin(url))
  await expect(guard(lock, await begin(copyUrl))).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  proxy.heal()
})

test("passes while the transaction occupies a pooler's only connection", async ({ skip }) => {
  const bouncer = await startPgBouncer(postgres.server, { poolSize: 1 }).catch((error) => skip(error.message))
  onTestFinished(() => bouncer.close())
  const url = (await postgres.createDatabase()).url({ port: bouncer.port })
  await createLocksmith({ url }).readWriteLock('a').read.acquire()
  const lock = await createLocksmith({ url }).readWriteLock('a').read.acquire()

  const client = await begin(url)
  client.on('error', () => {})
  await guard(lock, client)
  await client.query('COMMIT')
})

test('passes after a restart of the server', async () => {
  const url = (await postgres.createDatabase()).url()
  const lock = await createLocksmith({ url }).acquire('a', { ttlMs: 600_000 })
  await postgres.server.stop()
  await postgres.server.start()
  await expect(guard(lock, await begin(url))).resolves.toBeUndefined()
})
