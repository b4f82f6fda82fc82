/** Real client objects of every library that never become ready, because their server never replies. */

import { createRequire } from 'node:module'
import { type AddressInfo, createServer } from 'node:net'
import { afterAll, beforeAll } from 'vitest'
import type { Raw } from './libraries.js'

const require = createRequire(import.meta.url)
const cleanups: (() => unknown)[] = []
const silentServer = createServer()
export const nowhere = { host: '127.0.0.1', port: 0 }
export const nodes = [nowhere]

/** Starts the unresponsive server. Call it in every test file that creates these clients. */
export function serveNobody(): void {
  beforeAll(async () => {
    await new Promise<void>((resolve) => silentServer.listen(0, nowhere.host, resolve))
    nowhere.port = (silentServer.address() as AddressInfo).port
  })
  afterAll(() => {
    for (const cleanup of cleanups) cleanup()
    // Keep listening: a legacy client that was closed before it connected no longer has an error listener.
    silentServer.unref()
  })
}

export function nodeRedis(module: string, options: object = {}): Raw {
  return require(module).createClient({ socket: nowhere, ...options })
}

export function ioredis(module: string, options: object = {}): Raw {
  const { Redis } = require(module)
  return new Redis({ ...nowhere, lazyConnect: true, ...options })
}

function nodeRedisCluster(module: string): Raw {
  return require(module).createCluster({ rootNodes: [{ socket: nowhere }] })
}

function nodeRedisSentinel(module: string): Raw {
  return require(module).createSentinel({ name: 'm', sentinelRootNodes: nodes })
}

export function ioredisCluster(module: string, options: object = {}): Raw {
  const { Cluster } = require(module)
  return new Cluster(nodes, { lazyConnect: true, ...options })
}

export function legacy(module: string, options: object = {}): Raw {
  const raw = require(module).createClient(nowhere.port, nowhere.host, options)
  raw.on('error', () => {})
  cleanups.push(() => raw.end(false))
  return raw
}

/** All supported clients, each with the name of its adapter. */
export const USABLE: readonly [string, () => Raw, string][] = [
  ['redis 6', () => nodeRedis('redis-6'), 'node-redis'],
  ['redis 6 withTypeMapping', () => nodeRedis('redis-6').withTypeMapping({}), 'node-redis'],
  ['redis 5', () => nodeRedis('redis-5'), 'node-redis'],
  ['redis 4', () => nodeRedis('redis-4'), 'node-redis'],
  ['redis 4 in legacyMode', () => nodeRedis('redis-4', { legacyMode: true }), 'node-redis'],
  ['@redis/client', () => nodeRedis('@redis/client'), 'node-redis'],
  ['ioredis 6', () => ioredis('ioredis-6'), 'ioredis'],
  ['ioredis 5', () => ioredis('ioredis-5'), 'ioredis'],
  ['iovalkey', () => ioredis('iovalkey'), 'ioredis'],
  ['redis 3', () => legacy('redis-3'), 'legacy'],
  ['redis 2', () => legacy('redis-2'), 'legacy'],
  ['redis 0.7', () => legacy('redis-07'), 'legacy'],
  ['redis 6 cluster', () => nodeRedisCluster('redis-6'), 'node-redis cluster'],
  ['redis 5 cluster', () => nodeRedisCluster('redis-5'), 'node-redis cluster'],
  ['redis 4 cluster', () => nodeRedisCluster('redis-4'), 'node-redis cluster'],
  ['redis 6 sentinel', () => nodeRedisSentinel('redis-6'), 'node-redis sentinel'],
  ['redis 5 sentinel', () => nodeRedisSentinel('redis-5'), 'node-redis sentinel'],
  ['ioredis 6 Cluster', () => ioredisCluster('ioredis-6'), 'ioredis cluster'],
  ['ioredis 5 Cluster', () => ioredisCluster('ioredis-5'), 'ioredis cluster'],
  ['iovalkey Cluster', () => ioredisCluster('iovalkey'), 'ioredis cluster'],
]
