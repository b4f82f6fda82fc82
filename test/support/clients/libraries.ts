/**
 * The client libraries that are installed for the tests, and how a client of each is connected. Where each of them is tested says
 * `scripts/client-matrix.mjs`.
 */

import type { EventEmitter } from 'node:events'
import { createRequire } from 'node:module'
import { inspect } from 'node:util'
import { CLIENTS, type Support, type Topology } from '../../../scripts/client-matrix.mjs'
import type { RedisClient } from '../../../src/store/redis/clients/client.js'
import { toRedisClient } from '../../../src/store/redis/clients/detect.js'
import type { NodeRedisOptions } from '../../../src/store/redis/clients/node-redis/wire.js'
import { createOwnedClient } from '../../../src/store/redis/clients/own/client.js'
import { createOwnedClusterClient } from '../../../src/store/redis/clients/own/cluster.js'
import type { ClientUnderTest } from '../../../src/testing/client-conformance.js'
import type { ReplicaSet } from '../servers/redis-replicas.mjs'
import { modern } from './selecting.js'

/** The libraries' own types, as far as they have some, differ from version to version. */
export type Raw = any

/** A library on a topology. `Where` is what it connects to. */
export interface Library<Where> extends Support {
  readonly name: string
  /** Which client of `scripts/client-matrix.mjs` it is; absent for our own connections. */
  readonly of?: string
  /** Why it can't be used here. */
  readonly skip: string | undefined
  connect(where: Where): Promise<ConnectedClient>
}

export interface ConnectedClient extends ClientUnderTest {
  /** The library's client, as its owner would pass it. */
  readonly raw: unknown
  /** Another port to the same client. */
  another(): RedisClient
}

export interface Seed {
  readonly host: string
  readonly port: number
}

const require = createRequire(import.meta.url)
const host = '127.0.0.1'
const nodeMajor = Number(process.versions.node.split('.')[0])

/** What a client connects to. */
interface Places {
  readonly server: number
  readonly sentinel: ReplicaSet
  readonly cluster: readonly Seed[]
}

/** How the clients of a library are connected, wherever it can be used. */
type Connecting = {
  readonly [Where in Topology]?: (module: string, where: Places[Where], options: object) => Promise<ConnectedClient>
}

/** A caller's client, as its owner sees it. */
function owned(raw: Raw, ping: () => Promise<unknown>, end: () => unknown): ConnectedClient {
  const emitter = raw as EventEmitter
  // One listener stays on node-redis 5 and later, for an event without a name.
  const events = (): string[] => emitter.eventNames().filter((name) => typeof name === 'string')
  const count = (): number => events().reduce((sum, name) => sum + emitter.listenerCount(name), 0)
  const before = count()
  return {
    raw,
    client: toRedisClient(raw),
    another: () => toRedisClient(raw),
    ownerPing: ping,
    countListeners: () => count() - before,
    dispose: async () => void (await end()),
  }
}

/** Connects a node-redis client of version 4 or later. */
export async function nodeRedis(module: string, options: object): Promise<Raw> {
  return connected(require(module).createClient(options))
}

async function connected(raw: Raw): Promise<Raw> {
  raw.on('error', () => {})
  await raw.connect()
  return raw
}

async function ready(raw: Raw): Promise<Raw> {
  raw.on('error', () => {})
  await new Promise((resolve) => raw.once('ready', resolve))
  return raw
}

const NODE_REDIS: Connecting = {
  async server(module, port, options) {
    const raw = await nodeRedis(module, { socket: { host, port }, ...options })
    const end = () => raw.disconnect()
    return owned(raw, () => modern(raw).ping(), end)
  },
  async sentinel(module, { name, sentinels }) {
    const raw = await connected(require(module).createSentinel({ name, sentinelRootNodes: sentinels.map(addressOf) }))
    const end = () => raw.destroy()
    return owned(raw, () => raw.sendCommand(false, ['PING']), end)
  },
  async cluster(module, seeds, options) {
    const raw = await connected(require(module).createCluster({ rootNodes: seeds.map((socket) => ({ socket })), ...options }))
    const end = () => raw.disconnect()
    return owned(raw, () => raw.sendCommand('key', true, ['PING']), end)
  },
}

