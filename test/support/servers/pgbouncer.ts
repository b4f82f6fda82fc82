import { spawn } from 'node:child_process'
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { chownToServerUser, getUnprivilegedUser, HOST } from '../../../scripts/servers/postgres-server.mjs'
import { freePort, spawnWatchdog } from '../../../scripts/servers/redis-server.mjs'
import { until } from '../util/until.js'
import { PASSWORD, type PostgresServer } from './postgres-server.js'

export const NO_PGBOUNCER = "PgBouncer is not installed: it is in Debian's pgbouncer package"

export interface PgBouncerOptions {
  /** Server connections per database and user. Default: 20, as in PgBouncer. */
  readonly poolSize?: number
  /** Default: `transaction`. */
  readonly mode?: 'transaction' | 'session'
  /** Default: a free port. */
  readonly port?: number
  /** Requires TLS from clients, with the server's certificate. The server must have TLS enabled. Default: false. */
  readonly tls?: boolean
  /** The port of a proxy in front of the server. Default: the server's own. */
  readonly serverPort?: number
}

/** A PgBouncer. In transaction pooling mode, each transaction may use a different server connection. */
export interface PgBouncer {
  /** Pass it to {@link PostgresServer.url}. */
  readonly port: number
  /** Closes the server connections, and holds the queries of clients until `work` has ended. */
  whilePaused(work: () => Promise<unknown>): Promise<void>
  close(): Promise<void>
}

export function findPgBouncer(): string | undefined {
  const dirs = [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin']
  return dirs.map((dir) => join(dir, 'pgbouncer')).find((file) => existsSync(file))
}

/** @throws Error if PgBouncer is not installed */
export async function startPgBouncer(
  server: PostgresServer,
  { poolSize = 20, mode = 'transaction', port: requestedPort, tls = false, serverPort = server.port }: PgBouncerOptions = {},
): Promise<PgBouncer> {
  const program = findPgBouncer()
  if (program === undefined) throw new Error(NO_PGBOUNCER)
  const dir = await mkdtemp(join(tmpdir(), 'halocksmith-bouncer-'))
  const port = requestedPort ?? (await freePort())
  const [settings, users, log] = ['settings', 'users', 'log'].map((name) => join(dir, name)) as [string, string, string]
  await writeFile(users, `"postgres" "${PASSWORD}"\n`)
  await writeFile(
    settings,
    `[databases]
* = host=${HOST} port=${serverPort}
[pgbouncer]
listen_addr = ${HOST}
listen_port = ${port}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = ${users}
admin_users = postgres
pool_mode = ${mode}
default_pool_size = ${poolSize}
max_client_conn = 1000
server_login_retry = 1
${tls ? `client_tls_sslmode = require\nclient_tls_cert_file = ${server.settings.ssl_cert_file}\nclient_tls_key_file = ${server.settings.ssl_key_file}` : ''}
`,
  )
  for (const path of [dir, users, settings]) await chownToServerUser(path)
  const output = openSync(log, 'a')
  const child = spawn(program, [settings], { ...getUnprivilegedUser(), cwd: dir, stdio: ['ignore', output, output] })
  closeSync(output)
  const exited = new Promise((resolve) => child.once('exit', resolve))
  const watchdog = spawnWatchdog(child.pid as number, dir)
  const close = async () => {
    child.kill('SIGKILL')
    await exited
    watchdog.kill('SIGKILL')
    await rm(dir, { recursive: true, force: true })
  }
  try {
    // The probe does not use TLS, so a rejection with a SQLSTATE is the expected response if TLS is required.
    await until(() => server.query('SELECT 1', [], { port }).catch(({ code }) => tls && code === '08P01'), {
      description: 'PgBouncer responds',
      timeoutMs: 20_000,
      intervalMs: 20,
    })
  } catch (error) {
    const logText = readFileSync(log, 'utf8')
    await close()
    throw new Error(`${(error as Error).message}\n${logText}`)
  }

  const whilePaused = async (work: () => Promise<unknown>) => {
    const admin = { port, database: 'pgbouncer' }
    await server.query('PAUSE', undefined, admin)
    await work().finally(() => server.query('RESUME', undefined, admin))
  }
  return { port, whilePaused, close }
}
