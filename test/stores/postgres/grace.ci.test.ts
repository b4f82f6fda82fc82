import { join } from 'node:path'
import { describe, expect, type TestContext, test, vi } from 'vitest'
import { findPostgres, HOST, NO_POSTGRES, runProgram } from '../../../scripts/servers/postgres-server.mjs'
import { DatabaseLossMonitor } from '../../../src/store/engine/documents/database-loss-monitor.js'
import { PostgresIdentity } from '../../../src/store/postgres/server-identity.js'
import { expectConstantCost, expectPause, FAILOVER, Fleet, RESTART, RESTORE, SHORT_GRACE_MS } from '../../support/grace.js'
import { findPgBouncer, NO_PGBOUNCER, startPgBouncer } from '../../support/servers/pgbouncer.js'
import { PASSWORD, PostgresServer, type Settings } from '../../support/servers/postgres-server.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { expectNoPauseAfterDeletion, expectReservedName, expectSharedWithRelease } from '../../support/store/database-grace.js'
import { until } from '../../support/util/until.js'

/** The grace period on PostgreSQL. Each test has servers of its own. */

vi.setConfig({ testTimeout: 120_000, maxConcurrency: 4 })

const TABLE = 'halocksmith.halocksmith'

/** Connections through the proxy are never refused, so a slow start of the server does not shorten the grace period. */
async function startServer(context: TestContext, settings: Settings = {}) {
  if (findPostgres() === undefined) context.skip(NO_POSTGRES)
  const server = await PostgresServer.startNew({ settings })
  context.onTestFinished(() => server.dispose())
  const proxy = await TcpProxy.listen(server.port)
  context.onTestFinished(() => proxy.close())
  return { server, proxy, url: server.url({ port: proxy.port }) }
}

async function startPair(context: TestContext, synchronous: boolean) {
  const { server, proxy, url } = await startServer(context)
  const replica = await server.startReplica({ synchronous })
  context.onTestFinished(() => replica.dispose())

  const stopReplication = async () => {
    const [{ lsn }] = await server.query('SELECT pg_current_wal_lsn() AS lsn')
    await until(async () => (await replica.query('SELECT WHERE pg_last_wal_replay_lsn() >= $1', [lsn])).length > 0, { intervalMs: 50 })
    await replica.query("ALTER SYSTEM SET primary_conninfo = ''")
    await replica.query('SELECT pg_reload_conf()')
    await until(async () => (await server.query('SELECT FROM pg_stat_replication')).length === 0, { intervalMs: 50 })
  }
  const failOver = async () => {
    await server.stop()
    await replica.promote()
    proxy.routeTo(replica.port)
    proxy.resetConnections()
  }
  return { server, proxy, url, stopReplication, failOver }
}

async function crash(server: PostgresServer): Promise<void> {
  await server.stop()
  await server.start()
}

function runClient(server: PostgresServer, program: string, ...args: string[]): Promise<void> {
  const login = ['-h', HOST, '-p', `${server.port}`, '-U', 'postgres', '-d', 'postgres']
  return runProgram(program, [...login, ...args], server.dir, { PGPASSWORD: PASSWORD })
}