const IOREDIS: Connecting = {
  server: (module, port, options) => ioredis(module, 'Redis', { host, port, ...options }),
  sentinel: (module, { name, sentinels }) =>
    ioredis(module, 'Redis', { name, sentinels: sentinels.map(addressOf), sentinelRetryStrategy: () => 20, failoverDetector: true }),
  cluster: (module, seeds, options) => ioredis(module, 'Cluster', seeds, options),
}

async function ioredis(module: string, kind: 'Redis' | 'Cluster', ...given: unknown[]): Promise<ConnectedClient> {
  const raw = await ready(new (require(module)[kind])(...given))
  const end = () => raw.disconnect()
  return owned(raw, () => raw.ping(), end)
}

const GLIDE: Connecting = {
  server: (module, port, options) => glide(module, 'GlideClient', { addresses: [{ host, port }], ...options }),
  cluster: (module, seeds) => glide(module, 'GlideClusterClient', { addresses: seeds.map(addressOf) }),
}

async function glide(path: string, kind: 'GlideClient' | 'GlideClusterClient', options: object): Promise<ConnectedClient> {
  const module = require(path)
  // It prints error replies, wherever they go.
  module.Logger.setLoggerConfig('off')
  // Its default has it wait for seconds.
  const connectionBackoff = { numberOfRetries: 3, factor: 20, exponentBase: 2 }
  // Its default of 250 ms is less than a busy machine may need.
  const raw = await module[kind].createClient({ connectionBackoff, requestTimeout: 2_000, ...options })
  const [port, ownerPing] = [() => toRedisClient(raw), () => raw.ping({ decoder: module.Decoder.String })]
  return { raw, client: port(), another: port, ownerPing, dispose: async () => raw.close() }
}

const LEGACY: Connecting = {
  async server(module, port, options) {
    // haredis prints otherwise.
    const raw = await ready(require(module).createClient(port, host, { log_level: 0, ...options }))
    const ping = () =>
      new Promise((resolve, reject) => raw.ping((error: unknown, reply: unknown) => (error ? reject(error) : resolve(String(reply)))))
    return owned(raw, ping, () => endLegacy(raw))
  },
}

/**
 * Version 0.7, which haredis is made of, takes all listeners off its sockets when it ends, also off one that is connecting: if that fails then, it is
 * an error of the process.
 */
function endLegacy(raw: Raw): void {
  raw.end(false)
  for (const client of [raw, ...(raw.nodes ?? []).flatMap((node: Raw) => node.clients)]) client.stream?.on('error', () => {})
}

/** By the ids of `scripts/client-matrix.mjs`. */
const CONNECTING: Record<string, Connecting> = {
  'redis 6': NODE_REDIS,
  'redis 5': NODE_REDIS,
  'redis 4': NODE_REDIS,
  'ioredis 6': IOREDIS,
  'ioredis 5': IOREDIS,
  iovalkey: IOREDIS,
  GLIDE,
  'redis 3': LEGACY,
  'redis 2': LEGACY,
  'redis 0.7': LEGACY,
  haredis: LEGACY,
}

/** GLIDE's number for it. */
const BYTES = 0

/** For some ids the options with which they are tested once more, by what the tests call them. */
type Variants = Record<string, Record<string, object>>

const VARIANTS: Record<Topology, Variants> = {
  server: {
    'redis 6': { RESP2: { RESP: 2 }, disableOfflineQueue: { disableOfflineQueue: true } },
    'redis 5': { RESP3: { RESP: 3 } },
    'redis 4': { legacyMode: { legacyMode: true } },
    'ioredis 6': { RESP2: { protocol: 2 } },
    'ioredis 5': { 'auto-pipelining': { enableAutoPipelining: true } },
    GLIDE: { 'lazyConnect, bytes by default': { lazyConnect: true, defaultDecoder: BYTES } },
    'redis 3': { return_buffers: { return_buffers: true } },
  },
  sentinel: {},
  cluster: { 'ioredis 5': { scaleReads: { scaleReads: 'slave' } } },
}

