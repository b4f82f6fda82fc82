/** The servers that the rows of setups.ts connect to. */

import { chmodSync, mkdtempSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect } from 'vitest'
import { HOST } from '../../scripts/servers/postgres-server.mjs'
import { freePort, startRedis } from '../../scripts/servers/redis-server.mjs'
import { installConda } from '../support/install.js'
import { useCluster } from '../support/servers/cluster.js'
import { startPgBouncer } from '../support/servers/pgbouncer.js'
import { startPostgresGateway } from '../support/servers/postgres-gateway.js'
import { PASSWORD, type PostgresServer } from '../support/servers/postgres-server.js'
import { useReplicaSet } from '../support/servers/replicas.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'
import { tlsFile } from '../support/servers/tls.js'
import { eventually } from '../support/util/until.js'
import { requirePostgres, requireRedis } from './required-servers.js'

const VALKEY = 'valkey-server=9.1.0'
/** PostgreSQL rejects connections to this database that do not use TLS. */
const TLS_DATABASE = 'encrypted'
/** Longer than the default connection timeout for a URL. */
const RESUME_MS = 6_500

interface Address {
  readonly host: string
  readonly port: number
}

interface Login extends Address {
  readonly user: string
  readonly password: string
  readonly database: string
}

/** Both TLS certificates are valid for the name `localhost` only, not for an IP address. */
export interface Addresses {
  /** The authority that signed the certificates. */
  readonly ca: string
  /** PostgreSQL and PgBouncer authenticate with SCRAM. */
  readonly login: Login
  readonly postgresUrl: string
  readonly tlsLogin: Login
  readonly postgresTlsUrl: string
  /** The directory of PostgreSQL's Unix domain socket. */
  readonly socketDir: string
  /** A streaming replica of the PostgreSQL server. */
  readonly standbyPort: number
  /** A reserved port that refuses connections. */
  readonly closedPort: number
  /** Through a proxy that requires TLS with the server name `localhost`. The URLs have no parameters. */
  readonly gatewayUrl: string
  /** The same, but connecting takes {@link RESUME_MS}. */
  readonly suspendedUrl: string
  /** PgBouncer, in transaction mode. */
  readonly bouncerPort: number
  readonly bouncerUrl: string
  /** The same, but it requires TLS. */
  readonly tlsBouncerPort: number
  readonly redisAddress: Address
  readonly redisUrl: string
  /** The password is `secret`. */
  readonly redisTlsPort: number
  /** The sentinels, which monitor `mymaster`. */
  readonly sentinels: readonly Address[]
  readonly clusterNodes: readonly Address[]
  readonly valkeyUrl: string
}

/** Starts the servers in `beforeAll`. The returned object is empty until then. */
export function useSetupServers(): Addresses {
  // Without this setting, haredis changes it and prints a warning.
  const redis = requireRedis({ args: ['--replica-read-only', 'no'] })
  const socketDir = mkdtempSync(join(tmpdir(), 'halocksmith-sockets-'))
  // The server may run as another user.
  chmodSync(socketDir, 0o777)
  afterAll(() => rm(socketDir, { recursive: true, force: true }))
  const postgres = requirePostgres({ tls: true, settings: { unix_socket_directories: socketDir } })
  const cluster = useCluster({ shared: true })
  const replicas = useReplicaSet({ shared: true, replicas: 1, sentinels: 1 })
  const addresses = {} as Addresses
  const stops: (() => Promise<unknown>)[] = []
  afterAll(async () => void (await Promise.all(stops.map((stop) => stop()))))

  beforeAll(async () => {
    await requireTls(postgres.server)
    const getPort = async (starting: Promise<{ port: number; close(): Promise<void> }>) => {
      const { port, close } = await starting
      stops.push(close)
      return port
    }
    const bouncerPort = await getPort(startPgBouncer(postgres.server))
    const getGatewayUrl = async (resumeMs: number) =>
      postgres.server.url({ port: await getPort(startPostgresGateway(postgres.port, resumeMs)) }).replace(HOST, 'localhost')
    const refusing = await TcpProxy.start(postgres.port)
    refusing.refuse()
    const standby = await postgres.server.startReplica()
    stops.push(() => standby.dispose())

    const redisTlsPort = await freePort()
    const files = ['--tls-cert-file', tlsFile('named.pem'), '--tls-key-file', tlsFile('named.key')]
    const tlsRedis = await startRedis({ password: 'secret', args: ['--tls-port', `${redisTlsPort}`, '--tls-auth-clients', 'no', ...files] })
    stops.push(() => tlsRedis.stop())

    const valkey = await startRedis({ redis: { path: join(await installConda(VALKEY), 'valkey-server'), version: VALKEY } })
    stops.push(() => valkey.stop())

    const login = { host: HOST, port: postgres.port, user: 'postgres', password: PASSWORD, database: 'postgres' }
    const tlsUrl = postgres.server.url({ database: TLS_DATABASE }).replace(HOST, 'localhost')
    Object.assign(addresses, {
      ca: await readFile(tlsFile('authority.pem'), 'utf8'),
      login,
      postgresUrl: postgres.url,
      tlsLogin: { ...login, database: TLS_DATABASE },
      postgresTlsUrl: `${tlsUrl}?${new URLSearchParams({ sslmode: 'verify-full', sslrootcert: tlsFile('authority.pem') })}`,
      socketDir,
      standbyPort: standby.port,
      closedPort: refusing.port,
      gatewayUrl: await getGatewayUrl(0),
      suspendedUrl: await getGatewayUrl(RESUME_MS),
      bouncerPort,
      bouncerUrl: postgres.server.url({ port: bouncerPort }),
      tlsBouncerPort: await getPort(startPgBouncer(postgres.server, { tls: true })),
      redisAddress: { host: redis.host, port: redis.port },
      redisUrl: redis.url,
      redisTlsPort,
      sentinels: replicas.set.sentinels.map(({ host, port }) => ({ host, port })),
      clusterNodes: cluster.seeds,
      valkeyUrl: `valkey://${valkey.host}:${valkey.port}`,
    } satisfies Addresses)
  })
  return addresses
}

/** Creates {@link TLS_DATABASE}, and switches to the certificate that is valid only for a host name. */
async function requireTls(server: PostgresServer): Promise<void> {
  const getSetting = async (setting: string): Promise<string> => (await server.query(`SHOW ${setting}`))[0][setting]
  await server.query(`CREATE DATABASE ${TLS_DATABASE}`)
  await writeFile(await getSetting('ssl_cert_file'), await readFile(tlsFile('named.pem')))
  await writeFile(await getSetting('ssl_key_file'), await readFile(tlsFile('named.key')))
  const rules = await getSetting('hba_file')
  await writeFile(rules, `hostnossl ${TLS_DATABASE} all all reject\n${await readFile(rules, 'utf8')}`)
  await server.query('SELECT pg_reload_conf()')
  await eventually(() => expect(server.query('SELECT', [], { database: TLS_DATABASE })).rejects.toMatchObject({ code: '28000' }))
}
