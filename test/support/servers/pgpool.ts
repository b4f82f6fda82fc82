import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, onTestFinished } from 'vitest'
import { chownToServerUser, getUnprivilegedUser, HOST } from '../../../scripts/servers/postgres-server.mjs'
import { findProgram, ServerProcess } from '../../../scripts/servers/server-process.mjs'
import type { TestPostgres } from './postgres.js'
import { PASSWORD, type PostgresServer, type Settings } from './postgres-server.js'
import { reservePort } from './server-setup.js'

const NO_PGPOOL = "Pgpool-II is not installed: it is in Debian's pgpool2 package"
/** Each process serves one client at a time. Further clients wait until one disconnects. */
const PROCESS_COUNT = 24

const findPgpool = () => findProgram(['pgpool'])

/** Returns a function that starts Pgpool-II for the rest of a test. The tests of the file or suite are skipped if it is not installed. */
export function usePgpool(): typeof Pgpool.startNew {
  beforeEach(({ skip }) => skip(findPgpool() === undefined, NO_PGPOOL))
  return async (servers, settings) => {
    const pgpool = await Pgpool.startNew(servers, settings)
    onTestFinished(() => pgpool.dispose())
    return pgpool
  }
}

/** Starts one Pgpool-II in front of `postgres` for all tests of a file or suite. Returns a function that gives its URL. */
export function useSharedPgpool(postgres: TestPostgres): () => string {
  let pgpool: Pgpool | undefined
  beforeAll(async () => {
    if (findPgpool() !== undefined && postgres.port !== 0) pgpool = await Pgpool.startNew([postgres.server])
  })
  beforeEach(({ skip }) => skip(findPgpool() === undefined, NO_PGPOOL))
  afterAll(() => pgpool?.dispose())
  return () => postgres.server.url({ port: pgpool?.port ?? 0 })
}

/** Pgpool-II with its default settings, apart from addresses, files, credentials and the number of processes. */
class Pgpool extends ServerProcess {
  private constructor(
    private readonly servers: readonly PostgresServer[],
    private readonly settings: Settings,
  ) {
    super('pgpool')
  }

  /**
   * Pass its port to {@link PostgresServer.url}.
   *
   * @param servers a primary, and any of its replicas
   * @param settings as in `pgpool.conf`
   */
  static startNew(servers: readonly PostgresServer[], settings: Settings = {}): Promise<Pgpool> {
    return new Pgpool(servers, settings).create()
  }

  override async initialize(): Promise<void> {
    const { dir } = this
    this.port = await reservePort()
    const backends = this.servers.flatMap(({ port }, i) => [
      [`backend_hostname${i}`, HOST],
      [`backend_port${i}`, port],
      [`backend_weight${i}`, 1],
    ])
    const settings = {
      backend_clustering_mode: 'streaming_replication',
      ...Object.fromEntries(backends),
      listen_addresses: HOST,
      port: this.port,
      pcp_listen_addresses: HOST,
      pcp_port: await reservePort(),
      // Version 4.4 renamed `socket_dir`. Unknown settings are ignored.
      socket_dir: dir,
      unix_socket_directories: dir,
      pcp_socket_dir: dir,
      logdir: dir,
      pid_file_name: join(dir, 'pid'),
      sr_check_user: 'postgres',
      sr_check_password: PASSWORD,
      num_init_children: PROCESS_COUNT,
      ...this.settings,
    }
    const lines = Object.entries(settings).map(([name, value]) => `${name} = '${value}'\n`)
    const files = { 'pgpool.conf': lines.join(''), 'pcp.conf': '', pool_passwd: `postgres:TEXT${PASSWORD}\n` }

    await chownToServerUser(dir)
    for (const [name, text] of Object.entries(files)) {
      await writeFile(join(dir, name), text)
      await chownToServerUser(join(dir, name))
    }
  }

  override getCommand() {
    const file = findPgpool()
    if (file === undefined) throw new Error(NO_PGPOOL)
    // After a restart, `-D` attaches the servers that were detached.
    return { file, args: ['-n', '-D', '-f', join(this.dir, 'pgpool.conf'), '-F', join(this.dir, 'pcp.conf')], ...getUnprivilegedUser() }
  }

  override async start(): Promise<void> {
    // The log of an earlier run would tell that this one is ready.
    await writeFile(join(this.dir, 'log'), '')
    await super.start()
  }

  override async isReady(): Promise<boolean> {
    return readFileSync(join(this.dir, 'log'), 'utf8').includes('successfully started')
  }

  /** After any other signal, the child processes and the shared memory would remain. */
  override stop(): Promise<void> {
    return super.stop('SIGQUIT')
  }
}
