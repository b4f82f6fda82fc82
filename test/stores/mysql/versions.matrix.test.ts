// Repeats test/stores/mysql/store.ci.test.ts with other versions of the server and the driver.

import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { createPool, type Pool } from 'mysql2/promise'
import { afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith } from '../../../src/index.js'
import { MysqlBackend } from '../../../src/store/mysql/mysql-backend.js'
import { resolveMysqlOptions } from '../../../src/store/mysql/options.js'
import { installConda, installPinned } from '../../support/install.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { MysqlServer, SETUP_TIMEOUT_MS, type TestServer, useRecordServer } from '../../support/servers/record-servers.js'
import { reservePort } from '../../support/servers/server-setup.js'
import { tlsFile } from '../../support/servers/tls.js'
import { CREATE_COUNTER, testGuard, transactOnPool } from '../../support/store/guard-suite.js'
import { testBasics } from '../../support/store/record-suite.js'
import { settles } from '../../support/util/settles.js'

/** The oldest supported versions of MySQL and mysql2, and the ones before them. The other files run the oldest supported MariaDB. */

function useServer(spec: string, args: readonly string[] = []): TestServer<MysqlServer> {
  const target = {} as { server: MysqlServer; url: string }
  beforeAll(async () => {
    const server = new MysqlServer(args, join(await installConda(spec), 'mysqld'))
    server.port = await reservePort()
    Object.assign(target, { server: await server.create(), url: server.url() })
    return () => server.dispose()
  }, SETUP_TIMEOUT_MS)
  return target
}

/** The store skips the check of its table if the server rejects the statement. */
function testTableCheck(target: TestServer<MysqlServer>): void {
  const create = useLocksmiths(target)
  test('rejects a table whose names are not unique', async () => {
    const options = { mysql: { table: 'copied' } }
    await create(options).query()
    await target.server.query('ALTER TABLE copied DROP PRIMARY KEY, ADD id BIGINT AUTO_INCREMENT PRIMARY KEY')
    await expectPermanentError(() => create(options).acquire('k'), /no unique key/)
  })
}

describe('MySQL 8.0', () => {
  const target = useServer('mysql-server=8.0.33', [`--ssl-cert=${tlsFile('named.pem')}`, `--ssl-key=${tlsFile('named.key')}`])
  testTableCheck(target)
  describe('basics', () => testBasics(target))

  describe.each(['mysql2-2', 'mysql2-3'])('%s', (name) => {
    const create = useLocksmiths()
    let openPool: (options?: object) => Pool
    let client: Pool
    let outside: object
    beforeAll(async () => {
      const modules = await installPinned(fileURLToPath(new URL('drivers', import.meta.url)))
      const driver = createRequire(import.meta.url)(join(modules, name, 'promise.js'))
      const { port, password } = target.server
      openPool = (options) => driver.createPool({ host: '127.0.0.1', port, user: 'root', password, database: 'app', ...options })
      client = openPool()
      outside = await client.getConnection()
      await target.server.query(CREATE_COUNTER)
      return () => client.end()
    }, SETUP_TIMEOUT_MS)
    testGuard(() => ({ guard, create: () => createLocksmith({ client }), transact: transactOnPool(client), outside }))

    test('verifies the host name, or names the version that can', async () => {
      const ssl = { ca: readFileSync(tlsFile('authority.pem')), verifyIdentity: true }
      const isOld = name === 'mysql2-2'
      await expectPermanentError(() => create({ client: openPool({ ssl }) }).acquire('tls'), isOld ? /mysql2 3\.0/ : /127.0.0.1 is not in/)
      await create({ client: openPool({ host: 'localhost', ssl: { ...ssl, verifyIdentity: !isOld } }) }).using('tls', () => {})
    })
  })
})

/** conda-forge has no MariaDB server, so the installed one reports this version, and its log shows whether 10.5 would have failed. */
describe('an imitation of MariaDB 10.5, which lacks SKIP LOCKED', () => {
  const args = ['--version=10.5.29-MariaDB', '--general-log', '--log-output=TABLE', '--innodb-rollback-on-timeout']
  const target = useRecordServer<MysqlServer>('mysql-mariadb', args)
  const create = useLocksmiths(target)
  let client: Pool
  let outside: object
  beforeAll(async () => {
    client = createPool(target.url)
    outside = await client.getConnection()
    await target.server.query(CREATE_COUNTER)
    return () => client.end()
  })
  afterEach(async () => {
    const statements = await target.server.query("SELECT argument FROM mysql.general_log WHERE argument RLIKE 'SKIP +LOCKED'")
    await target.server.query('TRUNCATE mysql.general_log')
    expect(statements).toEqual([])
  })
  testGuard(() => ({ guard, create: () => createLocksmith({ client }), transact: transactOnPool(client), outside }))

  test.each(['sender', 'receiver'])('two processes guard a transferred lock concurrently, the %s first', async (first) => {
    const lock = await create().acquire(`transferred ${first}`)
    const locks = [lock, await create().restore(lock.serialize())] as const
    const [outer, inner] = first === 'sender' ? locks : [locks[1], locks[0]]
    const transact = transactOnPool(client)
    await settles(transact(({ handle }) => guard(outer, handle).then(() => transact(({ handle }) => guard(inner, handle)))))
  })

  test('accepts a snapshot from before the grant if the previous lock had an owner', async () => {
    const lock = await create().acquire('owned', { owner: 'run 1', ttlMs: 60_000 })
    await transactOnPool(client)(({ handle }) => guard(lock, handle))
    await lock.release()
    await transactOnPool(client)(({ handle, read }) => read().then(() => create().using('owned', (next) => guard(next, handle))))
  })
})

describe('MySQL 5.7', () => {
  const target = useServer('mysql=5.7.20')
  testTableCheck(target)
  const [create, { call }] = [useLocksmiths(target), useCli(target)]

  test('serves contended locks, and prunes their rows', async () => {
    const backend = new MysqlBackend(resolveMysqlOptions(target, {}, ''))
    onTestFinished(() => backend.close())
    // The grace record would be pruned too.
    const tokens = await Promise.all([1, 2, 3, 4].map(() => create({ graceMs: 0 }).using(['a', 'b'], (lock) => lock.fencingToken)))
    expect(new Set(tokens).size).toBe(4)
    expect(await backend.guard.isLocked('a\tguard', 9e12)).toBe(false)
    expect(await backend.prune(9e12, 10)).toBe(2)
  })

  test('guard() and doctor name the required version, and the lock stays usable', async () => {
    const pool = createPool(target.url)
    onTestFinished(() => pool.end())
    await expectPermanentError(
      () => create().using('k', (lock) => transactOnPool(pool)(({ handle }) => guard(lock, handle))),
      /requires MySQL 8\.0/,
    )
    expect(await create().tryAcquire('k')).not.toBeNull()
    expect(await call('doctor')).toMatchObject({ code: 1, out: expect.stringContaining('guard() requires MySQL 8.0') })
  })
})
