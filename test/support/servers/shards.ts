/** Three Redis servers, and the sharding proxies that tests put in front of them. */

import { afterAll, beforeEach } from 'vitest'
import { type TestRedis, type UseOptions, useRedis } from './redis.js'
import { type ShardingProxy, type ShardingProxyOptions, startShardingProxy } from './sharding-proxy.js'
import { NO_TWEMPROXY, startTwemproxy } from './twemproxy.js'

const SHARD_COUNT = 3

export interface ProxyKind {
  readonly name: string
  /** The reason why the proxy cannot run in this environment, if any. */
  readonly skip?: string | undefined
  /** Whether it closes the connection on a command that it cannot route, which clients must then leave out of their handshake. */
  readonly closesConnections: boolean
  /** Whether it accepts a client's default handshake. */
  readonly posesAsServer: boolean
  start(shards: readonly TestRedis[]): Promise<ShardingProxy>
}

export const TWEMPROXY: ProxyKind = {
  name: 'twemproxy',
  skip: NO_TWEMPROXY,
  closesConnections: true,
  posesAsServer: false,
  start: (shards) => startTwemproxy(shards),
}

const createImitation = (name: string, options: ShardingProxyOptions = {}): ProxyKind => ({
  name,
  closesConnections: false,
  posesAsServer: options.posesAsServer === true,
  start: (shards) => startShardingProxy(shards, options),
})

export const IMITATION = createImitation('an imitation of Envoy')
export const RECENT_ENVOY_IMITATION = createImitation('an imitation of Envoy 1.35', { posesAsServer: true, broadcasts: true })
const POSING_IMITATION = createImitation('a proxy that poses as a server and runs scripts without keys', {
  posesAsServer: true,
  forwardsKeylessScripts: true,
})
export const PROXY_KINDS: readonly ProxyKind[] = [TWEMPROXY, IMITATION, POSING_IMITATION]

/** Like {@link useRedis}, for the servers behind a proxy. */
export function useShards(options?: UseOptions): TestRedis[] {
  return Array.from({ length: SHARD_COUNT }, () => useRedis(options))
}

/**
 * Starts a proxy before the first test of a file or suite, and stops it after the last. If it is not installed, the tests are skipped with
 * the reason. The result can be used from `beforeEach` on.
 */
export function useShardingProxy(kind: ProxyKind, shards: readonly TestRedis[]): { readonly port: number; readonly url: string } {
  let proxy: ShardingProxy | undefined
  // Not in `beforeAll`, which also runs if the tests are skipped for lack of Redis.
  beforeEach(async ({ skip }) => {
    if (kind.skip !== undefined) skip(kind.skip)
    proxy ??= await kind.start(shards)
  })
  afterAll(() => proxy?.close())
  return {
    get port() {
      return (proxy as ShardingProxy).port
    },
    get url() {
      return (proxy as ShardingProxy).url
    },
  }
}

/** Returns the server that has the state of a lock. @throws Error unless exactly one has it */
export async function findShard(shards: readonly TestRedis[], name: string): Promise<TestRedis> {
  const counts = await Promise.all(shards.map((shard) => shard.command('EXISTS', `__halocksmith:{${name}}`)))
  const owners = shards.filter((_, index) => counts[index] === 1)
  if (owners.length !== 1) throw new Error(`${owners.length} servers have the lock ${name}`)
  return owners[0] as TestRedis
}