describe.concurrent('a lock keeps one holder', () => {
  test('when an asynchronous replica is promoted', async (context) => {
    const { url, stopReplication, failOver } = await startPair(context, false)
    await new Fleet(context, { url, graceMs: SHORT_GRACE_MS }).expectOneHolder({
      prepare: stopReplication,
      cause: failOver,
      reason: FAILOVER,
    })
  })

  test('when PgBouncer hides the failover', async (context) => {
    if (findPgBouncer() === undefined) context.skip(NO_PGBOUNCER)
    const { server, proxy, stopReplication, failOver } = await startPair(context, false)
    const bouncer = await startPgBouncer(server, { serverPort: proxy.port })
    context.onTestFinished(() => bouncer.close())

    // While PgBouncer is paused, it holds the queries of its clients, who notice nothing.
    const fleet = new Fleet(context, { url: server.url({ port: bouncer.port }), graceMs: SHORT_GRACE_MS })
    const cause = () => bouncer.whilePaused(failOver)
    await fleet.expectOneHolder({ prepare: stopReplication, cause, reason: FAILOVER })
  })

  test('when a dump is restored', async (context) => {
    const { server, url } = await startServer(context)
    const dump = join(server.dir, 'dump')
    await new Fleet(context, { url, graceMs: SHORT_GRACE_MS }).expectOneHolder({
      prepare: () => runClient(server, 'pg_dump', '--format=custom', `--file=${dump}`),
      cause: () => runClient(server, 'pg_restore', '--clean', '--single-transaction', dump),
      reason: RESTORE,
    })
  })

  test('when a crash empties an unlogged table', async (context) => {
    const { server, url } = await startServer(context, { fsync: 'on' })
    const fleet = new Fleet(context, { url, graceMs: SHORT_GRACE_MS })
    await (await fleet.connect()).close()
    await server.query(`ALTER TABLE ${TABLE} SET UNLOGGED`)
    await fleet.expectOneHolder({ cause: () => crash(server), reason: RESTART })
  })

  test('when a crash empties a nested partition, for a role that may not call pg_partition_tree()', async (context) => {
    const { server, proxy, url } = await startServer(context, { fsync: 'on' })
    await (await new Fleet(context, { url }).connect()).close()
    const allRows = 'FOR VALUES WITH (MODULUS 1, REMAINDER 0)'
    await server.query(`ALTER TABLE ${TABLE} RENAME TO base;
      CREATE TABLE ${TABLE} (LIKE halocksmith.base INCLUDING INDEXES) PARTITION BY HASH (name);
      CREATE TABLE branch PARTITION OF ${TABLE} ${allRows} PARTITION BY HASH (name);
      CREATE UNLOGGED TABLE leaf PARTITION OF branch ${allRows};
      CREATE ROLE app LOGIN PASSWORD 'secret';
      GRANT USAGE ON SCHEMA halocksmith TO app;
      GRANT SELECT, INSERT, UPDATE, DELETE ON ${TABLE} TO app;
      REVOKE EXECUTE ON FUNCTION pg_partition_tree FROM PUBLIC`)

    const fleet = new Fleet(context, { url: server.url({ user: 'app', password: 'secret', port: proxy.port }), graceMs: SHORT_GRACE_MS })
    await fleet.expectOneHolder({ cause: () => crash(server), reason: RESTART })
    expect(fleet.getWarnings('NO_GRACE_PERIOD')).toEqual([])
  })
})

describe.concurrent('a new process waits', () => {
  test('after a failover, while a cached result is still returned', async (context) => {
    const { url, stopReplication, failOver } = await startPair(context, false)
    const fleet = new Fleet(context, { url, graceMs: 600_000 })
    const first = fleet.create()
    await first.once('job', { keepMs: 600_000 }, () => 'cached')
    await first.close()
    await stopReplication()
    await failOver()

    const locksmith = fleet.create()
    await expectPause(locksmith, FAILOVER)
    expect(await locksmith.once('job', { keepMs: 600_000, waitMs: 15_000 }, () => 'computed again')).toBe('cached')
    expect(fleet.warnings.map(({ code }) => code)).toEqual(['GRACE_PERIOD'])
  })

  test('after a crash with fsync off', async (context) => {
    const { server, url } = await startServer(context, { fsync: 'off' })
    const fleet = new Fleet(context, { url, graceMs: 600_000 })
    await (await fleet.connect()).close()
    await crash(server)
    await expectPause(fleet.create(), RESTART)
  })
})

