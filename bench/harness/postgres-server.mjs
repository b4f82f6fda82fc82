// @ts-check
/**
 * PostgreSQL servers of the benchmark: on 127.0.0.1 only, with an empty folder of their own that is gone with them, and never outliving the process that
 * started them.
 */
import { spawnSync } from 'node:child_process'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { findPostgres, NO_POSTGRES, notRoot, startTemporaryPostgres } from '../../scripts/postgres-server.mjs'

/**
 * @typedef {object} StartOptions
 * @property {boolean} [waitsForDisk] as a server does that must lose nothing; default false: `fsync` is off
 */

const START_MS = 20_000
const SETTINGS = {
  max_connections: '300',
  shared_preload_libraries: 'pg_stat_statements',
  'pg_stat_statements.max': '1000',
}

/** @returns {string | undefined} why there can be none */
export function whyNoPostgres() {
  try {
    createRequire(import.meta.url).resolve('pg')
  } catch {
    return 'not installed: pg'
  }
  if (findPostgres() === undefined) return NO_POSTGRES
  try {
    notRoot()
    return undefined
  } catch (error) {
    return /** @type {Error} */ (error).message
  }
}

/** @returns {string | undefined} of the one that is measured, if there is one */
export function postgresVersion() {
  const programs = findPostgres()
  if (programs === undefined) return undefined
  const { stdout } = spawnSync(join(programs, 'postgres'), ['--version'], { encoding: 'utf8', timeout: START_MS })
  return /\d[\d.]*/.exec(stdout)?.[0]
}

/**
 * Starts one, and resolves when it answers.
 *
 * @param {StartOptions} [options]
 */
export async function startPostgres({ waitsForDisk = false } = {}) {
  return new PostgresServer(await startTemporaryPostgres({ ...SETTINGS, fsync: waitsForDisk ? 'on' : 'off' }))
}

/** {@link startPostgres} makes it. */
export class PostgresServer {
  #server
  /** @type {Map<string, import('pg').Client>} */
  #clients = new Map()

  /** @param {import('../../scripts/postgres-server.mjs').TemporaryPostgres} server */
  constructor(server) {
    this.#server = server
  }

  /** Of the process that starts one for each connection. */
  get pid() {
    return this.#server.pid
  }

  /** @param {string} [database] default: the one that is there from the beginning */
  urlOf(database = 'postgres') {
    return `${this.#server.address}/${database}`
  }

  /**
   * An empty database of this name.
   *
   * @param {string} database
   * @returns {Promise<string>} its address
   */
  async addDatabase(database) {
    await this.ask(`CREATE DATABASE "${database}"`)
    return this.urlOf(database)
  }

  /**
   * @param {string} text of a statement
   * @param {unknown[]} [values]
   * @param {string} [database]
   * @returns {Promise<any[]>} its rows
   */
  async ask(text, values = [], database = 'postgres') {
    let client = this.#clients.get(database)
    if (client === undefined) {
      // Not every workload needs it.
      const { default: pg } = await import('pg')
      client = new pg.Client({ connectionString: this.urlOf(database), connectionTimeoutMillis: START_MS })
      client.on('error', () => {})
      await client.connect()
      this.#clients.set(database, client)
    }
    return (await client.query(text, values)).rows
  }

  /**
   * How many statements were carried out in a database since the server started; those of {@link ask} are in `postgres`.
   *
   * @param {string} database
   * @returns {Promise<number>}
   */
  async statementsIn(database) {
    await this.ask('CREATE EXTENSION IF NOT EXISTS pg_stat_statements')
    const sql = `SELECT coalesce(sum(calls), 0)::float8 AS calls FROM pg_stat_statements
      JOIN pg_database ON pg_database.oid = dbid WHERE datname = $1 AND toplevel`
    return (await this.ask(sql, [database]))[0].calls
  }

  /** At once, with the processes of its connections; its folder is removed. */
  async stop() {
    for (const client of this.#clients.values()) client.end().catch(() => {})
    await this.#server.stop()
  }
}
