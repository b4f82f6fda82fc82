import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll } from 'vitest'
import { installPinned } from '../install.js'
import type { TestPostgres } from '../servers/postgres.js'

/** What people run transactions with. The first test that needs the packages installs them. */

const LIBRARIES_FOLDER = fileURLToPath(new URL('.', import.meta.url))

/** A transaction, as the library passes it, and a way to run a statement in it. */
export type Work = (transaction: any, run: (statement: string) => Promise<unknown>) => Promise<void>

/** A library with connections to a server. */
export interface OpenLibrary {
  /** Commits what `work` wrote, or rolls it back and rejects if that rejects. */
  transact(work: Work): Promise<void>
  /** What stands for all connections, and what else people take for a transaction. */
  readonly pools: readonly object[]
  close(): Promise<unknown>
}

export type Open = (load: (name: string) => any, url: string) => OpenLibrary | Promise<OpenLibrary>

const openPg: Open = (load, url) => {
  const pool = new (load('pg').Pool)({ connectionString: url })
  const transact = async (work: Work): Promise<void> => {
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

const openPostgres: Open = (load, url) => {
  const sql = load('postgres').default(url)
  return { transact: (work) => sql.begin((tx: any) => work(tx, (text) => tx.unsafe(text))), pools: [sql], close: () => sql.end() }
}

const openKnex: Open = (load, url) => {
  const knex = load('knex')({ client: 'pg', connection: url })
  return {
    transact: (work) => knex.transaction((trx: any) => work(trx, async (text) => trx.raw(text))),
    pools: [knex],
    close: () => knex.destroy(),
  }
}

/** @param db Drizzle, on whatever it stands on */
const ofDrizzle = (db: any, close: () => Promise<unknown>): OpenLibrary => ({
  transact: (work) => db.transaction((tx: any) => work(tx, async (text) => tx.execute(text))),
  pools: [db],
  close,
})

const openDrizzleOnPg: Open = (load, url) => {
  const pool = new (load('pg').Pool)({ connectionString: url })
  return ofDrizzle(load('drizzle-orm/node-postgres').drizzle(pool), () => pool.end())
}

const openDrizzleOnPostgres: Open = (load, url) => {
  const sql = load('postgres').default(url)
  return ofDrizzle(load('drizzle-orm/postgres-js').drizzle(sql), () => sql.end())
}

async function openTypeOrm(load: (name: string) => any, url: string): Promise<{ source: any; close: () => Promise<unknown> }> {
  const source = new (load('typeorm').DataSource)({ type: 'postgres', url })
  await source.initialize()
  return { source, close: () => source.destroy() }
}

const openManager: Open = async (load, url) => {
  const { source, close } = await openTypeOrm(load, url)
  return {
    transact: (work) => source.transaction((manager: any) => work(manager, (text) => manager.query(text))),
    pools: [source, source.manager],
    close,
  }
}

const openQueryRunner: Open = async (load, url) => {
  const { source, close } = await openTypeOrm(load, url)
  const idle = source.createQueryRunner()
  const transact = async (work: Work): Promise<void> => {
    const runner = source.createQueryRunner()
    await runner.startTransaction()
    try {
      await work(runner, (text) => runner.query(text))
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

/** Each in the words that its users have for it. */
export const LIBRARIES: Record<string, Open> = {
  pg: openPg,
  'postgres.js': openPostgres,
  Knex: openKnex,
  'Drizzle on pg': openDrizzleOnPg,
  'Drizzle on postgres.js': openDrizzleOnPostgres,
  'a manager of TypeORM': openManager,
  'a QueryRunner of TypeORM': openQueryRunner,
}

/** Makes the role that the libraries log in as, with these rights: `ALL ON stock`. */
export async function addUser(postgres: TestPostgres, ...rights: readonly string[]): Promise<void> {
  await postgres.run("CREATE ROLE shop LOGIN PASSWORD 'shop'", ...rights.map((right) => `GRANT ${right} TO shop`))
}

/** As that role. */
export function urlOf({ port }: TestPostgres): string {
  return `postgres://shop:shop@127.0.0.1:${port}/postgres`
}

/** Installed when the first test begins, which may take a minute. */
const INSTALLING_MS = 300_000

/**
 * Opens a library for the tests of a suite. They fail if its packages cannot be installed.
 *
 * @param install resolves to the `node_modules` directory that contains the library
 */
export function useLibrary(postgres: TestPostgres, open: Open, install = () => installPinned(LIBRARIES_FOLDER)): OpenLibrary {
  const library = {} as OpenLibrary
  beforeAll(async () => {
    if (postgres.port === 0) return
    Object.assign(library, await open(createRequire(await install()), urlOf(postgres)))
  }, INSTALLING_MS)
  afterAll(() => library.close?.())
  return library
}
