import { readFileSync } from 'node:fs'
import { copyFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { HOST, own, Postgres, runProgram, START_MS } from '../../../scripts/postgres-server.mjs'
import { isFree } from '../../../scripts/redis-server.mjs'
import { descendantsOf } from '../../../src/cli/guardian.js'
import { isAlive } from '../../../src/cli/processes.js'
import { until } from '../util/until.js'
import { onOwnPort } from './ports.js'
import { tlsFile } from './tls.js'

export const PASSWORD = 'of a test'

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
export class PostgresServer extends Postgres {
  /** With an empty database, and started. @throws Error where its programs are missing */
  static make(options: ServerOptions = {}): Promise<PostgresServer> {
    return PostgresServer.launch(options, (server) => server.initialize())
  }

  /** A copy that follows this server. If `synchronous`, what is committed from now on is there too. */
  async replica({ synchronous = false, ...options }: ServerOptions & { synchronous?: boolean } = {}): Promise<PostgresServer> {
    const replica = await PostgresServer.launch(options, async ({ folder, data }) => {
      const from = ['-h', HOST, '-p', `${this.port}`, '-U', 'postgres']
      await runProgram('pg_basebackup', ['-D', data, ...from, '-R', '-c', 'fast', '--no-sync'], folder, {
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
    // Commits wait for the replica only once the checkpointer has read the new setting.
    if (synchronous) await this.query('CHECKPOINT')
    return replica
  }

  private static launch({ settings = {}, tls = false }: ServerOptions, fill: (server: PostgresServer) => Promise<void>) {
    // What a killed process has written is there without fsync; only a machine that loses power forgets.
    const server = new PostgresServer({ fsync: 'off', ...settings }, PASSWORD)
    return server.create(async () => {
      await fill(server)
      if (tls) server.settings = { ...(await tlsSettings(server.folder)), ...server.settings }
      server.port = await onOwnPort(async (port) => {
        if (await isFree(port)) return port
        throw Object.assign(new Error(`port ${port} is taken`), { code: 'EADDRINUSE' })
      })
    })
  }

  get alive(): boolean {
    return this.pid !== undefined
  }

  /** Ends at once, with its own processes, as in a crash: what was committed is there when it starts again. Resolves when it is gone. */
  override async stop(signal: 'SIGQUIT' | 'SIGKILL' = 'SIGQUIT'): Promise<void> {
    const { pid } = this
    // After SIGQUIT, the server waits for its processes. After SIGKILL, they answer until they have noticed that it is gone.
    const orphans = signal === 'SIGKILL' && pid !== undefined ? descendantsOf(pid) : []
    await super.stop(signal)
    await until(() => !orphans.some(isAlive), { what: 'the processes of PostgreSQL have ended', timeoutMs: START_MS })
  }

  /** From now on it takes writes. For a replica whose primary is gone. */
  async promote(): Promise<void> {
    await runProgram('pg_ctl', ['promote', '-D', this.data, '-w', '-t', '60'], this.folder)
  }
}

/** The server takes no key that others can read. */
async function tlsSettings(folder: string): Promise<Settings> {
  const [cert, key] = [join(folder, 'server.pem'), join(folder, 'server.key')]
  await copyFile(tlsFile('server.pem'), cert)
  await writeFile(key, readFileSync(tlsFile('server.key')), { mode: 0o600 })
  for (const file of [cert, key]) await own(file)
  return { ssl: 'on', ssl_cert_file: cert, ssl_key_file: key }
}
