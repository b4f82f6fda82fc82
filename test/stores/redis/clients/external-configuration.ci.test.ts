import { createRequire } from 'node:module'
import { afterEach, describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith, onLockEvent } from '../../../../src/index.js'
import type { RawClient } from '../../../support/clients/libraries.js'
import { getRejection } from '../../../support/locksmiths.js'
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
    const client = ioredis(module, { port: redis.port, keyPrefix: 'app[1]:' })
    const locksmith = createLocksmith({ client, prefix: 'locks:', onWarning: () => {} })
    await locksmith.acquire(['invoice:1', 'order:1'])
    expect((await locksmith.query()).held).toHaveLength(2)
    expect((await locksmith.query({ prefix: 'order:' })).held).toMatchObject([{ name: 'order:1' }])
    await locksmith.close()
  })

  test.each(['ioredis-6', 'ioredis-5'])('%s: each locksmith warns once, through both channels', async (module) => {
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

  test('redis 3 keeps the credentials, so it acquires locks', async () => {
    const lock = await open(await LOGINS['redis 3']?.()).acquire('a')
    expect(await lock.release()).toEqual({ released: true })
  })

  test.each(['ioredis 5', 'redis 6', 'redis 4'])('%s does not, so a request fails and names the options', async (library) => {
    const error = await getRejection(open(await LOGINS[library]?.()).tryAcquire('a'))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/the options of the client: NOAUTH/) })
    expect(error.message).not.toContain(PASSWORD)
  })
})
