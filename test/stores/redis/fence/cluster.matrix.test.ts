// Repeats test/stores/redis/fence/fence.ci.test.ts with Cluster clients.

import { createRequire } from 'node:module'
import { setTimeout as delay, setImmediate as turn } from 'node:timers/promises'
import { afterEach, describe, expect, test } from 'vitest'
import { fence } from '../../../../src/fence/index.js'
import { getFenceKey } from '../../../../src/fence/keys.js'
import { CLUSTER_LIBRARIES, type RawClient } from '../../../support/clients/libraries.js'
import { useCluster } from '../../../support/servers/cluster.js'

/** On a Cluster, a fence is stored on the node of its key, with every client library. */

const cluster = useCluster({ nodeTimeoutMs: 60_000 })
const cleanups: (() => unknown)[] = []
const require = createRequire(import.meta.url)

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
})

const nodeRedis = async (options: object): Promise<RawClient> => {
  const raw = require('redis-6').createCluster({ rootNodes: cluster.seeds.map((socket) => ({ socket })), ...options })
  cleanups.push(() => raw.destroy())
  return raw.connect()
}

const SPECIAL_KEYS = ['', '{}', '}a{', 'a{b', '{}{a}', '\0\n', 'ä}', '{{a}}b']

describe.each(CLUSTER_LIBRARIES)('$name', ({ connect, skip }) => {
  test('rejects writes of earlier holders on every node', async (context) => {
    if (skip !== undefined) context.skip(`not applicable: ${skip}`)
    const { raw, client: adapter, countListeners, dispose } = await connect(cluster.seeds)
    cleanups.push(dispose, () => adapter.close())
    const before = countListeners?.()
    const [early, later] = [fence(1, raw), fence(2, raw)]
    for (const key of [...(await cluster.getNamePerPrimary()), ...SPECIAL_KEYS]) {
      expect(await early.set(key, '1')).toBe(true)
      expect(await later.raise(key)).toBe(true)
      expect(await early.set(key, '2')).toBe(false)
      const owner = cluster.on(await cluster.servers.getOwner(key))
      expect(await owner.command('MGET', key, getFenceKey(key))).toEqual(['1', '2'])
    }
    await turn()
    expect(countListeners?.()).toBe(before)
    await expect(early.eval('return 1', ['a', 'b'], [])).rejects.toMatchObject({ replyCode: 'CROSSSLOT' })
  })
})

test('during a slot migration, a write waits until the key and its fence are on the same node', async () => {
  const raw = await nodeRedis({})
  await fence(2, raw).raise('moving')
  const [from, primaries] = [await cluster.servers.getOwner('moving'), await cluster.servers.primaries()]
  const to = primaries.find((node) => node !== from)!
  let writes: Promise<boolean[]> | undefined
  let isDone = false
  const beforeKeys = async () => {
    writes = Promise.all([1, 3].map((token) => fence(token, raw).set('moving', `${token}`))).finally(() => {
      isDone = true
    })
    await delay(300)
    expect(isDone).toBe(false)
  }
  await cluster.servers.migrateSlot('moving', to, { beforeKeys })
  expect(await writes).toEqual([false, true])
  expect(await cluster.on(to).command('MGET', 'moving', getFenceKey('moving'))).toEqual(['3', '3'])
})

describe('a key prefix', () => {
  const ioredis = (module: string) => async (options: object) => {
    const raw = new (require(module).Cluster)(cluster.seeds, options)
    cleanups.push(() => raw.disconnect())
    await new Promise((resolve) => raw.once('ready', resolve))
    return raw
  }

  test.each<[string, (options: object) => Promise<RawClient>, object]>([
    ['redis 6', nodeRedis, { keyPrefix: 'p:' }],
    ['ioredis 6', ioredis('ioredis-6'), { keyPrefix: 'p:' }],
    ['ioredis 6 (in redisOptions)', ioredis('ioredis-6'), { redisOptions: { keyPrefix: 'p:' } }],
    ['ioredis 5', ioredis('ioredis-5'), { keyPrefix: 'p:' }],
    ['ioredis 5 (in redisOptions)', ioredis('ioredis-5'), { redisOptions: { keyPrefix: 'p:' } }],
    ['iovalkey', ioredis('iovalkey'), { keyPrefix: 'p:' }],
  ])('of %s is applied to keys as in the library’s own commands', async (_, connect, options) => {
    const raw = await connect(options)
    for (const key of ['a', 'b', 'c', '{d}']) {
      expect(await fence(2, raw).set(key, '1')).toBe(true)
      expect(await fence(1, raw).set(key, '2')).toBe(false)
      expect(await raw.get(key)).toBe('1')
      const owner = cluster.on(await cluster.servers.getOwner(`p:${key}`))
      expect(await owner.command('MGET', `p:${key}`, getFenceKey(`p:${key}`))).toEqual(['1', '2'])
    }
  })
})
