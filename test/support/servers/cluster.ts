import { afterAll, afterEach, beforeAll, beforeEach, inject } from 'vitest'
import type { RedisServer } from '../../../scripts/servers/redis-server.mjs'
import type { Counts } from '../util/leaks.js'
import { until } from '../util/until.js'
import { type ClientInfo, type Leftover, TestRedis } from './redis.js'
import { type ClusterOptions, type RedisCluster, startCluster } from './redis-cluster.mjs'

interface UseOptions extends Omit<ClusterOptions, 'redis'> {
  /** The tests use separate prefixes and inject no faults, so the cluster is not repaired or flushed between them. */
  readonly shared?: boolean
}

/**
 * Like `useRedis`, but starts a Redis Cluster. Before each test, killed and paused nodes are brought back, and the cluster is healthy and
 * empty.
 */
export function useCluster({ shared = false, ...options }: UseOptions = {}): TestCluster {
  const program = inject('redisProgram')
  const cluster = new TestCluster()
  if (program.path === null) {
    beforeEach(({ skip }) => skip(program.reason))
    return cluster
  }
  beforeAll(async () => {
    // With a short timeout, nodes that stall on a busy machine would drop their cluster bus links and lose the messages in flight.
    cluster.use(await startCluster({ ...(shared && { nodeTimeoutMs: 60_000 }), ...options, redis: program }))
  })
  if (!shared) {
    beforeEach(() => cluster.reset(), 30_000)
    afterEach(() => cluster.disconnect())
  }
  afterAll(async () => {
    cluster.disconnect()
    await cluster.servers.stop()
  })
  return cluster
}

/** Controls and inspects a cluster without going through the library. */
export class TestCluster {
  #servers: RedisCluster | undefined
  readonly #redis = new Map<RedisServer, TestRedis>()

  /** For killing and pausing nodes, and for migrating slots. */
  get servers(): RedisCluster {
    if (!this.#servers)
      throw new Error('no cluster is running: move setup that needs one into beforeEach, which is skipped without a server')
    return this.#servers
  }

  use(servers: RedisCluster): void {
    this.#servers = servers
    for (const node of servers.nodes) {
      const redis = new TestRedis()
      redis.server = node
      this.#redis.set(node, redis)
    }
  }

  get seeds(): { host: string; port: number }[] {
    return this.servers.seeds
  }

  on(node: RedisServer): TestRedis {
    return this.#redis.get(node) as TestRedis
  }

  /** Returns the node that owns a lock's keys. */
  getOwner(name: string, prefix = '__halocksmith:'): Promise<RedisServer> {
    return this.servers.getOwner(`${prefix}{${name}}`)
  }

  /** Returns one lock name for each primary. */
  async getNamePerPrimary(stem = 'lock'): Promise<string[]> {
    const namesByOwner = new Map<RedisServer, string>()
    const count = (await this.servers.primaries()).length
    for (let i = 0; namesByOwner.size < count; i++) {
      const owner = await this.getOwner(`${stem}${i}`)
      if (!namesByOwner.has(owner)) namesByOwner.set(owner, `${stem}${i}`)
    }
    return [...namesByOwner.values()]
  }

  async primaries(): Promise<TestRedis[]> {
    return (await this.servers.primaries()).map((node) => this.on(node))
  }

  /** Sets the announced ports, with 0 for a node's own, and resolves when every node reports them. */
  async announce(ports: readonly number[]): Promise<void> {
    const { nodes } = this.servers
    await Promise.all(nodes.map((node, i) => node.command('CONFIG', 'SET', 'cluster-announce-port', ports[i] as number)))
    const expected = nodes.map(({ port }, i) => ports[i] || port).sort()
    await until(
      async () => {
        const announced = await Promise.all(
          nodes.map(async (node) => (await node.command('CLUSTER', 'SLOTS')).map(([, , [, port]]: [0, 0, [0, number]]) => port)),
        )
        return announced.every((nodePorts) => JSON.stringify([...new Set(nodePorts)].sort()) === JSON.stringify(expected))
      },
      { description: 'all nodes announce the new ports' },
    )
  }

  /** Restores the cluster to health and deletes all keys. */
  async reset(): Promise<void> {
    for (const node of this.servers.nodes) {
      if (node.alive) node.resume()
      else await node.start()
    }
    await this.servers.waitUntilHealthy()
    await Promise.all((await this.primaries()).map((redis) => redis.flush()))
  }

  /** Like `TestRedis.countCommands`, summed over all primaries. */
  async countCommands<T>(work: () => Promise<T> | T): Promise<{ result: T; calls: Counts }> {
    const calls: Record<string, number> = {}
    let result: T | undefined
    const layers = (await this.primaries()).reduce<() => Promise<void>>(
      (inner, redis) => async () => {
        const counted = await redis.countCommands(inner)
        for (const [name, count] of Object.entries(counted.calls)) calls[name] = (calls[name] ?? 0) + count
      },
      async () => {
        result = await work()
      },
    )
    await layers()
    return { result: result as T, calls }
  }

  /** Lists the client connections, except those of the harness and those between nodes. */
  async clientList(): Promise<ClientInfo[]> {
    const running = this.servers.nodes.filter(({ alive }) => alive)
    const lists = await Promise.all(running.map((node) => this.on(node).clientList()))
    return lists.flat().filter(({ fields }) => !/[MS]/.test(fields.flags ?? ''))
  }

  /** Calls `TestRedis.expectEmpty` on every primary. */
  async expectEmpty(prefix: string, allowed?: RegExp | ((leftover: Leftover) => boolean)): Promise<void> {
    for (const redis of await this.primaries()) await redis.expectEmpty(prefix, allowed)
  }

  /** Asserts that at most the last token of each lock remains. */
  async expectOnlyTokens(prefix?: string): Promise<void> {
    for (const redis of await this.primaries()) await redis.expectOnlyTokens(prefix)
  }

  disconnect(): void {
    for (const redis of this.#redis.values()) redis.disconnect()
  }
}
