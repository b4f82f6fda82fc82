/** Each client library on each of its topologies, configured and used as an application does. Settings have the library's defaults. */

import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { CLIENTS, type Topology } from '../../../../scripts/client-matrix.mjs'
import { getLibrary, LIBRARIES, type RawClient, type Seed } from '../../../support/clients/libraries.js'
import { tlsFile } from '../../../support/servers/tls.js'

/** Where a client connects. */
export interface Address {
  /** The server, the sentinels or the nodes of a cluster. */
  readonly seeds: readonly [Seed, ...Seed[]]
  /** The TLS address of each data node, by the `host:port` that sentinels and cluster nodes announce. */
  readonly tlsAddresses: Readonly<Record<string, Seed>>
}

/** The options of a client, in terms that all libraries share. */
export interface Settings {
  readonly database?: number
  /** Replaces the address. */
  readonly url?: string
  /** A Unix socket, which replaces the address. */
  readonly path?: string
  readonly keyPrefix?: string
  /** The key prefix in the options that a Cluster of ioredis passes to the client of each node. */
  readonly nodeKeyPrefix?: string
  readonly tls?: boolean
  readonly username?: string
  readonly password?: string
  readonly credentialsProvider?: object
}

/** A connected client, and what its application does with it. */
export interface Application {
  readonly client: RawClient
  /** Sends a command. On a cluster, its first argument is the key. */
  send(...args: string[]): Promise<unknown>
  /** Sets the password for later reconnects, in the way that the library offers. */
  setPassword(password: string): Promise<unknown>
  /** Closes the client at once. */
  close(): Promise<unknown>
  /** Closes the client after the pending replies. */
  quit(): Promise<unknown>
}

export interface ApplicationKind {
  /** The client's id in `scripts/client-matrix.mjs`. */
  readonly name: string
  /** Whether the library has this setting or method on this topology. */
  has(feature: Feature): boolean
  connect(address: Address, settings?: Settings): Promise<Application>
}

export type Feature = keyof Settings | 'select' | 'setPassword'

type Connect = (module: RawClient, topology: Topology, address: Address, settings: Settings) => Promise<Application>

const require = createRequire(import.meta.url)
const ca = readFileSync(tlsFile('authority.pem'), 'utf8')
const SENTINEL_NAME = 'mymaster'

const toTlsSeeds = ({ seeds, tlsAddresses }: Address): Seed[] => seeds.map(({ host, port }) => tlsAddresses[`${host}:${port}`] as Seed)

/** Libraries merge their options with the defaults, where an undefined value may win. */
const omitUndefined = (options: object): object => Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined))

function whenReady(client: RawClient): Promise<unknown> {
  client.on('error', () => {})
  return new Promise((resolve) => client.once('ready', resolve))
}

const connectNodeRedis: Connect = async (module, topology, address, { tls, url, path, keyPrefix, ...login }) => {
  const seeds = tls ? toTlsSeeds(address) : address.seeds
  const secure = tls ? { tls, ca } : {}
  const common = omitUndefined({ keyPrefix, nodeAddressMap: tls && topology !== 'server' ? address.tlsAddresses : undefined })
  const nodeOptions = tls ? { ...login, socket: secure } : login
  const location = url === undefined ? { socket: path === undefined ? { ...seeds[0], ...secure } : { path } } : { url }
  const create = {
    server: () => module.createClient({ ...common, ...login, ...location }),
    sentinel: () =>
      module.createSentinel({ ...common, name: SENTINEL_NAME, sentinelRootNodes: [...address.seeds], nodeClientOptions: nodeOptions }),
    cluster: () =>
      module.createCluster({ ...common, rootNodes: seeds.map((socket) => ({ socket: { ...socket } })), defaults: nodeOptions }),
  }
  const client = create[topology]()
  await client.on('error', () => {}).connect()

  const send = {
    server: (args: string[]) => client.sendCommand(args),
    sentinel: (args: string[]) => client.sendCommand(false, args),
    cluster: (args: string[]) => client.sendCommand(args[1], false, args),
  }
  return {
    client,
    send: (...args) => send[topology](args),
    setPassword: async (password) => Object.assign(client.options, { password }),
    close: async () => client.isOpen && (client.destroy ? client.destroy() : client.disconnect()),
    quit: () => (client.close ? client.close() : client.quit()),
  }
}

