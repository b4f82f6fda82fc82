/** The stores on which the fleets run, with the procedures that the manual gives their operators. */

import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { waitForPrimary } from '../../scripts/servers/mongodb-server.mjs'
import { findPostgres } from '../../scripts/servers/postgres-server.mjs'
import { type RedisServer, startRedis } from '../../scripts/servers/redis-server.mjs'
import { openDatabase } from '../../src/store/sqlite/driver.js'
import { PERSISTENCE_ARGS } from '../histories/proxied-server.js'
import { run } from '../package/run.js'
import { installConda } from '../support/install.js'
import * as blocks from '../support/servers/blocks.js'
import { startPgBouncer } from '../support/servers/pgbouncer.js'
import { withReservedPort } from '../support/servers/ports.js'
import { PostgresServer } from '../support/servers/postgres-server.js'
import { MongodbServer, MysqlServer, type RecordServerName } from '../support/servers/record-servers.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'
import { until } from '../support/util/until.js'
import type { Disturbance } from './disturbances.js'
import { type FleetSettings, TTL_MS } from './fleet.js'

export interface Deployment extends Partial<blocks.BlockableServer> {
  readonly store: FleetSettings['store']
  /** A process that is paused during a write blocks all others, and a paused holder keeps its lock. */
  readonly pauseIsOutage?: true
  /** Crashes the server, and starts it with its data. */
  restart?(): Promise<unknown>
  readonly procedures: Readonly<Record<string, Disturbance>>
  /** Default: all but the second version of Express. */
  readonly recipes?: readonly string[]
  /** The general disturbances that a variant of a store gets. Default: all. */
  readonly disturbances?: readonly string[]
  /** A warning that the store's page describes for this setup. */
  readonly expectedWarning?: string
  close(): Promise<unknown>
}

const FAILOVER_RECIPES = ['scheduled', 'webhooks', 'leader', 'semaphore']
const QUARANTINE_MS = 31_000

const startRedisServer = (args: readonly string[] = []) => withReservedPort((port) => startRedis({ port, args }))
const toNodes = (servers: readonly RedisServer[]) => servers.map(({ host, port }) => `${host}:${port}`)
const stopAll = (servers: readonly RedisServer[]) => Promise.all(servers.map((server) => server.stop()))

async function restart(server: { stop(): Promise<void>; start(): Promise<void> }): Promise<void> {
  await server.stop()
  await server.start()
}

/** The driver needs so much CPU time that two cores can run fewer than half of the recipes at once. */
async function deployMongodb(dir: string, name: RecordServerName, recipes: readonly string[]): Promise<Deployment> {
  const [server, tools] = await Promise.all([MongodbServer.startNew(name), installConda('mongo-tools=100.11.0')])
  const elect = () => server.command({ replSetStepDown: 2, force: true }).then(() => waitForPrimary([server]))
  return {
    ...blocks.toBlockableMongodb(server),
    store: { url: server.url() },
    recipes,
    restart: () => restart(server).then(() => waitForPrimary([server])),
    procedures: {
      dump: () => run(dir, join(tools, 'mongodump'), `--uri=${server.url()}`, '--excludeCollection=halocksmith'),
      ...(name === 'mongodb-replica-set' && { election: ({ outage }) => outage(elect) }),
    },
    close: () => server.dispose(),
  }
}

