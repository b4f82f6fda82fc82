/** The servers that the rows of setups.ts connect to. */

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect } from 'vitest'
import { HOST } from '../../scripts/postgres-server.mjs'
import { freePort, startRedis } from '../../scripts/redis-server.mjs'
import { installConda } from '../support/install.js'
import { useCluster } from '../support/servers/cluster.js'
import { startPgBouncer } from '../support/servers/pgbouncer.js'
import { PASSWORD, type PostgresServer } from '../support/servers/postgres-server.js'
import { useReplicaSet } from '../support/servers/replicas.js'
import { tlsFile } from '../support/servers/tls.js'
import { eventually } from '../support/util/until.js'
import { requirePostgres, requireRedis } from './required-servers.js'

const VALKEY = 'valkey-server=9.1.0'
/** PostgreSQL rejects connections to this database that do not use TLS. */
const TLS_DATABASE = 'encrypted'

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
  /** PgBouncer, in transaction mode. */
  readonly bouncerPort: number
  readonly bouncerUrl: string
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
  const postgres = requirePostgres({ tls: true })
  const cluster = useCluster({ shared: true })
  const replicas = useReplicaSet({ shared: true, replicas: 1, sentinels: 1 })
  const addresses = {} as Addresses
  const stops: (() => Promise<unknown>)[] = []
  afterAll(async () => void (await Promise.all(stops.map((stop) => stop()))))

  beforeAll(async () => {
    await requireTls(postgres.server)
    const bouncer = await startPgBouncer(postgres.server)
    stops.push(() => bouncer.close())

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
      bouncerPort: bouncer.port,
      bouncerUrl: postgres.server.url({ port: bouncer.port }),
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
