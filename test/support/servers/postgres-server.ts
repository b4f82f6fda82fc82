import type { ChildProcess } from 'node:child_process'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { HOST, makeData, own, runProgram, spawnPostgres } from '../../../scripts/postgres-server.mjs'
import { descendantsOf } from '../../../src/cli/guardian.js'
import { isAlive } from '../../../src/cli/processes.js'
import { until } from '../util/until.js'
import { onOwnPort } from './ports.js'
import { tlsFile } from './tls.js'

export const PASSWORD = 'of a test'

/** A slow machine may need so long for a server that has much to recover. */
const START_MS = 30_000

/** Settings as in `postgresql.conf`. */
export type Settings = Readonly<Record<string, string | number>>

export interface ServerOptions {
  readonly settings?: Settings
  /** Takes connections over TLS too, with the certificate of the tests; default false. */
  readonly tls?: boolean
}

/** How somebody connects; by default the owner of everything, directly. */
export interface Login {
  readonly user?: string
  readonly password?: string
  /** Of a proxy or a pooler in between. */
  readonly port?: number
  readonly database?: string
}

/** A PostgreSQL that can be killed, and come back with its data on the same port. */
export class PostgresServer {
  #process: ChildProcess | undefined
  #exited: Promise<unknown> = Promise.resolve()

  private constructor(
    readonly port: number,
    private readonly folder: string,
    private readonly settings: Settings,
  ) {}

  /** With an empty database, and started. @throws Error where its programs are missing */
  static make(options: ServerOptions = {}): Promise<PostgresServer> {
    return PostgresServer.create(options, (folder) => makeData(folder, PASSWORD))
  }

  /** A copy that follows this server. If `synchronous`, what is committed from now on is there too. */
  async replica({ synchronous = false, ...options }: ServerOptions & { synchronous?: boolean } = {}): Promise<PostgresServer> {
    const replica = await PostgresServer.create(options, async (folder) => {
      const from = ['-h', HOST, '-p', `${this.port}`, '-U', 'postgres']
      await runProgram('pg_basebackup', ['-D', join(folder, 'data'), ...from, '-R', '-c', 'fast', '--no-sync'], folder, {
        PGPASSWORD: PASSWORD,
      })
    })
    if (synchronous) await this.query("ALTER SYSTEM SET synchronous_standby_names = '*'")
    if (synchronous) await this.query('SELECT pg_reload_conf()')
    const wanted = synchronous ? 'sync' : 'async'
    await until(async () => (await this.query('SELECT sync_state FROM pg_stat_replication'))[0]?.sync_state === wanted, {
      what: `the replica follows (${wanted})`,
      timeoutMs: START_MS,
    })
    return replica
  }

  private static async create({ settings = {}, tls = false }: ServerOptions, fill: (folder: string) => Promise<void>) {
    const folder = await mkdtemp(join(tmpdir(), 'halocksmith-postgres-'))
    try {
      await own(folder)
      await fill(folder)
      // What a killed process has written is there without it; only a machine that loses power forgets.
      const all: Settings = { fsync: 'off', ...(tls && (await tlsSettings(folder))), ...settings }
      return await onOwnPort(async (port) => {
        await expectFree(port)
        const server = new PostgresServer(port, folder, all)
        await server.start()
        return server
      })
    } catch (error) {
      await rm(folder, { recursive: true, force: true })
      throw error
    }
  }

  get alive(): boolean {
    return this.#process !== undefined
  }

  /** Resolves when it answers. */
  async start(): Promise<void> {
    const answers = async () => {
      // For a moment after a kill, what is left of the old one keeps the new one from starting.
      if (!this.alive) this.spawn()
      const [row] = await this.query('SHOW data_directory').catch(() => [])
      return row?.data_directory === this.data
    }
    await until(answers, { what: 'PostgreSQL answers', timeoutMs: START_MS, everyMs: 20 }).catch((timeout) => {
      throw new Error(`${timeout.message}\n${readFileSync(this.log, 'utf8').slice(-2_000)}`)
    })
  }

  /** Ends at once, with its own processes, as in a crash: what was committed is there when it starts again. Resolves when it is gone. */
  async stop(signal: 'SIGQUIT' | 'SIGKILL' = 'SIGQUIT'): Promise<void> {
    const pid = this.#process?.pid
    // After SIGQUIT, the server waits for its processes. After SIGKILL, they answer until they have noticed that it is gone.
    const orphans = signal === 'SIGKILL' && pid !== undefined ? descendantsOf(pid) : []
    this.#process?.kill(signal)
    await this.#exited
    await until(() => !orphans.some(isAlive), { what: 'the processes of PostgreSQL have ended', timeoutMs: START_MS })
  }

  /** From now on it takes writes. For a replica whose primary is gone. */
  async promote(): Promise<void> {
    await runProgram('pg_ctl', ['promote', '-D', this.data, '-w', '-t', '60'], this.folder)
  }

  /** Nothing is left of it. */
  async dispose(): Promise<void> {
    await this.stop()
    await rm(this.folder, { recursive: true, force: true, maxRetries: 10 })
  }

  /** What somebody connects to. */
  url({ user = 'postgres', password = PASSWORD, port = this.port, database = 'postgres' }: Login = {}): string {
    return `postgres://${encodeURIComponent(user)}:${encodeURIComponent(password)}@${HOST}:${port}/${encodeURIComponent(database)}`
  }

  /** Runs one statement, or several without values, on a connection of its own. Resolves to the rows. */
  async query(text: string, values?: readonly unknown[], login: Login = {}): Promise<any[]> {
    const client = await this.connect(login)
    try {
      return (await client.query(text, values as unknown[])).rows
    } finally {
      await client.end()
    }
  }

  /** A connection that the caller ends. */
  async connect(login: Login = {}): Promise<pg.Client> {
    const client = new pg.Client({ connectionString: this.url(login), connectionTimeoutMillis: START_MS, application_name: 'the test' })
    // Whoever waits for an answer is told of it too.
    client.on('error', () => {})
    await client.connect()
    return client
  }

  private get data(): string {
    return join(this.folder, 'data')
  }

  private get log(): string {
    return join(this.folder, 'log')
  }

  private spawn(): void {
    const { child, gone } = spawnPostgres(this.folder, this.port, this.settings)
    this.#process = child
    const note = noteOf(child.pid as number)
    if (note) writeFileSync(note, `${child.pid}`)
    this.#exited = gone.then(() => {
      this.#process = undefined
      if (note) rmSync(note, { force: true })
    })
  }
}

/** @throws Error with the code EADDRINUSE */
async function expectFree(port: number): Promise<void> {
  const probe = createServer()
  await new Promise<void>((resolve, reject) => probe.once('error', reject).listen(port, HOST, resolve))
  await new Promise((resolve) => probe.close(resolve))
}

/** The server takes no key that others can read. */
async function tlsSettings(folder: string): Promise<Settings> {
  const [cert, key] = [join(folder, 'server.pem'), join(folder, 'server.key')]
  await copyFile(tlsFile('server.pem'), cert)
  await writeFile(key, readFileSync(tlsFile('server.key')), { mode: 0o600 })
  for (const file of [cert, key]) await own(file)
  return { ssl: 'on', ssl_cert_file: cert, ssl_key_file: key }
}

/** Where the test run looks for processes that were left over. */
function noteOf(pid: number): string | undefined {
  const folder = process.env.HALOCKSMITH_RUN_FOLDER
  return folder && join(folder, `postgres-${pid}.pid`)
}
