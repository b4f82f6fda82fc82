/** Real client objects of every library that never become ready, because their server never replies. */

import { createRequire } from 'node:module'
import { type AddressInfo, createServer } from 'node:net'
import { afterAll, beforeAll } from 'vitest'
import type { RawClient } from './libraries.js'

const require = createRequire(import.meta.url)
const cleanups: (() => unknown)[] = []
const silentServer = createServer()
export const SILENT_ADDRESS = { host: '127.0.0.1', port: 0 }
const SILENT_NODES = [SILENT_ADDRESS]

/** Starts the unresponsive server. Call it in every test file that creates these clients. */
export function useSilentServer(): void {
  beforeAll(async () => {
    await new Promise<void>((resolve) => silentServer.listen(0, SILENT_ADDRESS.host, resolve))
    SILENT_ADDRESS.port = (silentServer.address() as AddressInfo).port
  })
  afterAll(() => {
    for (const cleanup of cleanups) cleanup()
    // Keep listening: a legacy client that was closed before it connected no longer has an error listener.
    silentServer.unref()
  })
}

export function createNodeRedis(module: string, options: object = {}): RawClient {
  return require(module).createClient({ socket: SILENT_ADDRESS, ...options })
}

export function createIoredis(module: string, options: object = {}): RawClient {
  const { Redis } = require(module)
  return new Redis({ ...SILENT_ADDRESS, lazyConnect: true, ...options })
}

function nodeRedisCluster(module: string): RawClient {
  return require(module).createCluster({ rootNodes: [{ socket: SILENT_ADDRESS }] })
}

function nodeRedisSentinel(module: string): RawClient {
  return require(module).createSentinel({ name: 'm', sentinelRootNodes: SILENT_NODES })
}

export function createIoredisCluster(module: string, options: object = {}): RawClient {
  const { Cluster } = require(module)
  return new Cluster(SILENT_NODES, { lazyConnect: true, ...options })
}

export function createLegacyClient(module: string, options: object = {}): RawClient {
  const raw = require(module).createClient(SILENT_ADDRESS.port, SILENT_ADDRESS.host, options)
  raw.on('error', () => {})
  cleanups.push(() => raw.end(false))
  return raw
}

/** All supported clients, each with the name of its adapter. */
export const SUPPORTED_CLIENTS: readonly [string, () => RawClient, string][] = [
  ['redis 6', () => createNodeRedis('redis-6'), 'node-redis'],
  ['redis 6 withTypeMapping', () => createNodeRedis('redis-6').withTypeMapping({}), 'node-redis'],
  ['redis 5', () => createNodeRedis('redis-5'), 'node-redis'],
  ['redis 4', () => createNodeRedis('redis-4'), 'node-redis'],
  ['redis 4 in legacyMode', () => createNodeRedis('redis-4', { legacyMode: true }), 'node-redis'],
  ['@redis/client', () => createNodeRedis('@redis/client'), 'node-redis'],
  ['ioredis 6', () => createIoredis('ioredis-6'), 'ioredis'],
  ['ioredis 5', () => createIoredis('ioredis-5'), 'ioredis'],
  ['iovalkey', () => createIoredis('iovalkey'), 'ioredis'],
  ['redis 3', () => createLegacyClient('redis-3'), 'legacy'],
  ['redis 2', () => createLegacyClient('redis-2'), 'legacy'],
  ['redis 0.7', () => createLegacyClient('redis-07'), 'legacy'],
  ['redis 6 cluster', () => nodeRedisCluster('redis-6'), 'node-redis cluster'],
  ['redis 5 cluster', () => nodeRedisCluster('redis-5'), 'node-redis cluster'],
  ['redis 4 cluster', () => nodeRedisCluster('redis-4'), 'node-redis cluster'],
  ['redis 6 sentinel', () => nodeRedisSentinel('redis-6'), 'node-redis sentinel'],
  ['redis 5 sentinel', () => nodeRedisSentinel('redis-5'), 'node-redis sentinel'],
  ['ioredis 6 Cluster', () => createIoredisCluster('ioredis-6'), 'ioredis cluster'],
  ['ioredis 5 Cluster', () => createIoredisCluster('ioredis-5'), 'ioredis cluster'],
  ['iovalkey Cluster', () => createIoredisCluster('iovalkey'), 'ioredis cluster'],
]
