import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import type { RedisClient } from '../../../../src/store/redis/clients/client.js'
import type { NodeRedisCluster } from '../../../../src/store/redis/clients/node-redis/cluster.js'
import { CLUSTER_LIBRARIES, REPRESENTATIVE_CLUSTER_LIBRARIES } from '../../../support/clients/libraries.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { settles } from '../../../support/util/settles.js'
import { eventually, until } from '../../../support/util/until.js'

/**
 * A node that loses a slot pushes a `sunsubscribe` message for each of the slot's channels. Libraries mistake it for the reply to a request
 * that is in flight on the same connection.
 */

// No node fails in these tests. The long timeout keeps a busy machine from triggering a failover.
const cluster = useCluster({ nodeTimeoutMs: 60_000 })

const LIBRARIES = new Map([...REPRESENTATIVE_CLUSTER_LIBRARIES, ...CLUSTER_LIBRARIES].map((library) => [library.name, library]))

async function subscribe(client: RedisClient, channel: string) {
  const received: string[] = []
  const unsubscribe = await client.subscribeSharded?.(channel, { message: (payload) => void received.push(payload), restored: () => {} })
  return { channel, received, unsubscribe }
}

type Subscription = Awaited<ReturnType<typeof subscribe>>

async function expectDelivery(client: RedisClient, { channel, received }: Subscription): Promise<void> {
  await eventually(async () => {
    await client.command(['SPUBLISH', channel, 'message'], channel)
    expect(received).toContain('message')
  })
}

/** Migrates a channel's slot. `request` runs when the node has been told to give up the slot, and before its push can have been read. */
async function migrateDuring<T>(channel: string, request: () => Promise<T>): Promise<T> {
  const from = await cluster.servers.getOwner(channel)
  const to = (await cluster.servers.primaries()).find((node) => node !== from) as RedisServer
  const [slot, toId] = [await cluster.servers.getSlot(channel), await to.command('CLUSTER', 'MYID')]
  const admin = await cluster.on(from).connect()
  let result: Promise<T> | undefined
  await cluster.servers.migrateSlot(channel, to, {
    afterKeys: () => {
      const moving = admin.command('CLUSTER', 'SETSLOT', slot, 'NODE', toId)
      result = request()
      result.catch(() => {})
      return moving
    },
  })
  return settles(result as Promise<T>)
}

describe.each([...LIBRARIES.values()])('$name', (library) => {
  /** Subscribes to two channels in different slots of one node. */
  const open = async () => {
    const { client, raw, dispose } = await library.connect(cluster.seeds)
    onTestFinished(() => client.close().then(dispose))
    await until(() => client.isUp, { description: 'the client is up' })
    const owner = await cluster.servers.getOwner('{moves}')
    let tag = 0
    while ((await cluster.servers.getOwner(`{${tag}}`)) !== owner) tag++
    return { client, raw, moving: await subscribe(client, '{moves}'), staying: await subscribe(client, `{${tag}}`) }
  }

  test('follows a slot that migrates while it subscribes to another channel', async () => {
    const { client, moving, staying } = await open()
    const added = await migrateDuring(moving.channel, () => subscribe(client, `${staying.channel}:added`))
    for (const subscription of [moving, staying, added]) await expectDelivery(client, subscription)
  })

  test('follows a slot that migrates while it unsubscribes from another channel', async () => {
    const { client, moving, staying } = await open()
    await migrateDuring(moving.channel, async () => staying.unsubscribe?.())
    await expectDelivery(client, moving)
  })

  // node-redis reloads its slot map only after a redirection. On a busy machine, attempts to provoke one time out or find an outdated map.
  if (library.clientId?.startsWith('redis')) {
    test('follows a slot although the library reloads its slot map only after the attempts to make it do so', async () => {
      const { client, raw, moving, staying } = await open()
      const nodeRedis = raw as NodeRedisCluster
      const sendCommand = vi.spyOn(nodeRedis, 'sendCommand').mockRejectedValue(new Error('no response'))
      await migrateDuring(moving.channel, async () => staying.unsubscribe?.())
      await client.command(['SPUBLISH', moving.channel, 'early'], moving.channel)

      sendCommand.mockRestore()
      const owner = await cluster.servers.getOwner(moving.channel)
      const slot = await cluster.servers.getSlot(moving.channel)
      await eventually(async () => {
        await nodeRedis.sendCommand(moving.channel, false, ['TYPE', moving.channel])
        expect(nodeRedis.slots[slot]?.master.address).toBe(`${owner.host}:${owner.port}`)
      })
      await expectDelivery(client, moving)
    })
  }

  test('keeps its other subscriptions if a slot migrates while it unsubscribes from a channel in that slot', async () => {
    const { client, moving, staying } = await open()
    await migrateDuring(moving.channel, async () => moving.unsubscribe?.())
    await expectDelivery(client, staying)
  })

  test('settles a subscription to a slot that has just migrated', async () => {
    const { client, moving, staying } = await open()
    await moving.unsubscribe?.()
    // The request may fail, because the nodes disagree about the owner until the migration is complete.
    await migrateDuring(moving.channel, () => subscribe(client, moving.channel).catch(() => {}))
    await expectDelivery(client, staying)
  })
})