const connectIoredis: Connect = async ({ Redis, Cluster }, topology, address, settings) => {
  const { tls, url, path, database, keyPrefix, nodeKeyPrefix, ...login } = settings
  const seeds = tls ? toTlsSeeds(address) : address.seeds
  const nodeOptions = omitUndefined({ ...login, db: database, keyPrefix: nodeKeyPrefix, tls: tls && { ca } })
  const common = omitUndefined({ keyPrefix, natMap: tls && topology !== 'server' ? address.tlsAddresses : undefined })
  const create = {
    server: () => new Redis(url ?? path ?? seeds[0]?.port, { host: seeds[0]?.host, ...common, ...nodeOptions }),
    sentinel: () =>
      new Redis({
        name: SENTINEL_NAME,
        sentinels: [...address.seeds],
        ...common,
        ...nodeOptions,
        ...(tls && { enableTLSForSentinelMode: true }),
      }),
    cluster: () => new Cluster([...seeds], { ...common, redisOptions: nodeOptions }),
  }
  const client = create[topology]()
  await whenReady(client)

  const getOptions = (): object[] =>
    topology === 'cluster' ? [client.options.redisOptions, ...client.nodes().map((node: RawClient) => node.options)] : [client.options]
  return {
    client,
    send: (name = '', ...args) => client.call(name.toLowerCase(), ...args),
    setPassword: async (password) => getOptions().map((options) => Object.assign(options, { password })),
    close: async () => client.disconnect(),
    quit: () => client.quit(),
  }
}

const connectGlide: Connect = async (module, topology, address, { tls, database, username, password }) => {
  // GLIDE logs error replies even when they are handled.
  module.Logger.setLoggerConfig('off')
  const resolveTlsAddress = (host: string, port: number) => [host, address.tlsAddresses[`${host}:${port}`]?.port ?? port]
  const options = {
    addresses: tls ? toTlsSeeds(address) : address.seeds,
    addressResolver: tls && topology === 'cluster' ? resolveTlsAddress : undefined,
    databaseId: database,
    useTLS: tls,
    credentials: password && { username, password },
    // The default timeouts of 250 ms and 2 s are too short for a busy machine.
    requestTimeout: 5_000,
    advancedConfiguration: { connectionTimeout: 10_000, ...(tls && { tlsAdvancedConfiguration: { rootCertificates: ca } }) },
  }
  const client = await module[topology === 'cluster' ? 'GlideClusterClient' : 'GlideClient'].createClient(omitUndefined(options))
  return {
    client,
    send: (...args) => client.customCommand(args),
    setPassword: (next) => client.updateConnectionPassword(next),
    close: async () => client.close(),
    quit: async () => client.close(),
  }
}

const connectLegacy: Connect = async (module, _, address, { tls, url, path, database, keyPrefix, username, password }) => {
  const { host, port } = (tls ? toTlsSeeds(address)[0] : address.seeds[0]) as Seed
  // log_level 0 silences haredis.
  const options = omitUndefined({ log_level: 0, db: database, prefix: keyPrefix, tls: tls && { ca }, user: username, password })
  const location = url ?? path
  // With an IP address, haredis connects before it can be given a password.
  const hostName = password === undefined ? host : 'localhost'
  const client = location === undefined ? module.createClient(port, hostName, options) : module.createClient(location, options)
  // redis 0.7 and haredis have no option for the password.
  if (password !== undefined && client.duplicate === undefined) client.auth(password)
  await whenReady(client)

  const call = (method: string, ...args: unknown[]) =>
    new Promise((resolve, reject) => client[method](...args, (error: unknown, reply: unknown) => (error ? reject(error) : resolve(reply))))
  return {
    client,
    send: (name = '', ...args) => call('send_command', name.toLowerCase(), args),
    setPassword: (next) => call('auth', next),
    async close() {
      client.end(false)
      // redis 0.7 removes all listeners from its sockets, whose errors would then be uncaught.
      for (const { stream } of [client, ...(client.nodes ?? []).flatMap((node: RawClient) => node.clients)]) stream?.on('error', () => {})
    },
    quit: () => call('quit'),
  }
}

