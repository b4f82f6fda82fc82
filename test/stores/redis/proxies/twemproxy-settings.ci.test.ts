import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { waitForWaiters } from '../../../support/locksmiths.js'
import { startProxy } from '../../../support/servers/proxy.js'
import type { TestRedis } from '../../../support/servers/redis.js'
import { findShard, useShards } from '../../../support/servers/shards.js'
import { NO_TWEMPROXY, type PoolSettings, startTwemproxy, type Twemproxy } from '../../../support/servers/twemproxy.js'
import { settles } from '../../../support/util/settles.js'
import { eventually } from '../../../support/util/until.js'
import { acquireAtOnce, CI_LIBRARIES, createNames, findFreeNames, URL_OPTION, useApplications } from './applications.js'

/** The settings of twemproxy that affect locks. */

const PASSWORD = 'secret'

const connect = useApplications()

beforeEach(({ skip }) => {
  if (NO_TWEMPROXY !== undefined) skip(NO_TWEMPROXY)
})

async function start(shards: readonly TestRedis[], settings: PoolSettings): Promise<Twemproxy> {
  const proxy = await startTwemproxy(shards, settings)
  onTestFinished(() => proxy.close())
  return proxy
}

describe.each([
  { settings: { redis_db: 3 }, login: {}, database: /^db3$/ },
  // twemproxy 0.5 sends its SELECT before its AUTH and ignores the error, so with a password it stays in database 0.
  { settings: { redis_db: 3, redis_auth: PASSWORD }, login: { password: PASSWORD }, database: /^db[03]$/ },
])('with $settings', ({ settings, login, database }) => {
  const shards = useShards(login)

  test.each(CI_LIBRARIES)("%s shares its locks with a URL, in the database of the application's keys", async (id) => {
    const { port } = await start(shards, settings as PoolSettings)
    const withClient = await connect(id, 'minimal', port, login)
    const withUrl = await connect(URL_OPTION, 'minimal', port, login)

    await acquireAtOnce(withClient.locksmith, createNames('order'))
    await acquireAtOnce(withUrl.locksmith, createNames('invoice'))
    expect(await findFreeNames(withUrl.locksmith, createNames('order'))).toEqual([])
    expect(await findFreeNames(withClient.locksmith, createNames('invoice'))).toEqual([])
    await withClient.expectOwnCommandWorks()
    expect(withClient.reconnectCount).toBe(0)

    const keyspaces = await Promise.all(shards.map((shard) => shard.command('INFO', 'keyspace')))
    expect([...new Set(keyspaces.join('\n').match(/^db\d+/gm))]).toEqual([expect.stringMatching(database)])
  })
})

describe('when a server hangs', () => {
  const shards = useShards()

  async function pause(shard: TestRedis): Promise<void> {
    await shard.server.pause()
    onTestFinished(() => shard.server.resume())
  }

  test('with timeout, a waiter keeps waiting, and a release is repeated', async () => {
    const relay = await startProxy(await start(shards, { timeout: 300 }))
    const [holder, waiter] = [await connect('redis 6', 'minimal', relay.port), await connect(URL_OPTION, 'minimal', relay.port)]
    const lock = await holder.locksmith.acquire('report')
    const nextLock = waiter.locksmith.acquire('report')
    await waitForWaiters(holder.locksmith, 'report')
    const shard = await findShard(shards, 'report')

    await pause(shard)
    const requestCounts = new Map<number, number>()
    relay.onCommand('EVALSHA', ({ connectionId }) => {
      requestCounts.set(connectionId, (requestCounts.get(connectionId) ?? 0) + 1)
      return 'pass'
    })
    const release = lock.release()
    const haveBothRepeated = () => expect([...requestCounts.values()].filter((count) => count >= 2)).toHaveLength(2)
    await Promise.race([nextLock, eventually(haveBothRepeated, { timeoutMs: 15_000 })])
    shard.server.resume()

    await settles(release)
    expect((await settles(nextLock)).fencingToken).toBeGreaterThan(lock.fencingToken)
  })

  // The manual warns of this. No client can tell that another server has taken over the name.
  test('with auto_eject_hosts, its held locks are granted again, and their holders learn of it when they renew', async () => {
    const { port } = await start(shards, { timeout: 300, auto_eject_hosts: true, server_failure_limit: 1, server_retry_timeout: 600_000 })
    const [holder, other] = [await connect(URL_OPTION, 'minimal', port), await connect(URL_OPTION, 'minimal', port)]
    const lock = await holder.locksmith.acquire('report', { ttlMs: 600_000 })

    await pause(await findShard(shards, 'report'))
    const secondLock = await settles(other.locksmith.acquire('report', { waitMs: 10_000 }))
    expect(secondLock.fencingToken).toBeGreaterThan(lock.fencingToken)
    await expect(lock.extend()).rejects.toMatchObject({ code: 'LOCK_LOST' })
  })
})