describe.concurrent('there is no grace period', () => {
  test('after a crash with fsync on', async (context) => {
    const { server, url } = await startServer(context, { fsync: 'on' })
    await new Fleet(context, { url }).expectLossless(() => crash(server))
  })

  test('after a synchronous standby is promoted', async (context) => {
    const { url, failOver } = await startPair(context, true)
    await new Fleet(context, { url }).expectLossless(failOver)
  })

  test('after a dropped connection, SET UNLOGGED, SET LOGGED or VACUUM FULL', async (context) => {
    const { server, proxy, url } = await startServer(context)
    const fleet = new Fleet(context, { url })
    await fleet.expectLossless(async () => proxy.resetConnections())
    for (const sql of [`ALTER TABLE ${TABLE} SET UNLOGGED`, `ALTER TABLE ${TABLE} SET LOGGED`, `VACUUM FULL ${TABLE}`]) {
      await fleet.expectLossless(() => server.query(sql))
    }
  })

  test('after DROP TABLE, TRUNCATE or DELETE', async (context) => {
    const { server, proxy, url } = await startServer(context)
    await expectNoPauseAfterDeletion(new Fleet(context, { url }), proxy, (statement) => server.query(`${statement} ${TABLE}`))
  })

  test('for a role that may not call the functions that identify the server', async (context) => {
    const { server, proxy } = await startServer(context)
    const functions = ['pg_control_system()', 'pg_current_wal_lsn()', 'pg_walfile_name(pg_lsn)', 'pg_postmaster_start_time()']
    await server.query(`CREATE ROLE app LOGIN PASSWORD 'secret'; GRANT CREATE ON DATABASE postgres TO app;
      REVOKE EXECUTE ON FUNCTION ${functions.join(', ')} FROM PUBLIC`)
    const fleet = new Fleet(context, { url: server.url({ user: 'app', password: 'secret', port: proxy.port }) })
    await fleet.expectLossless(async () => proxy.resetConnections())
  })

  test('beside 3.5.3, which does not list the record', async (context) => {
    const { url } = await startServer(context)
    await expectSharedWithRelease(context, url)
  })
})

test.concurrent('no call can change the grace record through its name', async (context) => {
  const { server, url } = await startServer(context, { fsync: 'off' })
  await expectReservedName(context, url, () => crash(server))
})

describe('the description of a server', () => {
  /** Returns the identity of a store that has described its server once, and has no routine check due. */
  async function connectIdentity(context: TestContext, url: string): Promise<PostgresIdentity> {
    const spy = vi.spyOn(PostgresIdentity.prototype, 'describe')
    context.onTestFinished(() => spy.mockRestore())
    await new Fleet(context, { url, graceMs: 3_600_000 }).connect()
    return spy.mock.contexts.at(-1) as PostgresIdentity
  }

  test('takes one round trip while the server keeps running, and still shows a changed setting', async (context) => {
    const { server, proxy, url } = await startServer(context)
    const identity = await connectIdentity(context, url)
    const first = await identity.describe()
    await server.query(`ALTER TABLE ${TABLE} SET UNLOGGED`)

    // Other traffic can only add to a count.
    const counts: number[] = []
    while (counts.length < 10) {
      const before = proxy.roundTripCount
      expect(await identity.describe()).toEqual({ ...first, isUnlogged: true })
      counts.push(proxy.roundTripCount - before)
    }
    expect(Math.min(...counts)).toBe(1)
  })

  test('has a timeline after a restart, although it was denied before', async (context) => {
    const { server, proxy } = await startServer(context)
    await server.query(`CREATE ROLE app LOGIN PASSWORD 'secret'; GRANT CREATE ON DATABASE postgres TO app;
      REVOKE EXECUTE ON FUNCTION pg_control_system() FROM PUBLIC`)
    const identity = await connectIdentity(context, server.url({ user: 'app', password: 'secret', port: proxy.port }))
    expect((await identity.describe()).timeline).toBe('')

    await server.query('GRANT EXECUTE ON FUNCTION pg_control_system() TO PUBLIC')
    await crash(server)
    await until(async () => Boolean((await identity.describe().catch(() => undefined))?.timeline), { intervalMs: 50 })
  })

  test("does not combine one server's stamp with another's timeline", async (context) => {
    const { url, stopReplication, failOver } = await startPair(context, false)
    const { connections, table } = (await connectIdentity(context, url)) as any
    const former = await new PostgresIdentity(connections, table).describe()
    await stopReplication()

    const query = async (...args: unknown[]) => {
      const rows = await connections.query(...args)
      await failOver()
      await until(() => connections.connection.query('SELECT 1').then(Boolean, () => false))
      return rows
    }
    const interrupted = new PostgresIdentity({ connection: connections.connection, query } as any, table)
    await expect(interrupted.describe()).rejects.toThrow('the server changed while it was checked')
    const promoted = await new PostgresIdentity(connections, table).describe()
    expect(promoted.timeline).not.toBe(former.timeline)
  })
})

test('a lock and a check take as many requests among 30 locksmiths as among 3', async (context) => {
  const { proxy, url } = await startServer(context, { max_connections: 200 })
  await expectConstantCost(context, proxy, url, DatabaseLossMonitor.prototype)
})
