import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { afterAll, beforeAll, beforeEach } from 'vitest'
import { findPostgres, HOST, NO_POSTGRES } from '../../../scripts/servers/postgres-server.mjs'
import { type Login, PASSWORD, PostgresServer, type ServerOptions } from './postgres-server.js'

/** A PostgreSQL server started for the tests. */
export class TestPostgres {
  #server: PostgresServer | undefined
  #databaseCount = 0

  /** For killing, restarting and replicating the server. */
  get server(): PostgresServer {
    if (!this.#server)
      throw new Error('no PostgreSQL server is running: move setup that needs one into beforeEach, which is skipped without a server')
    return this.#server
  }

  set server(server: PostgresServer) {
    this.#server = server
  }

  /** The URL of the default database. */
  get url(): string {
    return this.server.url()
  }

  /** 0 if there is no server. */
  get port(): number {
    return this.#server?.port ?? 0
  }

  /** Runs statements in a new session. Resolves to the rows and to each statement's command tag, such as `UPDATE 0`. */
  async run(...statements: readonly string[]): Promise<string[]> {
    const args = ['-h', HOST, '-p', `${this.port}`, '-U', 'postgres', '-X', '-A', '-t', '-v', 'ON_ERROR_STOP=1']
    const env = { ...process.env, PGPASSWORD: PASSWORD }
    const { stdout } = await promisify(execFile)('psql', [...args, ...statements.flatMap((statement) => ['-c', statement])], { env })
    return stdout.split('\n').slice(0, -1)
  }

  /** Creates a new database, to isolate a test from the data of other tests. */
  async createDatabase(): Promise<TestDatabase> {
    this.#databaseCount += 1
    const name = `of test ${this.#databaseCount}`
    await this.server.query(`CREATE DATABASE "${name}"`)
    return new TestDatabase(this.server, name)
  }
}

export class TestDatabase {
  constructor(
    private readonly server: PostgresServer,
    readonly name: string,
  ) {}

  url(login: Login = {}): string {
    return this.server.url({ database: this.name, ...login })
  }

  /** Creates a user for this database with only the given privileges. @param grants such as `CREATE ON SCHEMA public` */
  async createUser(grants: readonly string[] = [], password = 'a secret of app'): Promise<Required<Pick<Login, 'user' | 'password'>>> {
    const user = `app ${this.name}`
    // This is the default since PostgreSQL 15.
    await this.query('REVOKE CREATE ON SCHEMA public FROM PUBLIC')
    await this.query(`CREATE ROLE "${user}" LOGIN PASSWORD '${password.replaceAll("'", "''")}'`)
    for (const grant of grants) await this.query(`GRANT ${grant} TO "${user}"`)
    return { user, password }
  }

  /** See {@link PostgresServer.query}. */
  query(text: string, values?: readonly unknown[], login: Login = {}): Promise<any[]> {
    return this.server.query(text, values, { database: this.name, ...login })
  }

  /** See {@link PostgresServer.connect}. */
  connect(login: Login = {}): ReturnType<PostgresServer['connect']> {
    return this.server.connect({ database: this.name, ...login })
  }
}

/**
 * Starts a PostgreSQL server on a free port of 127.0.0.1 for the tests of a file or suite, and removes it after the last test. The tests
 * are skipped if PostgreSQL is not installed.
 */
export function usePostgres(options: ServerOptions = {}): TestPostgres {
  const postgres = new TestPostgres()
  if (findPostgres() === undefined) {
    beforeEach(({ skip }) => skip(NO_POSTGRES))
    return postgres
  }
  let server: PostgresServer | undefined
  beforeAll(async () => {
    server = await PostgresServer.startNew(options)
    postgres.server = server
  })
  // A failed test may have left the server stopped.
  beforeEach(async () => void (server?.alive || (await server?.start())))
  afterAll(() => server?.dispose())
  return postgres
}
