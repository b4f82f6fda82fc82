import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll } from 'vitest'
import { installPinned } from '../install.js'
import type { TestPostgres } from '../servers/postgres.js'

/** Database drivers and ORMs that applications run transactions with. The first test that needs the packages installs them. */

const LIBRARIES_DIR = fileURLToPath(new URL('.', import.meta.url))

/** Receives the library's transaction object and a function that runs a statement in that transaction. */
export type TransactionCallback = (transaction: any, run: (statement: string) => Promise<unknown>) => Promise<void>

/** A library that is connected to a server. */
export interface DatabaseLibrary {
  /** Runs `work` in a transaction and commits. If `work` rejects, rolls back and rejects. */
  transact(work: TransactionCallback): Promise<void>
  /** The connection pool, and other objects that users may mistake for a transaction. */
  readonly pools: readonly object[]
  close(): Promise<unknown>
}

export type LibraryOpener = (load: (name: string) => any, url: string) => DatabaseLibrary | Promise<DatabaseLibrary>

const openPg: LibraryOpener = (load, url) => {
  const pool = new (load('pg').Pool)({ connectionString: url })
  const transact = async (work: TransactionCallback): Promise<void> => {
    const client = await pool.connect()
    try {
      await client.query('BEGIN')
      await work(client, (statement) => client.query(statement))
      await client.query('COMMIT')
    } catch (error) {
      await client.query('ROLLBACK')
      throw error
    } finally {
      client.release()
    }
  }
  return { transact, pools: [pool], close: () => pool.end() }
}

const openPostgres: LibraryOpener = (load, url) => {
  const sql = load('postgres').default(url)
  return { transact: (work) => sql.begin((tx: any) => work(tx, (statement) => tx.unsafe(statement))), pools: [sql], close: () => sql.end() }
}

const openKnex: LibraryOpener = (load, url) => {
  const knex = load('knex')({ client: 'pg', connection: url })
  return {
    transact: (work) => knex.transaction((trx: any) => work(trx, async (statement) => trx.raw(statement))),
    pools: [knex],
    close: () => knex.destroy(),
  }
}

/** @param db a Drizzle instance on any driver */
const wrapDrizzle = (db: any, close: () => Promise<unknown>): DatabaseLibrary => ({
  transact: (work) => db.transaction((tx: any) => work(tx, async (statement) => tx.execute(statement))),
  pools: [db],
  close,
})

const openDrizzleOnPg: LibraryOpener = (load, url) => {
  const pool = new (load('pg').Pool)({ connectionString: url })
  return wrapDrizzle(load('drizzle-orm/node-postgres').drizzle(pool), () => pool.end())
}

const openDrizzleOnPostgres: LibraryOpener = (load, url) => {
  const sql = load('postgres').default(url)
  return wrapDrizzle(load('drizzle-orm/postgres-js').drizzle(sql), () => sql.end())
}

async function openTypeOrm(load: (name: string) => any, url: string): Promise<{ source: any; close: () => Promise<unknown> }> {
  const source = new (load('typeorm').DataSource)({ type: 'postgres', url })
  await source.initialize()
  return { source, close: () => source.destroy() }
}

const openManager: LibraryOpener = async (load, url) => {
  const { source, close } = await openTypeOrm(load, url)
  return {
    transact: (work) => source.transaction((manager: any) => work(manager, (statement) => manager.query(statement))),
    pools: [source, source.manager],
    close,
  }
}

const openQueryRunner: LibraryOpener = async (load, url) => {
  const { source, close } = await openTypeOrm(load, url)
  const idle = source.createQueryRunner()
  const transact = async (work: TransactionCallback): Promise<void> => {
    const runner = source.createQueryRunner()
    await runner.startTransaction()
    try {
      await work(runner, (statement) => runner.query(statement))
      await runner.commitTransaction()
    } catch (error) {
      await runner.rollbackTransaction()
      throw error
    } finally {
      await runner.release()
    }
  }
  return { transact, pools: [idle], close }
}

/** Keyed by the name that each library's users know. */
export const LIBRARIES: Record<string, LibraryOpener> = {
  pg: openPg,
  'postgres.js': openPostgres,
  Knex: openKnex,
  'Drizzle on pg': openDrizzleOnPg,
  'Drizzle on postgres.js': openDrizzleOnPostgres,
  'a manager of TypeORM': openManager,
  'a QueryRunner of TypeORM': openQueryRunner,
}

/** Creates the role that the libraries log in as, with privileges such as `ALL ON stock`. */
export async function createAppRole(postgres: TestPostgres, ...privileges: readonly string[]): Promise<void> {
  await postgres.run("CREATE ROLE shop LOGIN PASSWORD 'shop'", ...privileges.map((privilege) => `GRANT ${privilege} TO shop`))
}

/** Returns the connection string for the role created by {@link createAppRole}. */
export function getAppUrl({ port }: TestPostgres): string {
  return `postgres://shop:shop@127.0.0.1:${port}/postgres`
}

/** The packages are installed before the first test, which may take a minute. */
const INSTALL_TIMEOUT_MS = 300_000

/**
 * Opens a library for the tests of a suite. They fail if its packages cannot be installed.
 *
 * @param install resolves to the `node_modules` directory that contains the library
 */
export function useLibrary(postgres: TestPostgres, open: LibraryOpener, install = () => installPinned(LIBRARIES_DIR)): DatabaseLibrary {
  const library = {} as DatabaseLibrary
  beforeAll(async () => {
    if (postgres.port === 0) return
    Object.assign(library, await open(createRequire(await install()), getAppUrl(postgres)))
  }, INSTALL_TIMEOUT_MS)
  afterAll(() => library.close?.())
  return library
}
