// @ts-check
/** The stores behind one interface. Servers are started on loopback. */
import { mkdtemp, rm } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { findMongodb, initiateReplicaSet, Mongodb } from '../../scripts/servers/mongodb-server.mjs'
import { findMysql, Mysql } from '../../scripts/servers/mysql-server.mjs'
import { Postgres } from '../../scripts/servers/postgres-server.mjs'
import { startRedis } from '../../scripts/servers/redis-server.mjs'

/**
 * Reads the server's cumulative counters: the commands or statements sent by clients, and their execution time.
 *
 * @typedef {() => Promise<{ requests: number, executingUs: number }>} Meter
 */

/**
 * @typedef {object} Store
 * @property {string} name
 * @property {string} version
 * @property {readonly number[]} pids the server's processes
 * @property {Postgres} [postgres] the server, if the store is PostgreSQL
 * @property {(id: string) => Promise<string>} createUrl prepares the store for a contender; call it once per contender
 * @property {(exercise: () => Promise<unknown>) => Promise<Meter>} meter creates a meter; `exercise` runs the workload once to calibrate it
 * @property {{ unit: string, read: () => Promise<number> }} [load] a cumulative measure of the server's work: its CPU time on Redis, and
 *   the size of the write-ahead log on a database
 * @property {() => Promise<void>} stop
 */

const LOG_UNIT = 'log kB'

export const STORES = ['sqlite', 'postgres', 'mysql', 'mongodb', 'redis']

/** MySQL and MongoDB are optional. @param {string} name */
export const isInstalled = (name) => (name === 'mysql' ? findMysql() : name === 'mongodb' ? findMongodb() : name) !== undefined

/**
 * @param {string} name
 * @param {{ fsync: boolean }} options for PostgreSQL
 * @returns {Promise<Store>}
 */
export function startStore(name, { fsync }) {
  if (name === 'sqlite') return startSqliteStore()
  if (name === 'mysql') return startMysqlStore()
  if (name === 'mongodb') return startMongodbStore()
  return name === 'postgres' ? startPostgresStore(fsync) : startRedisStore()
}

/**
 * Runs `work`, and adds the server's request count and execution time during the call to its result.
 *
 * @template {object} Result
 * @param {Meter} meter
 * @param {() => Promise<Result>} work
 */
export async function metered(meter, work) {
  const before = await meter()
  const result = await work()
  const after = await meter()
  return { ...result, requests: after.requests - before.requests, executingUs: after.executingUs - before.executingUs }
}

/** @returns {Promise<Store>} */
async function startSqliteStore() {
  const dir = await mkdtemp(join(tmpdir(), 'halocksmith-bench-'))
  return {
    name: 'sqlite',
    version: process.versions.sqlite ? `SQLite ${process.versions.sqlite}` : '@photostructure/sqlite',
    pids: [],
    createUrl: async (id) => `file:${join(dir, id)}`,
    async meter(exercise) {
      await exercise()
      return async () => ({ requests: 0, executingUs: 0 })
    },
    stop: () => rm(dir, { recursive: true, force: true }),
  }
}

/**
 * @param {boolean} fsync
 * @returns {Promise<Store>}
 */
async function startPostgresStore(fsync) {
  // The `statements` workload has 100 locksmiths, each with a connection.
  const settings = { fsync: fsync ? 'on' : 'off', max_connections: 300, shared_preload_libraries: 'pg_stat_statements' }
  const server = await new Postgres(settings).create()
  const admin = await server.connect()
  await admin.query('CREATE EXTENSION pg_stat_statements')
  const totals = `SELECT coalesce(sum(calls), 0)::float8 AS requests, coalesce(sum(total_exec_time), 0) * 1000 AS "executingUs"
    FROM pg_stat_statements JOIN pg_database ON pg_database.oid = dbid WHERE datname <> 'postgres' AND toplevel`
  return {
    name: 'postgres',
    version: `PostgreSQL ${(await admin.query('SHOW server_version')).rows[0].server_version}, fsync ${settings.fsync}`,
    pids: [/** @type {number} */ (server.pid)],
    postgres: server,
    async createUrl(id) {
      await admin.query(`CREATE DATABASE "${id}"`)
      return server.url({ database: id })
    },
    async meter(exercise) {
      await exercise()
      return async () => (await admin.query(totals)).rows[0]
    },
    load: {
      unit: LOG_UNIT,
      read: async () => (await admin.query("SELECT pg_current_wal_insert_lsn() - '0/0' AS bytes")).rows[0].bytes / 1_000,
    },
    stop: () => admin.end().finally(() => server.dispose()),
  }
}

