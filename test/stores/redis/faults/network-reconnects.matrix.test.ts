// Repeats test/stores/redis/faults/network-resent-commands.ci.test.ts with the other client libraries.

import { describe, onTestFinished, type TestContext, test } from 'vitest'
import {
  BUILTIN_CLUSTER_LIBRARY,
  CLUSTER_LIBRARIES,
  LIBRARIES,
  type Library,
  RESENDING_CLUSTER_LIBRARIES,
  RESENDING_LIBRARIES,
} from '../../../support/clients/libraries.js'
import { expectLossReported, expectNoRepeats } from '../../../support/faults/reconnects.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { type RedisProxy, startProxy } from '../../../support/servers/proxy.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** C8, and the verification of held locks after a reconnect, with every client library. */

async function connect<Address>(library: Library<Address>, address: Address, { skip }: TestContext): Promise<unknown> {
  if (library.skip !== undefined) skip(`not applicable: ${library.skip}`)
  const { raw, dispose } = await library.connect(address)
  onTestFinished(dispose)
  return raw
}

async function openProxy(target: { port: number }): Promise<RedisProxy> {
  const proxy = await startProxy(target)
  onTestFinished(() => proxy.close())
  return proxy
}

describe('on a single server', () => {
  const redis = useRedis()
  const libraries = [...LIBRARIES, ...RESENDING_LIBRARIES]

  test.for(libraries)('$name: a lost reply repeats nothing', async (library, context) => {
    const proxy = await openProxy(redis)
    await expectNoRepeats(await connect(library, proxy.port, context), [proxy])
  })

  test.for(libraries)('$name: a reconnect reveals lost locks', async (library, context) => {
    const proxy = await openProxy(redis)
    await expectLossReported(await connect(library, proxy.port, context), async () => {
      // A new subscription verifies the locks. If that request meets the reset, node-redis 5 never reconnects: see C14.
      if (library.name.startsWith('redis 5')) await until(async () => (await redis.command('PUBSUB', 'CHANNELS')).length > 0)
      await redis.command('FLUSHALL')
      proxy.resetConnections()
    })
  })
})

describe('on a Cluster', () => {
  const cluster = useCluster({ replicas: 0, nodeTimeoutMs: 60_000 })
  const libraries = [BUILTIN_CLUSTER_LIBRARY, ...CLUSTER_LIBRARIES, ...RESENDING_CLUSTER_LIBRARIES]

  async function announce(ports: readonly number[]): Promise<void> {
    const { nodes } = cluster.servers
    await Promise.all(nodes.map((node, i) => node.command('CONFIG', 'SET', 'cluster-announce-port', ports[i] as number)))
    const isKnown = (text: string) => ports.every((port) => text.includes(`:${port}@`))
    await until(async () => (await Promise.all(nodes.map((node) => node.command('CLUSTER', 'NODES')))).every(isKnown), {
      description: 'all nodes announce the new ports',
    })
  }

  test.for(libraries)('$name: a lost reply repeats nothing', async (library, context) => {
    const { nodes } = cluster.servers
    const proxies = await Promise.all(nodes.map(openProxy))
    await announce(proxies.map(({ port }) => port))
    onTestFinished(() => announce(nodes.map(({ port }) => port)))
    await expectNoRepeats(
      await connect(
        library,
        proxies.map(({ port }) => ({ host: '127.0.0.1', port })),
        context,
      ),
      proxies,
    )
  })

  // GLIDE does not report that it has reconnected to a node: see docs/internals/edge-cases.md.
  test.for(libraries.filter(({ clientId }) => clientId !== 'GLIDE'))('$name: a reconnect reveals lost locks', async (library, context) => {
    await expectLossReported(await connect(library, cluster.seeds, context), async (name) => {
      const node = await cluster.getOwner(name)
      await node.command('FLUSHALL')
      for (const type of ['normal', 'pubsub']) await node.command('CLIENT', 'KILL', 'TYPE', type)
    })
  })
})
