import { setTimeout as delay } from 'node:timers/promises'
import { describe, type TestContext, test, vi } from 'vitest'
import { DatabaseLossMonitor } from '../../../src/store/engine/documents/database-loss-monitor.js'
import { expectConstantCost, expectPause, FAILOVER, Fleet, RESTART, RESTORE, SHORT_GRACE_MS } from '../../support/grace.js'
import { MYSQL_SERVERS, MysqlServer, SETUP_TIMEOUT_MS } from '../../support/servers/record-servers.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { expectNoPauseAfterDeletion, expectReservedName, expectSharedWithRelease } from '../../support/store/database-grace.js'
import { until } from '../../support/util/until.js'

/** The grace period on MySQL and MariaDB. Each test has servers of its own. */

vi.setConfig({ testTimeout: SETUP_TIMEOUT_MS, maxConcurrency: 3 })

/** Commits stay in the server's memory until the next flush of its log, which this delays. */
const NON_DURABLE_ARGS = ['--innodb-flush-log-at-trx-commit=0', '--innodb-flush-log-at-timeout=2700', '--skip-log-bin']

/** A restore on a running server may go unnoticed for a second. */
const UNNOTICED_MS = 1_100

async function crash(server: MysqlServer): Promise<void> {
  await server.stop()
  await server.start()
}

/** Resolves when the grace record is newer than the backup's, which is how a process recognizes a restore. */
async function createBackup(server: MysqlServer, fleet: Fleet): Promise<void> {
  const locksmith = await fleet.connect({ graceMs: SHORT_GRACE_MS })
  await server.query('CREATE TABLE backup LIKE halocksmith; INSERT INTO backup SELECT * FROM halocksmith')

  const readRecord = async (table: string) => JSON.stringify(await server.query(`SELECT * FROM ${table} WHERE name LIKE '%grace%'`))
  const isRecordNewer = async () => (await readRecord('halocksmith')) !== (await readRecord('backup'))
  await until(() => locksmith.using('in use', isRecordNewer), { intervalMs: 50 })
  await locksmith.close()
}

const restoreBackup = (server: MysqlServer) => server.query('RENAME TABLE halocksmith TO replaced, backup TO halocksmith')

/** Resolves when the replica has applied everything so far, and receives nothing more. */
async function replicateOnce(primary: MysqlServer, replica: MysqlServer): Promise<void> {
  const keyword = replica.isMariadb ? 'MASTER' : 'SOURCE'
  const settings = { HOST: "'127.0.0.1'", PORT: primary.port, USER: "'replication'", PASSWORD: "'secret'", SSL: replica.isMariadb ? 0 : 1 }
  const options = Object.entries(settings).map(([name, value]) => `${keyword}_${name} = ${value}`)
  await primary.query(`CREATE USER replication@localhost IDENTIFIED BY 'secret'; GRANT REPLICATION SLAVE ON *.* TO replication@localhost;
    CREATE TABLE replicated (id INT PRIMARY KEY)`)
  await replica.query(`CHANGE ${replica.isMariadb ? 'MASTER' : 'REPLICATION SOURCE'} TO ${options.join(', ')}; START REPLICA`)

  const hasCaughtUp = async () => (await replica.query("SHOW TABLES LIKE 'replicated'")).length > 0
  await until(hasCaughtUp, { timeoutMs: 20_000, intervalMs: 50 })
  await replica.query('STOP REPLICA')
}

describe.each(MYSQL_SERVERS)('%s', (name) => {
  /** Connections through the proxy are never refused, so a slow start of the server does not shorten the grace period. */
  async function startServer(context: TestContext, args?: readonly string[]) {
    const server = await MysqlServer.startNew(name, args)
    context.onTestFinished(() => server.dispose())
    const proxy = await TcpProxy.listen(server.port)
    context.onTestFinished(() => proxy.close())
    return { server, proxy, url: server.url({ port: proxy.port }) }
  }

  describe.concurrent('a lock keeps one holder', () => {
    test('when an asynchronous replica is promoted', async (context) => {
      const { server, proxy, url } = await startServer(context, ['--server-id=1', '--log-bin=binlog'])
      const { server: replica } = await startServer(context, ['--server-id=2'])
      // The address leads to either server with one login.
      replica.password = server.password
      await (replica.isMariadb ? crash(replica) : replica.renewIdentity())

      await new Fleet(context, { url, graceMs: SHORT_GRACE_MS }).expectOneHolder({
        prepare: () => replicateOnce(server, replica),
        async cause() {
          await server.stop()
          proxy.routeTo(replica.port)
          proxy.resetConnections()
        },
        reason: FAILOVER,
      })
    })

    test('when a server crashes that does not flush each commit', async (context) => {
      const { server, url } = await startServer(context, NON_DURABLE_ARGS)
      await new Fleet(context, { url, graceMs: SHORT_GRACE_MS }).expectOneHolder({
        prepare: () => server.query('FLUSH ENGINE LOGS'),
        cause: () => crash(server),
        reason: RESTART,
      })
    })

    test('when a backup is restored on the running server', async (context) => {
      const { server, url } = await startServer(context)
      const fleet = new Fleet(context, { url, graceMs: SHORT_GRACE_MS })
      await createBackup(server, fleet)
      await fleet.expectOneHolder({ cause: () => restoreBackup(server).then(() => delay(UNNOTICED_MS)), reason: RESTORE })
    })
  })

  test.concurrent('a restored backup is noticed within a second, also after another process has reported it', async (context) => {
    const { server, url } = await startServer(context)
    // No routine check is due during the test.
    const fleet = new Fleet(context, { url, graceMs: 3_600_000 })
    await createBackup(server, fleet)
    const [first, second] = [await fleet.connect(), await fleet.connect()]
    await restoreBackup(server)
    await delay(UNNOTICED_MS)
    for (const locksmith of [first, second]) await expectPause(locksmith, RESTORE)
  })

  describe.concurrent('there is no grace period', () => {
    test('after a dropped connection, or a crash of a durable server', async (context) => {
      const { server, proxy, url } = await startServer(context)
      const fleet = new Fleet(context, { url })
      await fleet.expectLossless(async () => proxy.resetConnections())
      await fleet.expectLossless(() => crash(server))
    })

    test('after DROP TABLE, TRUNCATE or DELETE', async (context) => {
      const { server, proxy, url } = await startServer(context)
      await expectNoPauseAfterDeletion(new Fleet(context, { url }), proxy, (statement) => server.query(`${statement} halocksmith`))
    })

    test('beside 3.5.3, which does not list the record', async (context) => {
      const { url } = await startServer(context)
      await expectSharedWithRelease(context, url)
    })
  })

  test.concurrent('no call can change the grace record through its name', async (context) => {
    const { server, url } = await startServer(context, ['--innodb-flush-log-at-trx-commit=2'])
    // With that setting, the record survives the crash. The start time is in whole seconds, and must change.
    await expectReservedName(context, url, () => delay(1_000).then(() => crash(server)))
  })

  test('a lock and a check take as many requests among 30 locksmiths as among 3', async (context) => {
    const { proxy, url } = await startServer(context)
    await expectConstantCost(context, proxy, url, DatabaseLossMonitor.prototype)
  })
})
