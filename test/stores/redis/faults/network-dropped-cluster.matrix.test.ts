// Repeats test/stores/redis/faults/network-dropped.ci.test.ts with Cluster clients.

import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../../src/index.js'
import { AdaptiveTimeout } from '../../../../src/store/redis/pipeline/adaptive-timeout.js'
import { representsAdapter } from '../../../support/clients/adapters.js'
import { BUILTIN_CLUSTER_LIBRARY, CLUSTER_LIBRARIES, type Library, type Seed } from '../../../support/clients/libraries.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { type ProxyConnection, type RedisProxy, startProxy } from '../../../support/servers/proxy.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** C12 on a Cluster. The nodes announce proxy ports, so that the test can drop connections silently. */

const cluster = useCluster({ replicas: 0, nodeTimeoutMs: 60_000 })
// A single attempt times out after two seconds, and detecting the dead connection takes one of them. A busy machine may need more than the
// other.
vi.spyOn(AdaptiveTimeout.prototype, 'timeoutMs', 'get').mockReturnValue(15_000)
/** Enough names to cover all nodes. */
const names = Array.from({ length: 12 }, (_, i) => `lock ${i}`)
const cleanups: (() => Promise<unknown>)[] = []
let proxies: RedisProxy[]

beforeEach(async () => {
  proxies = await Promise.all(cluster.servers.nodes.map((node) => startProxy(node)))
  await cluster.announce(proxies.map(({ port }) => port))
  cleanups.push(() => cluster.announce(cluster.servers.nodes.map(() => 0)))
})

afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close()
  for (const proxy of proxies) proxy.close()
})

const LIBRARIES = [BUILTIN_CLUSTER_LIBRARY, ...CLUSTER_LIBRARIES.filter(representsAdapter)].map(
  (library) => [library.name, library] as const,
)

async function createClusterLocksmith({ connect }: Library<readonly Seed[]>): Promise<Locksmith> {
  const { client, dispose } = await connect(proxies.map(({ host, port }) => ({ host, port })))
  const locksmith = createLocksmith({ client })
  cleanups.push(dispose, () => locksmith.close())
  return locksmith
}

/** The subscriber connections. */
const getSubscriberLinks = (): ProxyConnection[] =>
  proxies.flatMap(({ connections: links }) => [...links].filter(({ subscribed }) => subscribed))

test.each(LIBRARIES)('%s: acquires locks on all nodes over new connections', async (_, library) => {
  const [locksmith, other] = [await createClusterLocksmith(library), await createClusterLocksmith(library)]
  for (const name of names) for (const instance of [locksmith, other]) await (await instance.acquire(name)).release()
  for (const proxy of proxies) proxy.blackHole(() => true)
  for (const lock of await settles(Promise.all(names.map((name) => locksmith.acquire(name))))) await lock.release()
  for (const proxy of proxies) proxy.blackHole(() => true)
  for (const lock of await settles(Promise.all(names.map((name) => locksmith.tryAcquire(name))))) {
    expect(await lock?.release()).toEqual({ released: true })
  }
})

test.each(LIBRARIES)('%s: a waiter resubscribes after all its subscriber connections were dropped', async (_, library) => {
  const held = await (await createClusterLocksmith(library)).acquire('lock')
  const holderLinks = new Set(getSubscriberLinks())
  const waiting = (await createClusterLocksmith(library)).acquire('lock')
  const getWaiterLinks = () => getSubscriberLinks().filter((link) => !holderLinks.has(link))
  await until(() => getWaiterLinks().length > 0, { description: 'the waiter has subscribed' })
  const dropped = new Set(getWaiterLinks())
  for (const proxy of proxies) proxy.blackHole((link) => dropped.has(link))
  await until(() => getWaiterLinks().some((link) => !dropped.has(link)), { description: 'the waiter has resubscribed', timeoutMs: 15_000 })
  await held.release()
  await (await settles(waiting)).release()
})
