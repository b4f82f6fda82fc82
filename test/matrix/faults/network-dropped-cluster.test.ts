import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { TimeLimit } from '../../../src/store/redis/time-limit.js'
import { CLUSTER_LIBRARIES, type Library, OUR_CLUSTER, type Seed } from '../../support/clients/libraries.js'
import { useCluster } from '../../support/servers/cluster.js'
import { type Link, type RedisProxy, startProxy } from '../../support/servers/proxy.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'
import { representsAdapter } from '../adapters.js'

/** C12 on a Cluster, whose nodes announce themselves where the test can have the network forget connections. */

const cluster = useCluster({ replicas: 0, nodeTimeoutMs: 60_000 })
// A single attempt has two seconds, half of which pass until the silence is noticed. A busy machine may need more than the rest.
vi.spyOn(TimeLimit.prototype, 'ms', 'get').mockReturnValue(15_000)
/** On all nodes. */
const names = Array.from({ length: 12 }, (_, i) => `lock ${i}`)
const closing: (() => Promise<unknown>)[] = []
let proxies: RedisProxy[]

beforeEach(async () => {
  proxies = await Promise.all(cluster.servers.nodes.map((node) => startProxy(node)))
  await announce(proxies.map(({ port }) => port))
  closing.push(() => announce(cluster.servers.nodes.map(() => 0)))
})

afterEach(async () => {
  for (const close of closing.splice(0).reverse()) await close()
  for (const proxy of proxies) proxy.close()
})

/** Resolves when all nodes say so. */
async function announce(ports: readonly number[]): Promise<void> {
  const { nodes } = cluster.servers
  await Promise.all(nodes.map((node, i) => node.command('CONFIG', 'SET', 'cluster-announce-port', ports[i] as number)))
  const expected = nodes.map(({ port }, i) => ports[i] || port).sort()
  await until(
    async () => {
      const told = await Promise.all(
        nodes.map(async (node) => (await node.command('CLUSTER', 'SLOTS')).map(([, , [, port]]: [0, 0, [0, number]]) => port)),
      )
      return told.every((found) => JSON.stringify([...new Set(found)].sort()) === JSON.stringify(expected))
    },
    { what: 'the nodes announce themselves there' },
  )
}

const LIBRARIES = [OUR_CLUSTER, ...CLUSTER_LIBRARIES.filter(representsAdapter)].map((library) => [library.name, library] as const)

async function make({ connect }: Library<readonly Seed[]>): Promise<Locksmith> {
  const { client, dispose } = await connect(proxies.map(({ host, port }) => ({ host, port })))
  const locksmith = createLocksmith({ client })
  closing.push(dispose, () => locksmith.close())
  return locksmith
}

/** The connections on which messages are heard. */
const listening = (): Link[] => proxies.flatMap(({ links }) => [...links].filter(({ subscribed }) => subscribed))

test.each(LIBRARIES)('%s: locks on all nodes are granted on new connections', async (_, library) => {
  const [locksmith, other] = [await make(library), await make(library)]
  for (const name of names) for (const one of [locksmith, other]) await (await one.acquire(name)).release()
  for (const proxy of proxies) proxy.blackHole(() => true)
  for (const lock of await settles(Promise.all(names.map((name) => locksmith.acquire(name))))) await lock.release()
  for (const proxy of proxies) proxy.blackHole(() => true)
  for (const lock of await settles(Promise.all(names.map((name) => locksmith.tryAcquire(name))))) {
    expect(await lock?.release()).toEqual({ released: true })
  }
})

test.each(LIBRARIES)('%s: who waits hears again, although no connection for messages is left', async (_, library) => {
  const held = await (await make(library)).acquire('lock')
  const others = new Set(listening())
  const waiting = (await make(library)).acquire('lock')
  const waiters = () => listening().filter((link) => !others.has(link))
  await until(() => waiters().length > 0, { what: 'the waiter listens' })
  const dropped = new Set(waiters())
  for (const proxy of proxies) proxy.blackHole((link) => dropped.has(link))
  await until(() => waiters().some((link) => !dropped.has(link)), { what: 'it listens again', timeoutMs: 15_000 })
  await held.release()
  await (await settles(waiting)).release()
})
