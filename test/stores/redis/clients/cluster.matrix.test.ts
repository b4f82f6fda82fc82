// Repeats test/stores/redis/clients/conformance.ci.test.ts with Cluster clients.

import { expect, test } from 'vitest'
import type { ClientUnderTest } from '../../../../src/testing/conformance/client/suite.js'
import { testClients } from '../../../support/clients/client-cases.js'
import { CLUSTER_LIBRARIES } from '../../../support/clients/libraries.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { until } from '../../../support/util/until.js'

/** Runs the client adapter contract on every library that supports Cluster, and checks that each survives a failover. */

// No node fails before the last tests. The long timeout keeps a busy machine from triggering a failover.
const cluster = useCluster({ nodeTimeoutMs: 60_000 })

testClients(CLUSTER_LIBRARIES, { getAddress: () => cluster.seeds, command, isCluster: true })

/** Runs a command for the conformance suite, on the node or nodes that it applies to. */
async function command(...args: string[]): Promise<unknown> {
  const [name, first = ''] = args
  const primaries = await cluster.primaries()
  if (name === 'FLUSHALL') return Promise.all(primaries.map((redis) => redis.command(...args)))
  const all = cluster.servers.nodes.map((node) => cluster.on(node))
  if (name === 'CLIENT') return (await Promise.all(all.map((redis) => redis.command(...args)))).join('\n')
  if (name !== 'PUBLISH') return cluster.on(await cluster.servers.getOwner(first)).command(...args)
  const counts: number[] = await Promise.all(all.map(async (redis) => (await redis.command('PUBSUB', 'NUMSUB', first))[1]))
  // Publish only if there are subscribers, and on their node. Through another node the message could arrive late, and reach a later
  // subscriber.
  await all[counts.findIndex((count) => count > 0)]?.command(...args)
  return counts.reduce((sum, count) => sum + count, 0)
}

interface Connection extends ClientUnderTest {
  readonly name: string
  readonly received: string[]
}

/** Runs `body` with one client of every library, each subscribed to a regular and a sharded channel. */
async function withAllClients(key: string, body: (clients: readonly Connection[]) => Promise<void>): Promise<void> {
  const connected = CLUSTER_LIBRARIES.map(async ({ name, connect }) => ({
    name,
    ...(await connect(cluster.seeds)),
    received: [] as string[],
  }))
  const clients = await Promise.all(connected)
  try {
    for (const { client, received } of clients) {
      await until(() => client.isUp)
      const listener = { message: (text: string) => void received.push(text), restored: () => void received.push('restored') }
      await client.subscribe('plain', listener)
      await client.subscribeSharded?.(`${key}sharded`, listener)
    }
    await body(clients)
  } finally {
    for (const { client, dispose } of clients) {
      await client.close()
      await dispose()
    }
  }
}

/** Expects every client to write to the key's current owner and to receive its messages. */
async function expectAllRecovered(key: string, clients: readonly Connection[]): Promise<void> {
  const waitForRecovery = async ({ name, client, received }: Connection) => {
    const set = () => client.command(['SET', key, 'x'], key).then(Boolean, () => false)
    await until(set, { description: `${name} can write`, timeoutMs: 15_000 })
    await until(() => received.includes('restored'), { description: `${name} has resubscribed`, timeoutMs: 20_000 })
  }
  await Promise.all(clients.map(waitForRecovery))
  const owner = cluster.on(await cluster.servers.getOwner(key))
  // The restored subscription may have been the regular channel.
  const count = async () => (await owner.command('PUBSUB', 'SHARDNUMSUB', `${key}sharded`))[1]
  await until(async () => (await count()) === clients.length, {
    description: 'all clients are subscribed to the sharded channel',
    timeoutMs: 20_000,
  })
  await owner.command('SPUBLISH', `${key}sharded`, 'sharded')
  await owner.command('PUBLISH', 'plain', 'plain')
  await until(() => clients.every(({ received }) => received.includes('sharded') && received.includes('plain')))
  expect(clients.map(({ client }) => client.isUp)).not.toContain(false)
}

test('commands and subscriptions of all libraries survive the loss of a primary', async () => {
  const key = '{k}'
  await withAllClients(key, async (clients) => {
    await Promise.all(cluster.servers.nodes.map((node) => node.command('CONFIG', 'SET', 'cluster-node-timeout', 1_000)))
    await (await cluster.servers.getOwner(key)).kill()
    await expectAllRecovered(key, clients)
  })
})

test('commands and subscriptions of all libraries follow a slot migration', async () => {
  const key = '{k}'
  await withAllClients(key, async (clients) => {
    const owner = await cluster.servers.getOwner(key)
    const other = (await cluster.servers.primaries()).find((node) => node !== owner)
    if (other) await cluster.servers.migrateSlot(key, other)
    await expectAllRecovered(key, clients)
  })
})
