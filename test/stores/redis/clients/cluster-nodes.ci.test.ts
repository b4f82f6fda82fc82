import { describe, expect, onTestFinished, test } from 'vitest'
import { startRedis } from '../../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type LocksmithOptions } from '../../../../src/index.js'
import type { ClientError } from '../../../../src/store/redis/clients/client.js'
import { slotOf } from '../../../../src/store/redis/clients/shared/cluster/cluster-map.js'
import { CLUSTER_LIBRARIES, getLibrary, REPRESENTATIVE_CLUSTER_LIBRARIES } from '../../../support/clients/libraries.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { reservePort } from '../../../support/servers/server-setup.js'
import { until } from '../../../support/util/until.js'

/** Cluster-specific parts of the client adapter contract: routing by key, listing primaries, and channels that follow their slots. */

// No node fails in these tests. The long timeout keeps a busy machine from triggering a failover.
const cluster = useCluster({ nodeTimeoutMs: 60_000 })

test.each(['redis 6', 'ioredis 6', 'GLIDE'])('query() lists the locks of all shards, with %s', async (name) => {
  const { raw, dispose } = await getLibrary(CLUSTER_LIBRARIES, name).connect(cluster.seeds)
  onTestFinished(dispose)
  const locksmith = createLocksmith({ client: raw } as LocksmithOptions)
  onTestFinished(() => locksmith.close())
  const names = Array.from({ length: 30 }, (_, i) => `lock${i}`).sort()
  await Promise.all(names.map((lockName) => locksmith.acquire(lockName)))
  expect((await locksmith.query()).held.map((lock) => lock.name).sort()).toEqual(names)
})

describe.each(REPRESENTATIVE_CLUSTER_LIBRARIES)('$name', (library) => {
  const open = async () => {
    const connection = await library.connect(cluster.seeds)
    await until(() => connection.client.isUp, { description: 'the client is up' })
    return connection
  }

  test('routes a command to the node that owns its key', async () => {
    const { client, dispose } = await open()
    const keys = Array.from({ length: 50 }, (_, i) => `key${i}`)
    const { calls } = await cluster.countCommands(() => Promise.all(keys.map((key) => client.command(['SET', key, 'x'], key))))
    expect(calls.set).toBe(50)
    await client.close()
    await dispose()
  })

  test('primaries() covers all keys', async () => {
    const { client, dispose } = await open()
    for (let i = 0; i < 50; i++) await client.command(['SET', `key${i}`, 'x'], `key${i}`)
    const primaries = (await client.primaries?.()) ?? []
    const sizes = await Promise.all(primaries.map((send) => send(['DBSIZE'])))
    expect(sizes).toHaveLength(3)
    expect(sizes.map(Number).reduce((sum, size) => sum + size)).toBe(50)
    await client.close()
    await dispose()
  })

  test('a sharded subscription follows its slot to another node, until unsubscribed', async () => {
    const { client, dispose } = await open()
    const received: string[] = []
    const channel = 'channel{moves}'
    const listener = { message: (payload: string) => void received.push(payload), restored: () => void received.push('restored') }
    const unsubscribe = await client.subscribeSharded?.(channel, listener)
    expect(await client.command(['SPUBLISH', channel, '1'], channel)).toBe(1)
    await until(() => received.length === 1)
    const from = await cluster.servers.getOwner('{moves}')
    const to = (await cluster.servers.primaries()).find((node) => node !== from) as typeof from
    await cluster.servers.migrateSlot('{moves}', to)
    // Sending a command to the slot makes the client discover the new owner.
    await client.command(['GET', '{moves}'], '{moves}')
    await until(() => received.includes('restored'), { description: 'the subscription is restored' })
    expect(await cluster.on(to).command('SPUBLISH', channel, '2')).toBe(1)
    await until(() => received.includes('2'))
    expect(received).toEqual(['1', 'restored', '2'])
    await unsubscribe?.()
    expect(await cluster.on(to).command('SPUBLISH', channel, '3')).toBe(0)
    await client.close()
    await dispose()
  })

  test('rejects a sharded subscription with CLOSED after close()', async () => {
    const { client, dispose } = await open()
    await client.close()
    const error = await client.subscribeSharded?.('c', { message: () => {}, restored: () => {} }).catch((reason: ClientError) => reason)
    expect(error).toMatchObject({ code: 'CLOSED' })
    await dispose()
  })
})

test('computes the same hash slots as the server', async () => {
  const keys = ['', 'key', '{tag}rest', 'a{}b{c}', 'a{b', 'a}b{c}d{e}', '{}', 'ünï{cödé}🔒', '123456789']
  const [redis] = await cluster.primaries()
  for (const key of keys) expect([key, slotOf(key)]).toEqual([key, await redis?.command('CLUSTER', 'KEYSLOT', key)])
})

test('a node without slots is named as the cause', async () => {
  const server = await startRedis({ args: ['--cluster-enabled', 'yes', '--cluster-port', `${await reservePort()}`] })
  onTestFinished(() => server.stop())
  await using locksmith = createLocksmith({ nodes: [server.port] })
  await expect(locksmith.tryAcquire('k')).rejects.toThrow('the Cluster has no slots')
})
