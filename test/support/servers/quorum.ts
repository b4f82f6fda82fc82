import { inject, onTestFinished } from 'vitest'
import { type RedisServer, startRedis } from '../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { type RedisProxy, startProxy } from './proxy.js'

/** Independent servers for one test, and locksmiths that use them as a quorum. */
export interface QuorumServers {
  readonly servers: readonly RedisServer[]
  /** The `host:port` of each server. */
  readonly nodes: string[]
  /** Creates a locksmith on all servers, unless `options` names other nodes. It is closed when the test ends. */
  createLocksmith(options?: LocksmithOptions): Locksmith
  /** Starts a proxy in front of each server. Pass the returned `nodes` to a locksmith to connect through the proxies. */
  startProxies(): Promise<{ proxies: RedisProxy[]; nodes: string[] }>
}

/** Starts the servers, and stops them when the test ends. Skips the test if Redis is not installed. @param env for the servers */
export async function startQuorumServers(
  count: number,
  skip: (reason: string) => never,
  env?: Record<string, string>,
): Promise<QuorumServers> {
  const redis = inject('redisProgram')
  if (redis.path === null) return skip(redis.reason)
  const starting = Promise.all(Array.from({ length: count }, () => startRedis({ redis: { ...redis, env } })))
  const locksmiths: Locksmith[] = []
  // Register before the first await: after it, Vitest no longer knows which concurrent test is calling.
  onTestFinished(async () => {
    const started = await starting
    for (const server of started) server.resume()
    await Promise.all(locksmiths.map((locksmith) => locksmith.close()))
    await Promise.all(started.map((server) => server.stop()))
  })
  const servers = await starting
  const nodes = servers.map(({ host, port }) => `${host}:${port}`)
  return {
    servers,
    nodes,
    createLocksmith(options = {}) {
      const locksmith = createLocksmith({ nodes, ...options })
      locksmiths.push(locksmith)
      return locksmith
    },
    async startProxies() {
      const proxies = await Promise.all(servers.map(({ port }) => startProxy({ port })))
      return { proxies, nodes: proxies.map(({ host, port }) => `${host}:${port}`) }
    },
  }
}