export const DEPLOYMENTS: Readonly<Record<string, (dir: string) => Promise<Deployment>>> = {
  mongodb: (dir) =>
    deployMongodb(dir, 'mongodb-replica-set', ['scheduled', 'token', 'leader', 'semaphore', 'migration', 'fastify', 'nestjs']),

  async 'redis-quorum'() {
    const servers = await Promise.all([1, 2, 3].map(() => startRedisServer()))
    return {
      store: { nodes: toNodes(servers) },
      recipes: ['leader', 'slow-leader', 'shutdown', 'express-4'],
      disturbances: ['kill', 'deploy'],
      procedures: {
        // This is also how a server is replaced.
        async 'rolling-restart'() {
          for (const server of servers.slice(0, 2)) {
            await server.restart()
            await delay(QUARANTINE_MS + TTL_MS)
          }
        },
        async 'add-server'({ fleets }) {
          servers.push(await startRedisServer())
          for (const fleet of fleets) fleet.settings = { ...fleet.settings, store: { nodes: toNodes(servers) } }
          await Promise.all(fleets.map((fleet) => fleet.deploy()))
          await delay(QUARANTINE_MS + TTL_MS)
        },
      },
      close: () => stopAll(servers),
    }
  },

  'mongodb-standalone': (dir) =>
    deployMongodb(dir, 'mongodb-standalone', ['crontab', 'webhooks', 'slow-leader', 'shutdown', 'express-5', 'queue', 'rate-limit']),

  async 'postgres-pgbouncer'() {
    const server = await PostgresServer.startNew({ settings: { max_connections: 200 } })
    const bouncer = await startPgBouncer(server)
    return {
      ...blocks.toBlockablePostgres(server),
      store: { url: server.url({ port: bouncer.port }) },
      recipes: ['crontab', 'webhooks', 'leader', 'semaphore'],
      disturbances: ['block'],
      expectedWarning: 'NO_WAKE_UP',
      procedures: {},
      close: () => bouncer.close().then(() => server.dispose()),
    }
  },

  async 'postgres-standby'() {
    const servers = [await PostgresServer.startNew()]
    const getPrimary = () => servers.at(-1) as PostgresServer
    const proxy = await TcpProxy.listen(getPrimary().port)
    return {
      store: { url: getPrimary().url({ port: proxy.port }) },
      recipes: FAILOVER_RECIPES,
      disturbances: [],
      procedures: {
        // The processes may not have seen yet that the standby is synchronous.
        failover: ({ failover }) =>
          failover(async () => {
            const standby = await getPrimary().startReplica({ synchronous: true })
            await getPrimary().stop()
            servers.push(standby)
            await standby.promote()
            await standby.query("ALTER SYSTEM SET synchronous_standby_names = ''")
            await standby.query('SELECT pg_reload_conf()')
            proxy.routeTo(standby.port)
          }),
      },
      close: () => Promise.all([proxy.close(), ...servers.map((server) => server.dispose())]),
    }
  },

  async 'redis-replicas'() {
    const servers = await Promise.all([1, 2, 3].map(() => startRedisServer()))
    const follow = (replica: RedisServer, { host, port }: RedisServer) => replica.command('REPLICAOF', host, port)
    const getOffset = async (server: RedisServer) => /master_repl_offset:(\d+)/.exec(`${await server.command('INFO', 'replication')}`)?.[1]
    const isLinked = async (replica: RedisServer) => `${await replica.command('INFO', 'replication')}`.includes('master_link_status:up')
    const attachReplicas = async () => {
      for (const replica of servers.slice(1)) await follow(replica, servers[0] as RedisServer)
      for (const replica of servers.slice(1)) await until(() => isLinked(replica), { timeoutMs: 30_000 })
    }
    await attachReplicas()
    return {
      store: { nodes: toNodes(servers) },
      recipes: FAILOVER_RECIPES,
      disturbances: [],
      procedures: {
        promotion: ({ failover }) =>
          failover(async () => {
            const [primary, successor] = servers as [RedisServer, RedisServer]
            // A planned promotion loses no lock, but the processes cannot know that.
            await primary.command('CLIENT', 'PAUSE', 60_000, 'WRITE')
            await until(async () => (await getOffset(primary)) === (await getOffset(successor)))
            await primary.kill()
            await successor.command('REPLICAOF', 'NO', 'ONE')
            await primary.restart({ args: ['--replicaof', successor.host, `${successor.port}`] })
            servers.push(servers.shift() as RedisServer)
            await attachReplicas()
          }),
      },
      close: () => stopAll(servers),
    }
  },

  async postgres(dir) {
    // Without fsync, a restart would begin a grace period.
    const server = await PostgresServer.startNew({ settings: { max_connections: 200, fsync: 'on' } })
    return {
      ...blocks.toBlockablePostgres(server),
      store: { url: server.url() },
      restart: () => restart(server),
      procedures: {
        dump: () => run(dir, join(`${findPostgres()}`, 'pg_dump'), '-N', 'halocksmith', `${server.url()}?application_name=the%20test`),
        async privileges({ getExample }) {
          await server.query('DROP ROLE IF EXISTS app').catch(() => server.query('DROP OWNED BY app; DROP ROLE app'))
          await server.query(`CREATE ROLE app; ${getExample('postgres', 'Privileges', {}, 'sql')}`)
        },
      },
      close: () => server.dispose(),
    }
  },

  async mysql(dir) {
    const server = await MysqlServer.startNew('mysql-mariadb', [...blocks.BINARY_LOG_ARGS, '--max-connections=300'])
    const login = ['--no-defaults', '--host=127.0.0.1', `--port=${server.port}`, '--user=root', `--password=${server.password}`]
    return {
      ...blocks.toBlockableMysql(server),
      store: { url: server.url() },
      restart: () => restart(server),
      procedures: {
        dump: () => run(dir, 'mysqldump', ...login, '--ignore-table=app.halocksmith', 'app'),
        privileges: ({ getExample }) =>
          server.query(`CREATE USER IF NOT EXISTS app; ${getExample('mysql', 'Lock table', { '<user>': 'app' }, 'sql')}`),
        'read-only': ({ outage }) => outage(() => server.query('SET GLOBAL read_only = 1; DO SLEEP(1); SET GLOBAL read_only = 0')),
      },
      close: () => server.dispose(),
    }
  },

  async redis() {
    const server = await startRedisServer(PERSISTENCE_ARGS)
    return {
      ...blocks.toBlockableRedis(server),
      store: { url: `redis://${toNodes([server])}` },
      restart: () => server.kill().then(() => server.start()),
      procedures: {},
      close: () => server.stop(),
    }
  },

  async sqlite(dir) {
    const locks = join(dir, 'locks')
    mkdirSync(locks)
    let copyCount = 0
    return {
      store: { url: `file:${locks}` },
      pauseIsOutage: true,
      blocks: {
        async 'a process that is paused during a write'() {
          const database = openDatabase(join(locks, 'locks.db'))
          database.exec('PRAGMA busy_timeout = 10000; BEGIN IMMEDIATE')
          return () => database.close()
        },
      },
      // Files of processes that exit meanwhile disappear.
      procedures: { copy: () => run(dir, 'sh', '-c', `cp -RP locks copy-${++copyCount}; test -f copy-${copyCount}/locks.db`) },
      close: async () => {},
    }
  },

  // Beside seven other fleets, a worker that starts gets so little CPU time that BullMQ misses the renewals of its own locks.
  'mongodb-workflow': (dir) => deployMongodb(dir, 'mongodb-replica-set', ['workflow']),
}