/** All libraries that can be used there. */
function librariesOn<Where extends Topology>(topology: Where, variants: Variants = VARIANTS[topology]): Library<Places[Where]>[] {
  return CLIENTS.flatMap(({ id, on }) => {
    const support = on[topology]
    if (typeof support === 'string') return []
    return [['', {}] as const, ...Object.entries(variants[id] ?? {})].map(([variant, options]) =>
      library(id, topology, support, variant, options),
    )
  })
}

function library<Where extends Topology>(
  of: string,
  topology: Where,
  support: Support,
  variant: string,
  options: object,
): Library<Places[Where]> {
  const connect = CONNECTING[of]?.[topology]
  if (connect === undefined) throw new Error(`how is a client of ${of} connected to a ${topology}?`)
  const [unfit, reason] = support.notOnNode?.split(': ') ?? []
  const skip = unfit !== undefined && nodeMajor >= Number(unfit) ? reason : undefined
  const module = moduleOf(of)
  return { ...support, name: of + (variant && `, ${variant}`), of, skip, connect: (where) => connect(module, where, options) }
}

const moduleOf = (of: string): string => (of === 'GLIDE' ? '@valkey/valkey-glide' : of.replace(' ', '-').replace('.', ''))

/** Each keeps the process from all else for a moment, on a busy machine for seconds: for tests in which requests have a limit. */
export function load(libraries: readonly Library<never>[]): void {
  for (const { of, skip } of libraries) if (of !== undefined && skip === undefined) require(moduleOf(of))
}

function ownServer(variant = '', options: object = {}): Library<number> {
  const make = (port: number) => createOwnedClient({ options: { socket: { host, port }, ...options }, describe: `${host}:${port}` })
  return own(`our own connection${variant}`, 'publish', make)
}

function ownCluster(variant = '', options: NodeRedisOptions = {}): Library<readonly Seed[]> {
  return own(`our own connections${variant}`, 'spublish', (seeds) => createOwnedClusterClient({ seeds, options, describe: 'the cluster' }))
}

function own<Where>(name: string, wake: Support['wake'], make: (where: Where) => RedisClient): Library<Where> {
  const connect = async (where: Where): Promise<ConnectedClient> => {
    const client = make(where)
    client.connect()
    return { raw: client, client, another: () => make(where), dispose: async () => {} }
  }
  return { name, wake, skip: undefined, connect }
}

const addressOf = ({ host, port }: Seed): Seed => ({ host, port })

/** On one server, by its port. */
export const LIBRARIES: readonly Library<number>[] = [ownServer(), ownServer(', RESP2', { RESP: 2 }), ...librariesOn('server')]

/** Clients of a caller's that can be made a second time, so that another connection can take the place of theirs. */
export const REPLACEABLE = LIBRARIES.filter(({ of, skip, wake }) => of !== undefined && skip === undefined && wake !== 'none')

/** Whether `npm test` has its cases already; those of the others take a minute. */
export const isCommon = ({ name }: Library<number>): boolean => ['our own connection', 'redis 6', 'ioredis 6'].includes(name)

export const SENTINEL_LIBRARIES: readonly Library<ReplicaSet>[] = librariesOn('sentinel')

/** On a Cluster, by some of its nodes. */
export const CLUSTER_LIBRARIES: readonly Library<readonly Seed[]>[] = librariesOn('cluster')

/** Our own connections to one. */
export const OUR_CLUSTER = ownCluster()

/** For what is alike with all: our own connections, and one library. */
export const SOME_CLUSTER_LIBRARIES: readonly Library<readonly Seed[]>[] = [
  OUR_CLUSTER,
  ownCluster(', RESP2', { RESP: 2 }),
  ...librariesOn('cluster', {
    'redis 6': { RESP2: { RESP: 2 }, minimizeConnections: { minimizeConnections: true } },
  }).filter(({ of }) => of?.startsWith('redis')),
]

/** A library of one of these lists. */
export function byName<Where>(libraries: readonly Library<Where>[], name: string): Library<Where> {
  const found = libraries.find((one) => one.name === name)
  if (!found) throw new Error(`no library ${name}`)
  return found
}

/** All that a person or a log would see of an error. */
export const everythingIn = (error: unknown): string => inspect(error, { depth: 9, showHidden: true })
