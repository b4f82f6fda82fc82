import { readFileSync } from 'node:fs'
import { copyFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { chownToServerUser, findPostgres, HOST, Postgres, runProgram, START_TIMEOUT_MS } from '../../../scripts/servers/postgres-server.mjs'
import { isAlive } from '../../../src/cli/process/proc.js'
import { getDescendants } from '../../../src/cli/process/watchdog.js'
import { until } from '../util/until.js'
import { initializeOnce, reservePort } from './server-setup.js'
import { tlsFile } from './tls.js'

export const PASSWORD = 'of a test'

/** Settings as in `postgresql.conf`. */
export type Settings = Readonly<Record<string, string | number>>

export interface ServerOptions {
  readonly settings?: Settings
  /** Also accepts TLS connections, with the test certificate. Default: false. */
  readonly tls?: boolean
}

/** Connection parameters. The default is a direct connection as the superuser. */
export interface Login {
  readonly user?: string
  readonly password?: string
  /** The port of a proxy or a pooler. */
  readonly port?: number
  readonly database?: string
}

/** A PostgreSQL server that can be killed and then restarted with its data on the same port. */
export class PostgresServer extends Postgres {
  /** Initializes and starts an empty server. @throws Error if PostgreSQL is not installed */
  static startNew(options: ServerOptions = {}): Promise<PostgresServer> {
    return PostgresServer.launch(options, (server) => server.initialize())
  }

  /** Starts a streaming replica of this server. If `synchronous`, every later commit also reaches the replica. */
  async startReplica({ synchronous = false, ...options }: ServerOptions & { synchronous?: boolean } = {}): Promise<PostgresServer> {
    const replica = await PostgresServer.launch(options, async ({ dir, dataDir: data }) => {
      const connectionArgs = ['-h', HOST, '-p', `${this.port}`, '-U', 'postgres']
      await runProgram('pg_basebackup', ['-D', data, ...connectionArgs, '-R', '-c', 'fast', '--no-sync'], dir, {
        PGPASSWORD: PASSWORD,
      })
    })
    if (synchronous) await this.query("ALTER SYSTEM SET synchronous_standby_names = '*'")
    if (synchronous) await this.query('SELECT pg_reload_conf()')
    const expectedState = synchronous ? 'sync' : 'async'
    await until(async () => (await this.query('SELECT sync_state FROM pg_stat_replication'))[0]?.sync_state === expectedState, {
      description: `the replica is streaming (${expectedState})`,
      timeoutMs: START_TIMEOUT_MS,
    })
    // Commits wait for the replica only once the checkpointer has read the new setting.
    if (synchronous) await this.query('CHECKPOINT')
    return replica
  }

  private static launch({ settings = {}, tls = false }: ServerOptions, populate: (server: PostgresServer) => Promise<void>) {
    // Without fsync, writes still survive a killed process. Only a power failure would lose them.
    const server = new PostgresServer({ fsync: 'off', ...settings }, PASSWORD)
    return server.create(async () => {
      await populate(server)
      if (tls) server.settings = { ...(await tlsSettings(server.dir)), ...server.settings }
      server.port = await reservePort()
    })
  }

  override initialize(): Promise<void> {
    return initializeOnce(this, `${findPostgres()}`, () => super.initialize())
  }

  get alive(): boolean {
    return this.pid !== undefined
  }

  /** Simulates a crash of the server and its child processes, and resolves when they have exited. Committed data survives a restart. */
  override async stop(signal: 'SIGQUIT' | 'SIGKILL' = 'SIGQUIT'): Promise<void> {
    const { pid } = this
    // After SIGQUIT, the postmaster waits for its children. After SIGKILL, they keep responding until they notice that it has died.
    const orphans = signal === 'SIGKILL' && pid !== undefined ? getDescendants(pid) : []
    await super.stop(signal)
    await until(() => !orphans.some(isAlive), { description: 'all PostgreSQL processes have exited', timeoutMs: START_TIMEOUT_MS })
  }

  /** Promotes a replica whose primary is down, so that it accepts writes. */
  async promote(): Promise<void> {
    await runProgram('pg_ctl', ['promote', '-D', this.dataDir, '-w', '-t', '60'], this.dir)
  }
}

/** Copies the certificate and key, because the server rejects a key file that other users can read. */
async function tlsSettings(dir: string): Promise<Settings> {
  const [cert, key] = [join(dir, 'server.pem'), join(dir, 'server.key')]
  await copyFile(tlsFile('server.pem'), cert)
  await writeFile(key, readFileSync(tlsFile('server.key')), { mode: 0o600 })
  for (const file of [cert, key]) await chownToServerUser(file)
  return { ssl: 'on', ssl_cert_file: cert, ssl_key_file: key }
}
