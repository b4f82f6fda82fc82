import { createRequire } from 'node:module'
import { afterEach, describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith, onLockEvent } from '../../../../src/index.js'
import type { RawClient } from '../../../support/clients/libraries.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** External clients: their configuration, and changes that the owner makes after creating them. */

const require = createRequire(import.meta.url)
const PASSWORD = 'a secret of this test'
const cleanups: (() => unknown)[] = []

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
})

function ioredis(module: string, options: object): RawClient {
  const client = new (require(module).Redis)(options).on('error', () => {})
  cleanups.push(() => client.disconnect())
  return client
}

async function nodeRedis(module: string, port: number): Promise<RawClient> {
  const client = require(module).createClient({ socket: { port }, RESP: 2, disableClientInfo: true })
  client.on('error', () => {})
  cleanups.push(() => client.disconnect())
  await client.connect()
  return client
}

function open(client: RawClient): Locksmith {
  const locksmith = createLocksmith({ client })
  cleanups.push(() => locksmith.close())
  return locksmith
}

/** Collects warnings from both lock events and the process's `warning` event until the test ends. */
function collectWarnings() {
  const warnings = { events: [] as string[], process: [] as string[] }
  const stop = onLockEvent('halocksmith:warning', ({ code, message }) => void warnings.events.push(`${code}: ${message}`))
  const onWarning = ({ code, message }: Error & { code?: string }): void => void warnings.process.push(`${code}: ${message}`)
  process.on('warning', onWarning)
  cleanups.push(stop, () => process.off('warning', onWarning))
  return warnings
}

describe('the library’s keyPrefix option', () => {
  const redis = useRedis()

  test.each(['ioredis-6', 'ioredis-5', 'iovalkey'])('%s: query() lists each lock once', async (module) => {
    const locksmith = createLocksmith({ client: ioredis(module, { port: redis.port, keyPrefix: 'app[1]:' }), onWarning: () => {} })
    await locksmith.acquire(['invoice:1', 'order:1'])
    expect((await locksmith.query()).held).toHaveLength(2)
    expect((await locksmith.query({ prefix: 'order:' })).held).toMatchObject([{ name: 'order:1' }])
    await locksmith.close()
  })

  test.each(['ioredis-6', 'ioredis-5', 'iovalkey'])('%s: each locksmith warns once, through both channels', async (module) => {
    const warnings = collectWarnings()
    const client = ioredis(module, { port: redis.port, keyPrefix: 'app:' })
    for (const count of [1, 2]) {
      const locksmith = open(client)
      await (await locksmith.acquire('a')).release()
      await (await locksmith.acquire('b')).release()
      await until(() => warnings.process.length >= count)
      expect(warnings.events).toEqual(Array(count).fill(expect.stringMatching(/^KEY_PREFIX: .*"app:"/)))
      expect(warnings.process).toEqual(Array(count).fill(expect.stringMatching(/^HALOCKSMITH_KEY_PREFIX: .*"app:"/)))
    }
  })
})

describe('a client that authenticated after it was created', () => {
  const redis = useRedis({ password: PASSWORD })

  const LOGINS: Record<string, () => Promise<RawClient>> = {
    'ioredis 5': async () => {
      const client = ioredis('ioredis-5', { port: redis.port, enableReadyCheck: false })
      await client.auth(PASSWORD)
      return client
    },
    'redis 6': async () => {
      const client = await nodeRedis('redis-6', redis.port)
      await client.auth({ password: PASSWORD })
      return client
    },
    'redis 4': async () => {
      const client = await nodeRedis('redis-4', redis.port)
      await client.auth({ password: PASSWORD })
      return client
    },
    'redis 3': async () => {
      const client = require('redis-3')
        .createClient(redis.port)
        .on('error', () => {})
      cleanups.push(() => client.end(false))
      await new Promise((resolve) => client.auth(PASSWORD, resolve))
      return client
    },
  }

  test.each(Object.entries(LOGINS))('%s: acquires locks and grants waiters', async (library, connect) => {
    const warnings = collectWarnings()
    const locksmith = open(await connect())
    const other = createLocksmith({ url: redis.url, redis: { password: PASSWORD } })
    cleanups.push(() => other.close())
    const lock = await other.acquire('a')
    const waiting = locksmith.acquire('a')
    await until(async () => (await other.query({ name: 'a' })).pending.length === 1)
    await lock.release()
    await (await waiting).release()
    // redis 3 authenticates duplicates with the most recent credentials.
    const expected = library === 'redis 3' ? [] : [expect.stringMatching(/^NO_CHANNEL_RIGHT: .*Pass the current ones in its options/)]
    expect(warnings.events).toEqual(expected)
    expect(warnings.events.join()).not.toContain(PASSWORD)
  })

  test('a fallback connection that fails to authenticate does not replace a connection that its owner blocks', async () => {
    const client = (await LOGINS['ioredis 5']?.()) as RawClient
    const locksmith = open(client)
    const lock = await locksmith.acquire('a')
    const countAuthErrors = async () => Number(/^errorstat_NOAUTH:count=(\d+)/m.exec(await redis.command('INFO', 'errorstats'))?.[1])
    const before = await countAuthErrors()
    const job = client.blpop('jobs', 0)
    const renewal = lock.extend()
    await until(async () => (await countAuthErrors()) > before)
    await redis.command('RPUSH', 'jobs', 'job')
    await job
    await renewal
    expect(await lock.release()).toEqual({ released: true })
  })
})