/** @returns {Promise<Store>} */
async function startMysqlStore() {
  const server = await new Mysql(['--max-connections=300']).create()
  const counters = "SHOW GLOBAL STATUS WHERE variable_name RLIKE '^Com_(select|insert|insert_select|update|delete|delete_multi|do)$'"
  return {
    name: 'mysql',
    version: (await server.query('SELECT VERSION() AS version'))[0].version,
    pids: [/** @type {number} */ (server.pid)],
    createUrl: (database) => server.query(`CREATE DATABASE \`${database}\``).then(() => server.url({ database })),
    async meter(exercise) {
      await exercise()
      return async () => ({ requests: (await server.query(counters)).reduce((sum, { Value }) => sum + Number(Value), 0), executingUs: 0 })
    },
    load: { unit: LOG_UNIT, read: async () => (await server.query("SHOW GLOBAL STATUS LIKE 'Innodb_os_log_written'"))[0].Value / 1_000 },
    stop: () => server.dispose(),
  }
}

/** @returns {Promise<Store>} */
async function startMongodbStore() {
  const server = await initiateReplicaSet([await new Mongodb(['--replSet=rs']).create()])
  const admin = new (await import('mongodb')).MongoClient(server.url())
  return {
    name: 'mongodb',
    version: `MongoDB ${(await admin.db().command({ buildInfo: 1 })).version}, a replica set of one member`,
    pids: [/** @type {number} */ (server.pid)],
    createUrl: async (database) => server.url({ database }),
    async meter(exercise) {
      await exercise()
      return async () => {
        const { commands } = (await admin.db().command({ serverStatus: 1 })).metrics
        return {
          requests: ['find', 'aggregate', 'insert', 'update', 'delete', 'hello'].reduce((sum, name) => sum + commands[name].total, 0),
          executingUs: 0,
        }
      }
    },
    load: { unit: LOG_UNIT, read: async () => (await admin.db().command({ serverStatus: 1 })).wiredTiger.log['log bytes written'] / 1_000 },
    stop: () => admin.close().finally(() => server.dispose()),
  }
}

/** @returns {Promise<Store>} */
async function startRedisStore() {
  const server = await startRedis()
  const info = await server.command('INFO', 'server')
  const [, program, version] = /(valkey)_version:(\S+)/.exec(info) ?? /(redis)_version:(\S+)/.exec(info) ?? []
  return {
    name: 'redis',
    version: `${program}-server ${version}`,
    pids: [server.pid],
    createUrl: async () => server.url,
    async meter(exercise) {
      // `INFO commandstats` also counts the commands that scripts call, and the meter's own INFO.
      const uncounted = new Set(['info', ...(await findScriptCommands(server, exercise))])
      return async () => {
        const stats = [...(await server.command('INFO', 'commandstats')).matchAll(/^cmdstat_(\S+?):calls=(\d+),usec=(\d+)/gm)]
        const sum = (/** @type {number} */ group) =>
          stats.reduce((total, match) => total + (uncounted.has(match[1]) ? 0 : Number(match[group])), 0)
        return { requests: sum(2), executingUs: sum(3) }
      }
    },
    load: {
      unit: 'server CPU µs',
      async read() {
        const times = [...(await server.command('INFO', 'cpu')).matchAll(/^used_cpu_(?:sys|user):(\S+)/gm)]
        return times.reduce((sum, [, seconds]) => sum + Number(seconds) * 1e6, 0)
      },
    },
    stop: () => server.stop(),
  }
}

/**
 * Uses MONITOR to find the commands that scripts call. MONITOR slows the server down, so `exercise` must not be measured.
 *
 * @param {import('../../scripts/servers/redis-server.mjs').RedisServer} server
 * @param {() => Promise<unknown>} exercise
 * @throws Error if clients and scripts use the same command, because the two cannot be counted separately
 */
async function findScriptCommands(server, exercise) {
  const endMarker = 'end of the exercise'
  const monitor = connect({ port: server.port, host: server.host })
  const lines = createInterface({ input: monitor })[Symbol.asyncIterator]()
  /** @type {[Set<string>, Set<string>]} */
  const [fromScripts, fromClients] = [new Set(), new Set()]
  const read = async () => {
    for await (const line of lines) {
      if (line.includes(endMarker)) return
      const [, origin, name] = /^\+[\d.]+ \[\d+ ([^\]]+)\] "([^"]+)"/.exec(line) ?? []
      if (name !== undefined) (origin === 'lua' ? fromScripts : fromClients).add(name.toLowerCase())
    }
  }
  try {
    monitor.write('MONITOR\r\n')
    await lines.next()
    await Promise.all([read(), exercise().then(() => server.command('ECHO', endMarker))])
  } finally {
    monitor.destroy()
  }
  fromClients.delete('info')
  for (const name of fromScripts)
    if (fromClients.has(name)) throw new Error(`Both clients and scripts send ${name}, so it cannot be counted`)
  return fromScripts
}
