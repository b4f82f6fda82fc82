import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { createPool as createCallbackPool } from 'mysql2'
import { createPool } from 'mysql2/promise'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { getStoreLabel } from '../../../src/labels.js'
import { MysqlBackend } from '../../../src/store/mysql/mysql-backend.js'
import { resolveMysqlOptions } from '../../../src/store/mysql/options.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { expectNoSecret, expectPermanentError } from '../../support/servers/postgres-locks.js'
import { MYSQL_SERVERS, MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { reservePort } from '../../support/servers/server-setup.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { tlsFile } from '../../support/servers/tls.js'
import { CREATE_COUNTER, transactOnPool } from '../../support/store/guard-suite.js'
import { expectConfirmedMisses } from '../../support/store/lagging-member.js'
import { until } from '../../support/util/until.js'
import { read } from '../../tidy/project-files.js'

/** Unusual defaults, under which all of these tests run. */
const ARGS = [
  ...['--default-storage-engine=MyISAM', '--autocommit=0', '--default-time-zone=+09:30', '--character-set-server=latin1'],
  ...['--sql-mode=ANSI_QUOTES,NO_BACKSLASH_ESCAPES', '--log-bin=binlog', '--binlog-format=STATEMENT', '--sync-binlog=1'],
  ...[`--ssl-cert=${tlsFile('server.pem')}`, `--ssl-key=${tlsFile('server.key')}`],
]
const SECRET = 'p@ss/w%rd#1'

async function startServer(args: readonly string[] = []): Promise<MysqlServer> {
  const server = await MysqlServer.startNew('mysql-mariadb', args)
  onTestFinished(() => server.dispose())
  return server
}

function openPool(url: string) {
  const pool = createPool(url)
  onTestFinished(() => pool.end())
  return pool
}

describe.each(MYSQL_SERVERS)('%s', (name) => {
  const target = useRecordServer<MysqlServer>(name, ARGS)
  const [create, { call }] = [useLocksmiths(target), useCli(target)]
  const query = (sql: string) => target.server.query(sql)
  const toUrl = (parameters = 'ssl-mode=REQUIRED', port = target.server.port) =>
    `mariadb://app:${SECRET}@127.0.0.1:${port}/app?${parameters}`
  const createUser = (privileges: string, clause = '') =>
    `DROP USER IF EXISTS app; CREATE USER app IDENTIFIED BY '${SECRET}' ${clause}; GRANT ${privileges} ON app.* TO app`
  const setGlobal = async (variable: string, value: number, original: number) => {
    await query(`SET GLOBAL ${variable} = ${value}`)
    onTestFinished(async () => void (await query(`SET GLOBAL ${variable} = ${original}`)))
  }
  beforeEach(async () => void (await query('DROP TABLE IF EXISTS halocksmith')))

  test('creates a correct table when several processes start together, and commits by itself', async () => {
    const locks = await Promise.all([1, 2, 3, 4].map(() => create().tryAcquire("ä😀'\\")))
    expect(locks.filter(Boolean)).toHaveLength(1)
    expect((await create().query()).held).toMatchObject([{ name: "ä😀'\\" }])
    expect(await call('doctor')).toMatchObject({ code: 0, out: expect.stringContaining('asynchronous') })
  })

  test('prints the documented statements for a user who may not create the table, and works after them', async () => {
    await query(createUser('SELECT'))
    const locksmith = create({ url: toUrl() })
    const error = await getRejection(locksmith.acquire('k'))
    expectNoSecret(error, SECRET)
    const statements = /CREATE DATABASE IF.*<user>;/s.exec(error.message)?.[0] as string
    expect(read('docs/mysql.md').replace(/\s+/g, ' ')).toContain(statements.replace(/\s+/g, ' '))
    await query(statements.replace('<user>', 'app'))
    expect(await locksmith.tryAcquire('k')).not.toBeNull()
  })

  test('rejects a wrong password, a missing database and a foreign table with the remedy', async () => {
    await expectPermanentError(() => create({ url: target.url.replace('root:', 'root:x') }).acquire('k'), /authentication failed/)
    await expectPermanentError(() => create({ url: target.server.url({ database: 'none' }) }).acquire('k'), /database does not exist/)
    await query('CREATE TABLE halocksmith (id INT PRIMARY KEY)')
    await expectPermanentError(() => create().acquire('k'), /Set mysql.table/)
  })

  test("uses TLS for the parameters of each client, verifies certificates, and ignores Prisma's pool parameters", async () => {
    await query(createUser('ALL', 'REQUIRE SSL'))
    const ca = tlsFile('authority.pem')
    const verified = [`ssl-mode=VERIFY_IDENTITY&ssl-ca=${ca}`, `sslaccept=strict&sslcert=${ca}`]
    for (const parameters of [...verified, 'sslmode=require', 'ssl={"rejectUnauthorized":false}'])
      await create({ url: toUrl(parameters) }).using('k', () => {})
    expect(await call('ls', '--url', toUrl('sslaccept=accept_invalid_certs&connection_limit=5&pool_timeout=2'))).toMatchObject({
      code: 0,
      err: '',
    })
    for (const parameters of ['ssl=true', 'sslaccept=strict', `ssl-mode=VERIFY_CA&ssl-ca=${tlsFile('stranger.pem')}`])
      await expectPermanentError(() => create({ url: toUrl(parameters) }).acquire('k'), /TLS handshake failed/)
  })

  test("copies a pool's settings and listeners, but not its result options, and leaves its only connection alone", async () => {
    await query('CREATE DATABASE IF NOT EXISTS `other-db`')
    const options = { rowsAsArray: true, nestTables: true, namedPlaceholders: true, typeCast: () => 'wrong', connectionLimit: 1 }
    const client = createCallbackPool({ uri: target.url, ...options, supportBigNumbers: true, bigNumberStrings: true })
    onTestFinished(() => client.promise().end())
    const connection = await client.promise().getConnection()
    const threads: number[] = []
    client.on('connection', ({ threadId, config }) => {
      threads.push(threadId)
      config.queryFormat = (sql) => sql.replace('SELECT', 'wrong')
    })
    const mysql = { table: 'other-db.locks' }
    const locksmith = create({ client, mysql })
    await locksmith.using('k', async () => expect(await create({ mysql }).tryAcquire('k')).toBeNull())
    expect(getStoreLabel(locksmith)).toContain('database other-db')
    await locksmith.close()
    await connection.ping()
    expect(threads).toHaveLength(1)
    expect(() => create({ client: connection })).toThrow(/createPool\(\)/)
  })

  test('locks on the server that the parameters name', async () => {
    const { password, dir, port } = target.server
    await create().acquire('k')
    for (const parameters of [`unix_socket=${dir}/socket`, `host=127.0.0.1&port=${port}`])
      expect(await create({ url: `mysql://root:${password}@/?database=app&${parameters}` }).tryAcquire('k')).toBeNull()
  })

  test('reconnects after wait_timeout', async () => {
    await setGlobal('wait_timeout', 1, 28_800)
    const locksmith = create()
    await locksmith.using('k', () => {})
    await until(async () => (await target.server.countConnections()) === 0, { intervalMs: 100 })
    expect(await locksmith.tryAcquire('k')).not.toBeNull()
  })

  test('leaves a primary that has become read-only, and never falls back from TLS', async () => {
    const [next, proxy] = [await startServer(), await TcpProxy.start(target.server.port)]
    for (const server of [target.server, next]) await server.query(createUser('ALL'))
    const locksmith = create({ url: toUrl('allowPublicKeyRetrieval=true', proxy.port) })
    await locksmith.using('k', () => {})
    await setGlobal('read_only', 1, 0)
    expect((await getRejection(locksmith.tryAcquire('k'))).message).toContain('read-only')
    proxy.routeTo(next.port)
    await locksmith.acquire('k')
    expect(await create({ url: next.url() }).tryAcquire('k')).toBeNull()
    await expectPermanentError(() => create({ url: toUrl(undefined, next.port) }).acquire('k'), /TLS handshake failed/)
  })

  test('serves overlapping batches of new names in opposite orders', async () => {
    const names = Array.from({ length: 40 }, (_, i) => `name ${i}`)
    const all = [names, names.toReversed(), names, names.toReversed()].map((order) => {
      const locksmith = create()
      return Promise.all(order.map((key) => locksmith.using(key, (lock) => `${key} ${lock.fencingToken}`)))
    })
    expect(new Set((await Promise.all(all)).flat()).size).toBe(160)
  })

  test('prunes around the rows that a transaction has locked', async () => {
    const backend = new MysqlBackend(resolveMysqlOptions(target, {}, ''))
    onTestFinished(() => backend.close())
    // The grace record would be pruned too.
    const lock = await create({ graceMs: 0 }).acquire('k')
    await transactOnPool(openPool(target.url))(async ({ handle }) => {
      await guard(lock, handle)
      expect(await backend.prune(9e12, 10)).toBe(1)
    })
    expect(await backend.prune(9e12, 10)).toBe(2)
  })

  test('doctor reports relaxed flushing and an altered table', async () => {
    await create().using('k', () => {})
    await setGlobal('innodb_flush_log_at_trx_commit', 2, 1)
    await query('ALTER TABLE halocksmith MODIFY name VARCHAR(200)')
    expect(await call('doctor')).toMatchObject({ code: 2, out: expect.stringMatching(/trx_commit is 2.*binary names/s) })
  })
})

describe('VERIFY_IDENTITY', () => {
  const create = useLocksmiths()

  test('accepts a certificate for localhost in place of a loopback address only', async () => {
    const server = await startServer([`--ssl-cert=${tlsFile('named.pem')}`, `--ssl-key=${tlsFile('named.key')}`])
    const url = `${server.url()}&ssl-mode=VERIFY_IDENTITY&ssl-ca=${tlsFile('authority.pem')}`
    const connectTo = async (host: string) => {
      const ssl = { ca: readFileSync(tlsFile('authority.pem')), verifyIdentity: true }
      const client = createPool({ uri: server.url().replace('127.0.0.1', host), ssl })
      onTestFinished(() => client.end())
      // Leaves a TLS session that could be resumed.
      await client.query('DO 0')
      return [{ url: url.replace('127.0.0.1', host) }, { client }]
    }
    // On Linux, this address leads to the same server.
    for (const options of await connectTo('0.0.0.0'))
      await expectPermanentError(() => create(options).acquire('k'), /IP: 0.0.0.0 is not in/)
    for (const options of [...(await connectTo('127.0.0.1')), ...(await connectTo('localhost')), { url: url.replace('IDENTITY', 'CA') }]) {
      const locksmith = create(options)
      await Promise.all(['a', 'b'].map((name) => locksmith.using(name, () => {})))
    }
  })
})

class GaleraNode extends MysqlServer {
  override password = 'shared-by-all-nodes'

  static async launch(args: readonly string[]): Promise<GaleraNode> {
    const node = Object.assign(new GaleraNode(args), { port: await reservePort() })
    onTestFinished(() => node.dispose())
    return node.create()
  }

  /** The state transfer uses rsync, whose daemon changes from root to nobody. */
  override getCommand() {
    const command = super.getCommand()
    if (process.getuid?.() !== 0) return command
    execFileSync('chown', ['-R', '65534:65534', this.dir])
    return { ...command, uid: 65_534, gid: 65_534 }
  }
}

describe('Galera', () => {
  const create = useLocksmiths()

  async function startCluster() {
    const startNode = async (port: number, seed: string) =>
      GaleraNode.launch([
        ...['--wsrep-on=ON', '--wsrep-provider=/usr/lib/galera/libgalera_smm.so', '--binlog-format=ROW', '--innodb-autoinc-lock-mode=2'],
        ...[`--wsrep-cluster-address=gcomm://${seed}`, `--wsrep-node-address=127.0.0.1:${port}`],
        `--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:${port};ist.recv_addr=127.0.0.1:${await reservePort()};gcache.size=8M`,
        `--wsrep-sst-receive-address=127.0.0.1:${await reservePort()}`,
      ])
    const port = await reservePort()
    return [await startNode(port, ''), await startNode(await reservePort(), `127.0.0.1:${port}`)] as const
  }

  test.for([1, 2])('a node that lags reports no lock as missing (connection limit %i)', { timeout: 180_000 }, async (limit) => {
    const nodes = await startCluster()
    const backup = await nodes[0].connect()
    onTestFinished(() => backup.destroy())
    const delay = async () => {
      await backup.query('FLUSH TABLES WITH READ LOCK')
      return () => backup.query('UNLOCK TABLES')
    }
    await expectConfirmedMisses(create, nodes, delay, limit)
  })

  test('excludes holders on two nodes, and fails a guarded commit after another node has granted the lock', {
    timeout: 180_000,
  }, async () => {
    const nodes = await startCluster()
    const [a, b] = [create({ url: nodes[0].url() }), create({ url: nodes[1].url() })]
    await nodes[0].query(CREATE_COUNTER)
    let holders = 0
    const hold = async () => {
      expect(++holders).toBe(1)
      await nodes[0].query('DO 0')
      holders--
    }
    await Promise.all(
      [a, b].map(async (locksmith) => {
        for (let i = 0; i < 20; i++) await locksmith.using('k', hold)
      }),
    )
    const lock = await a.acquire('k')
    const guarded = transactOnPool(openPool(nodes[0].url()))(async ({ handle, write }) => {
      await guard(lock, handle)
      await write(1)
      await until(() => b.forceRelease('k').then((count) => count === 1))
      await b.acquire('k')
    })
    expect(await getRejection(guarded)).toMatchObject({ errno: 1213 })
  })
})
