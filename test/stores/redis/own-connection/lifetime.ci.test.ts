import { describe, expect, test } from 'vitest'
import type { Locksmith } from '../../../../src/index.js'
import { getRejection, waitForWaiters } from '../../../support/locksmiths.js'
import { activeResources, expectNoMoreResources } from '../../../support/util/leaks.js'
import { settles } from '../../../support/util/settles.js'
import { eventually, until } from '../../../support/util/until.js'
import { type ApplicationKind, getApplicationKinds } from './applications.js'
import { openLocksmith, TOPOLOGIES, useDeployment } from './deployments.js'

/** A locksmith's own connections live no longer than the application's client, and do not keep the process alive. */

/** On a cluster, each is on another node. */
const KEYS_OF_NODES = ['a', 'b', 'c']
/** How many unused locksmiths of one client stay connected. */
const MAX_IDLE_COUNT = 8

/** Makes a locksmith open all its connections: it lists the locks of every node, and waits in the store's queue. */
async function useAllConnections(locksmith: Locksmith): Promise<void> {
  const lock = await settles(locksmith.acquire('job'))
  const waiting = locksmith.acquire('job')
  await waitForWaiters(locksmith, 'job')
  await lock.release()
  await (await settles(waiting)).release()
  await locksmith.query()
}

describe.each(TOPOLOGIES)('%s', (topology) => {
  const deployment = useDeployment(topology)
  const kinds = getApplicationKinds(topology)
  const listConnections = async () =>
    (await deployment.listConnections({ withSentinels: true })).map(({ fields }) => `${fields.addr} to ${fields.laddr}`).sort()

  /** Connects a client to every node, which some libraries do only for their first command there. */
  async function connectEverywhere(kind: ApplicationKind) {
    const application = await deployment.connect(kind)
    for (const keyOfNode of KEYS_OF_NODES) await application.send('GET', keyOfNode)
    return application
  }

  test.for(kinds)('$name: its connections do not keep the process alive, and close() ends only them', async (kind) => {
    const application = await connectEverywhere(kind)
    const [resources, connections] = [activeResources(), await listConnections()]
    const locksmith = openLocksmith({ client: application.client, handOverLimit: 0 })
    await useAllConnections(locksmith)
    expect(connections).not.toEqual(expect.arrayContaining(await listConnections()))
    await expectNoMoreResources(resources, 5_000)

    await locksmith.close()
    await eventually(async () => expect(connections).toEqual(expect.arrayContaining(await listConnections())))
    expect(await application.send('INCR', 'count')).toBe(1)
  })

  test.for(kinds)('$name: locksmiths that are never closed keep only a few connections, and still work', async (kind) => {
    const { client } = await connectEverywhere(kind)
    const countChannels = async () => (await deployment.command('PUBSUB', 'CHANNELS', '__halocksmith*inbox:*')).flat().length
    const countBefore = (await listConnections()).length
    const holder = openLocksmith({ client })
    await useAllConnections(holder)
    const countOfEach = (await listConnections()).length - countBefore
    const held = await holder.acquire('held', { ttlMs: 600_000 })

    const locksmiths = Array.from({ length: 2 * MAX_IDLE_COUNT }, () => openLocksmith({ client }))
    // once() subscribes first.
    for (const [i, locksmith] of locksmiths.entries()) await settles(locksmith.once(`job ${i}`, () => {}))
    await eventually(async () => {
      expect(await countChannels()).toBe(1 + MAX_IDLE_COUNT)
      expect((await listConnections()).length).toBeLessThanOrEqual(countBefore + countOfEach * (1 + MAX_IDLE_COUNT))
    })

    // A single attempt reaches each node, and holders are notified: one that has stayed connected, and one that has reconnected.
    const [first, second] = locksmiths as [Locksmith, Locksmith]
    const locks = await Promise.all(KEYS_OF_NODES.map((name) => first.tryAcquire(name, { ttlMs: 600_000 })))
    for (const name of ['held', ...KEYS_OF_NODES]) expect(await second.forceRelease(name)).toBe(1)
    await until(() => [held, ...locks].every((lock) => lock?.signal.aborted))
  })

  for (const method of ['close', 'quit'] as const) {
    test.for(kinds)(`$name: all connections end with the client, by ${method}`, async (kind) => {
      const before = activeResources()
      const application = await deployment.connect(kind)
      const locksmith = openLocksmith({ client: application.client, handOverLimit: 0 })
      await useAllConnections(locksmith)

      await application[method]()
      await eventually(async () => expect(await listConnections()).toEqual([]))
      expect(await getRejection(locksmith.acquire('job', { waitMs: 1_000 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
      expect(await listConnections()).toEqual([])
      await expectNoMoreResources(before, 5_000)
    })
  }
})
