/** The ways in which a server that accepts connections can stop completing writes, and what its clients cost it meanwhile. */

import type { RedisServer } from '../../../scripts/servers/redis-server.mjs'
import { until } from '../util/until.js'
import type { PostgresServer } from './postgres-server.js'
import type { MongodbServer, MysqlServer } from './record-servers.js'

export type Undo = () => unknown

export interface Usage {
  readonly connections: number
  /** The statements that the server is running, or that wait there. */
  readonly statements: number
}

export interface BlockableServer {
  /** By description. The lock table must exist. */
  readonly blocks: Readonly<Record<string, () => Promise<Undo>>>
  /** The most that one `Locksmith` instance may cost, as the store's page states. */
  readonly limits: Usage
  /** Leaves out the connections of the test itself. */
  getUsage(): Promise<Usage>
}

export function toBlockablePostgres(server: PostgresServer): BlockableServer {
  const inTransaction = (sql: string) => async () => {
    const client = await server.connect()
    await client.query(`BEGIN; ${sql}`)
    return () => client.end()
  }
  const setStandbys = async (names: string) => {
    await server.query(`ALTER SYSTEM SET synchronous_standby_names = '${names}'`)
    await server.query('SELECT pg_reload_conf()')
    await until(async () => (await server.query('SHOW synchronous_standby_names'))[0].synchronous_standby_names === names)
    // Commits follow the setting only once the checkpointer has read it.
    await server.query('CHECKPOINT')
  }
  return {
    blocks: {
      'a locked table': inTransaction('LOCK TABLE halocksmith.halocksmith'),
      'locked rows': inTransaction(
        'LOCK TABLE halocksmith.halocksmith IN ROW SHARE MODE; SELECT FROM halocksmith.halocksmith ORDER BY name FOR UPDATE',
      ),
      async 'a synchronous standby that is down'() {
        const [{ synchronous_standby_names: previous }] = await server.query('SHOW synchronous_standby_names')
        await setStandbys('absent')
        return () => setStandbys(previous)
      },
    },
    limits: { connections: 2, statements: 1 },
    async getUsage() {
      const rows = await server.query(
        "SELECT wait_event_type FROM pg_stat_activity WHERE backend_type = 'client backend' AND application_name <> 'the test'",
      )
      return { connections: rows.length, statements: rows.filter((row) => /^(Lock|IPC)$/.test(row.wait_event_type)).length }
    },
  }
}

/** MariaDB must have been started with {@link BINARY_LOG_ARGS}. */
export function toBlockableMysql(server: MysqlServer): BlockableServer {
  const role = server.isMariadb ? 'master' : 'source'
  return {
    blocks: {
      async 'a backup that locks all tables'() {
        const connection = await server.connect()
        await connection.query('USE mysql; FLUSH TABLES WITH READ LOCK')
        return () => connection.end()
      },
      async 'a semisynchronous replica that is down'() {
        if (!server.isMariadb) await server.query("INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'").catch(() => undefined)
        await server.query(`SET GLOBAL rpl_semi_sync_${role}_timeout = 3600000; SET GLOBAL rpl_semi_sync_${role}_enabled = 1`)
        return () => server.query(`SET GLOBAL rpl_semi_sync_${role}_enabled = 0`)
      },
    },
    limits: { connections: 2, statements: 1 },
    async getUsage() {
      const rows = await server.query("SELECT state, info FROM information_schema.processlist WHERE db = 'app' AND id <> CONNECTION_ID()")
      // Every statement passes through some of these states, including that with which the store polls for the end of the block.
      const waiting = rows.filter(({ state, info }) => /wait|updat|commit|statistics/i.test(state) && !/processlist/.test(info))
      return { connections: rows.length, statements: waiting.length }
    },
  }
}

export const BINARY_LOG_ARGS = ['--log-bin=binlog', '--server-id=1', '--sync-binlog=1']

export function toBlockableMongodb(server: MongodbServer): BlockableServer {
  return {
    blocks: {
      async 'a backup that calls fsyncLock()'() {
        await server.command({ fsync: 1, lock: true })
        return () => server.command({ fsyncUnlock: 1 })
      },
    },
    limits: { connections: 10, statements: 5 },
    async getUsage() {
      const filter = { $all: true, 'clientMetadata.driver.name': 'nodejs', appName: { $ne: 'the test' } }
      const { inprog } = await server.command({ currentOp: 1, ...filter })
      return { connections: inprog.length, statements: inprog.filter(({ command }: any) => command?.update ?? command?.q).length }
    },
  }
}

export function toBlockableRedis(server: RedisServer): BlockableServer {
  return {
    blocks: {
      async 'CLIENT PAUSE'() {
        await server.command('CLIENT', 'PAUSE', '3600000', 'WRITE')
        return () => server.command('CLIENT', 'UNPAUSE')
      },
    },
    limits: { connections: 2, statements: 2 },
    async getUsage() {
      const clients = `${await server.command('CLIENT', 'LIST')}`.split('\n').filter((line) => / cmd=(?!client)/.test(line))
      return { connections: clients.length, statements: clients.filter((line) => / flags=\w*b/.test(line)).length }
    },
  }
}
