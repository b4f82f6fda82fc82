// @ts-check
/** The database servers on which the demo can run. */
import { createRequire } from 'node:module'
import { findMongodb, Mongodb, NO_MONGODB } from '../scripts/servers/mongodb-server.mjs'
import { findMysql, Mysql, NO_MYSQL } from '../scripts/servers/mysql-server.mjs'
import { findPostgres, NO_POSTGRES, Postgres } from '../scripts/servers/postgres-server.mjs'

const CLEANUP_TIMEOUT_MS = 10_000

/**
 * @typedef {object} Database
 * @property {string} title
 * @property {readonly string[]} schemes
 * @property {string} notInstalled
 * @property {() => Postgres | Mysql | Mongodb | undefined} createServer returns undefined if the server is not installed
 * @property {(table: string) => import('halocksmith').LocksmithOptions} toOptions
 * @property {(url: string, table: string) => Promise<unknown>} dropTable
 */

/** @type {Record<'postgres' | 'mysql' | 'mongodb', Database>} */
export const DATABASES = {
  postgres: {
    title: 'PostgreSQL',
    schemes: ['postgres://', 'postgresql://'],
    notInstalled: NO_POSTGRES,
    createServer: () => (findPostgres() ? new Postgres({ fsync: 'off' }) : undefined),
    toOptions: (table) => ({ postgres: { table: `public.${table}` } }),
    async dropTable(url, table) {
      const { default: pg } = await import('pg')
      const client = new pg.Client({
        connectionString: url,
        connectionTimeoutMillis: CLEANUP_TIMEOUT_MS,
        query_timeout: CLEANUP_TIMEOUT_MS,
      })
      client.on('error', () => {})
      await client.connect()
      await client.query(`DROP TABLE IF EXISTS public.${table}`).finally(() => client.end())
    },
  },
  mysql: {
    title: 'MySQL',
    schemes: ['mysql://', 'mariadb://'],
    notInstalled: NO_MYSQL,
    createServer: () => (findMysql() ? new Mysql() : undefined),
    toOptions: (table) => ({ mysql: { table } }),
    async dropTable(url, table) {
      // The driver alone would ignore the URL's TLS parameters.
      const { resolveMysqlOptions } = createRequire(import.meta.url)('../dist/store/mysql/options.js')
      const pool = resolveMysqlOptions({ url }, {}, '').getPool().promise()
      await pool.query({ sql: `DROP TABLE IF EXISTS ${table}`, timeout: CLEANUP_TIMEOUT_MS }).finally(() => pool.end())
    },
  },
  mongodb: {
    title: 'MongoDB',
    schemes: ['mongodb://', 'mongodb+srv://'],
    notInstalled: NO_MONGODB,
    createServer: () => (findMongodb() ? new Mongodb() : undefined),
    toOptions: (collection) => ({ mongodb: { collection } }),
    async dropTable(url, collection) {
      const { MongoClient } = await import('mongodb')
      const client = new MongoClient(url, { serverSelectionTimeoutMS: CLEANUP_TIMEOUT_MS, socketTimeoutMS: CLEANUP_TIMEOUT_MS })
      await client
        .db()
        .dropCollection(collection)
        .finally(() => client.close())
    },
  },
}
