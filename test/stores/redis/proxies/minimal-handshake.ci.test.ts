import { randomUUID } from 'node:crypto'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { RawClient } from '../../../support/clients/libraries.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { useRedis } from '../../../support/servers/redis.js'
import { TWEMPROXY, useShardingProxy, useShards } from '../../../support/servers/shards.js'
import { NO_TWEMPROXY, startTwemproxy } from '../../../support/servers/twemproxy.js'
import { settles } from '../../../support/util/settles.js'
import { eventually, until } from '../../../support/util/until.js'
import { acquireAtOnce, CI_LIBRARIES, createNames, findFreeNames, getClientLibrary } from './applications.js'

/** The application's client has a minimal handshake, so it may be behind a proxy that closes the connection on a command without a key. */

const makeLocksmith = useLocksmiths()

async function connectClient(id: string, target: { readonly port: number }): Promise<RawClient> {
  const { raw, dispose } = await getClientLibrary(id, 'minimal').connect(target.port)
  onTestFinished(dispose)
  return raw
}

describe('behind twemproxy', () => {
  const proxy = useShardingProxy(TWEMPROXY, useShards())

  test.each(CI_LIBRARIES)('%s acquires exclusive locks, and keeps its connection', async (id) => {
    const client = await connectClient(id, proxy)
    const names = createNames('order')
    await acquireAtOnce(makeLocksmith({ client }), names)

    expect(await findFreeNames(makeLocksmith({ url: proxy.url }), names)).toEqual([])
    expect(await settles(client.incr('counter'))).toBe(1)
  })
})

describe('behind twemproxy with redis_db', () => {
  const shards = useShards()

  test.for(CI_LIBRARIES)('%s shares its locks with a URL', async (id, { skip }) => {
    skip(NO_TWEMPROXY !== undefined, NO_TWEMPROXY)
    const proxy = await startTwemproxy(shards, { redis_db: 3 })
    onTestFinished(() => proxy.close())
    const names = createNames('order')
    await acquireAtOnce(makeLocksmith({ client: await connectClient(id, proxy) }), names)

    expect(await findFreeNames(makeLocksmith({ url: `redis://127.0.0.1:${proxy.port}` }), names)).toEqual([])
  })
})

describe('on a single server', () => {
  const redis = useRedis()

  test.each(CI_LIBRARIES)('%s keeps its locks in the database that it had selected at first', async (id) => {
    const client = await connectClient(id, redis)
    await client.select(2)
    const locksmith = makeLocksmith({ client })
    await locksmith.acquire('before')
    await client.select(3)
    await locksmith.acquire('after')

    expect(await findFreeNames(makeLocksmith({ url: `${redis.url}/2` }), ['before', 'after'])).toEqual([])
  })

  test.for(CI_LIBRARIES)('%s also does if the server accepts no writes at its first request', async (id) => {
    await makeLocksmith({ url: redis.url }).acquire('report')
    const client = await connectClient(id, redis)
    const locksmith = makeLocksmith({ client })
    await redis.command('CONFIG', 'SET', 'min-replicas-to-write', '1')
    const { held } = await locksmith.query({ name: 'report' }).finally(() => redis.command('CONFIG', 'SET', 'min-replicas-to-write', '0'))
    expect(held).toHaveLength(1)

    await client.select(3)
    expect(await locksmith.tryAcquire('report')).toBeNull()
  })

  test.each(CI_LIBRARIES)('%s also does if the server accepts no more connections at its first request', async (id) => {
    const client = await connectClient(id, redis)
    await client.select(2)
    const locksmith = makeLocksmith({ client })
    const countRejections = async () => Number(/rejected_connections:(\d+)/.exec(await redis.command('INFO', 'stats'))?.[1])
    const earlierCount = await countRejections()
    await redis.command('CONFIG', 'SET', 'maxclients', '1')
    try {
      // The detection of twemproxy takes five connections.
      const isRejectedOften = async () => {
        await locksmith.query({ name: 'report' }).catch(() => {})
        return (await countRejections()) > earlierCount + 5
      }
      await until(isRejectedOften, { timeoutMs: 20_000 })
    } finally {
      await redis.command('CONFIG', 'SET', 'maxclients', '1000')
    }

    const name = await eventually(async () => (await locksmith.acquire(randomUUID(), { ttlMs: 600_000 })).name, { timeoutMs: 20_000 })
    const { held } = await eventually(() => makeLocksmith({ url: `${redis.url}/2` }).query({ name }), { timeoutMs: 20_000 })
    expect(held).toHaveLength(1)
  })

  test.each(CI_LIBRARIES)('%s lists the locks, and writes nothing for that', async (id) => {
    // A running holder would write when it verifies its lock.
    const holder = makeLocksmith({ url: redis.url })
    await holder.acquire('report', { owner: 'run', ttlMs: 600_000 })
    await holder.close()
    const countWrites = async () => /rdb_changes_since_last_save:(\d+)/.exec(await redis.command('INFO', 'persistence'))?.[1]
    const before = await countWrites()

    const { held } = await makeLocksmith({ client: await connectClient(id, redis) }).query()
    expect([held.map(({ name }) => name), await countWrites()]).toEqual([['report'], before])
  })
})