const COMMON: readonly Feature[] = ['select', 'password', 'database', 'tls', 'username']
const LOCATIONS: readonly Feature[] = ['url', 'path']
const REDIS_3: readonly Feature[] = [...COMMON, ...LOCATIONS, 'keyPrefix', 'setPassword']
const IOREDIS: readonly Feature[] = [...REDIS_3, 'nodeKeyPrefix']

/** The package, the connect function and the features, by the ids in `scripts/client-matrix.mjs`. */
const PACKAGES: Readonly<Record<string, [string, Connect, readonly Feature[]]>> = {
  'redis 6': ['redis-6', connectNodeRedis, [...COMMON, ...LOCATIONS, 'keyPrefix', 'credentialsProvider']],
  'redis 5': ['redis-5', connectNodeRedis, [...COMMON, ...LOCATIONS, 'credentialsProvider']],
  'redis 4': ['redis-4', connectNodeRedis, [...COMMON, ...LOCATIONS, 'setPassword']],
  'ioredis 6': ['ioredis-6', connectIoredis, IOREDIS],
  'ioredis 5': ['ioredis-5', connectIoredis, IOREDIS],
  iovalkey: ['iovalkey', connectIoredis, IOREDIS],
  GLIDE: ['@valkey/valkey-glide', connectGlide, [...COMMON, 'setPassword']],
  'redis 3': ['redis-3', connectLegacy, REDIS_3],
  'redis 2': ['redis-2', connectLegacy, REDIS_3.filter((feature) => feature !== 'username')],
  'redis 0.7': ['redis-07', connectLegacy, ['select', 'password', 'setPassword']],
  haredis: ['haredis', connectLegacy, ['select', 'password']],
}

/** The features that no library has on a topology. */
const MISSING: Readonly<Record<Topology, readonly Feature[]>> = {
  server: ['nodeKeyPrefix'],
  sentinel: [...LOCATIONS, 'nodeKeyPrefix'],
  cluster: [...LOCATIONS, 'select', 'database'],
}

/** On a cluster, these create the client of a node from options that the application cannot reach. */
const WITH_FIXED_PASSWORD_ON_CLUSTER = ['redis 4', 'ioredis 6']

/** Returns the libraries that support a topology and this version of Node.js. Loads them, because that blocks the event loop. */
export function getApplicationKinds(topology: Topology): ApplicationKind[] {
  const supported = CLIENTS.filter(({ id, on }) => typeof on[topology] !== 'string' && getLibrary(LIBRARIES, id).skip === undefined)
  return supported.map(({ id }) => {
    const entry = PACKAGES[id]
    if (entry === undefined) throw new Error(`no connect function for ${id}`)

    const [moduleName, connect, features] = entry
    const module = require(moduleName)
    const hasFixedPassword = topology === 'cluster' && WITH_FIXED_PASSWORD_ON_CLUSTER.includes(id)
    const missing = [...MISSING[topology], ...(hasFixedPassword ? ['setPassword'] : [])]
    return {
      name: id,
      has: (feature) => features.includes(feature) && !missing.includes(feature),
      connect: (address, settings = {}) => connect(module, topology, address, settings),
    }
  })
}
