import { createRequire } from 'node:module'
import { inspect, promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import halocksmith, { type HalocksmithOptions, type LockOptionError } from '../../src/index.js'
import { connectNodeRedis } from '../support/clients/libraries.js'
import { getRejection, waitForWaiters } from '../support/locksmiths.js'
import { expectOptionError } from '../support/option-error.js'
import { useRedis } from '../support/servers/redis.js'
import { settles } from '../support/util/settles.js'
import { until } from '../support/util/until.js'
import { useLegacy } from '../support/v2/legacy.js'

/** Every form of options that halocksmith 2 accepted: each keeps the defaults and provides mutual exclusion. */

const redis = useRedis()
const createLock = useLegacy(redis)
const require = createRequire(import.meta.url)

const getOptionError = (options: unknown): LockOptionError => expectOptionError(() => halocksmith(options as HalocksmithOptions))

describe('the form', () => {
  const address = () => `${redis.host}:${redis.port}`
  const FORMS: Record<string, () => any> = {
    "'host:port'": address,
    "':port'": () => `:${redis.port}`,
    "'port'": () => `${redis.port}`,
    'a port': () => redis.port,
    "['host:port']": () => [address()],
    '[port]': () => [redis.port],
    '[{ host, port }]': () => [{ host: redis.host, port: redis.port }],
    "{ 0: 'host:port' }": () => ({ 0: address() }),
    '{ 0: port }': () => ({ 0: redis.port }),
    '{ host, port }': () => ({ host: redis.host, port: redis.port }),
    '{ port } as a string': () => ({ port: `${redis.port}` }),
    '{ host, port } as strings': () => ({ host: redis.host, port: `${redis.port}` }),
    "{ nodes: ['host:port'] }": () => ({ nodes: [address()] }),
    "{ nodes: 'host:port' }": () => ({ nodes: address() }),
    '{ nodes: port }': () => ({ nodes: redis.port }),
    'a URL': () => redis.url,
    '{ nodes: [a URL] }': () => ({ nodes: [redis.url] }),
    '{ url }': () => ({ url: redis.url }),
    '{ socket }': () => ({ socket: { host: redis.host, port: redis.port } }),
  }

  test.each(Object.keys(FORMS))('%s keeps the default prefix and timeout, and excludes other holders', async (form) => {
    const lock = halocksmith(FORMS[form]!())
    const release = await lock('k')
    expect(await redis.keys()).toEqual(['__halocksmith:k', '__halocksmith:{k}'])
    const { held } = await lock.locksmith.query({ name: 'k' })
    expect(held[0]?.expiresInMs).toBeGreaterThan(110_000)
    expect(held[0]?.expiresInMs).toBeLessThanOrEqual(120_000)
    const other = createLock({ retries: 0 })
    expect((await getRejection(other('k'))).message).toBe('maximum retries hit while aquiring lock for: k')
    await release()
    await (await other('k'))()
    await lock.close()
  })

  test.each([
    [true, 'options'],
    [() => {}, 'options'],
    [[], 'nodes'],
    [['a:1', 'a:1'], 'nodes'],
    [{ nodes: [] }, 'nodes'],
    [{ nodes: ['a:1', 'a:1'] }, 'nodes'],
    [{ 0: 'a:1', 1: 'a:1' }, 'nodes'],
    [70_000, 'port'],
    ['x:y:z', 'node'],
    [{ host: '' }, 'node.host'],
    [{ url: 'http://x' }, 'url'],
    [{ prefix: 5 }, 'prefix'],
    [{ redisClient: {} }, 'client'],
  ])('%j is rejected with the option name %s', (options, option) => {
    expect(getOptionError(options).option).toBe(option)
  })
})

describe('numeric options', () => {
  test.each([
    ...[0, -1, '2m', '', Number.NaN, null, true].map((value): [string, unknown] => ['timeout', value]),
    ...[-1, 1.5, 'x', Number.NaN, null].map((value): [string, unknown] => ['retries', value]),
    ...['', Number.NaN, null, Number.POSITIVE_INFINITY].map((value): [string, unknown] => ['retryTimeout', value]),
  ])('%s: %j is rejected, and the error shows the value', (option, value) => {
    const error = getOptionError({ [option]: value })
    expect(error.option).toBe(option)
    expect(error.message).toContain(`got ${typeof value === 'string' ? JSON.stringify(value) : value}`)
  })

  test.each([0.0001, 0.019, Number.POSITIVE_INFINITY, 1e9])(
    'timeout: %d is rejected because the resulting lease is out of range',
    (timeout) => {
      expect(getOptionError({ timeout }).message).toContain('timeout × 1000')
    },
  )
})

test('accepts numeric strings, as read from environment variables', async () => {
  const lock = createLock({ timeout: '50', retries: '0', retryTimeout: '1000' } as any)
  await lock('k')
  const { held } = await lock.locksmith.query({ name: 'k' })
  expect(held[0]?.expiresInMs).toBeLessThanOrEqual(50_000)
  expect((await getRejection(lock('k'))).message).toBe('maximum retries hit while aquiring lock for: k')
})

describe('an options object', () => {
  test('is not mutated, may be frozen, and can be reused', async () => {
    const options = Object.freeze({
      nodes: Object.freeze([redis.port]) as number[],
      prefix: 'mine:',
      timeout: 50,
      retries: 0,
      retryTimeout: 5,
      database: 3,
    })
    const copy = structuredClone(options)
    const [a, b] = [createLock(options), createLock(options)]
    expect(options).toEqual(copy)
    await a('k')
    expect((await getRejection(b('k'))).message).toBe('maximum retries hit while aquiring lock for: k')
    const { held } = await b.locksmith.query({ name: 'k' })
    expect(held[0]?.expiresInMs).toBeLessThanOrEqual(50_000)
    expect(options).toEqual(copy)
  })

  test('has no effect if it is mutated later', async () => {
    const options = { nodes: [redis.port], prefix: 'mine:', retries: 0 }
    const lock = createLock(options)
    Object.assign(options, { prefix: 'yours:', nodes: [1] })
    await lock('k')
    expect(await redis.keys()).toEqual(['mine:k', 'mine:{k}'])
  })
})

describe('node-redis options', () => {
  test.each([{ db: 5 }, { database: 5 }])('%j selects the database', async (options) => {
    await createLock(options)('k')
    expect(await redis.keys()).toEqual([])
    const client = await redis.connect()
    await client.command('SELECT', 5)
    expect(await client.command('EXISTS', '__halocksmith:{k}')).toBe(1)
  })

  test('name appears in CLIENT LIST', async () => {
    await createLock({ name: 'my-app' })('k')
    expect((await redis.clientList()).map(({ name }) => name)).toContain('my-app')
  })

  describe('the password', () => {
    const protectedRedis = useRedis({ password: 'secret-1' })

    test('authenticates with a server that requires one', async () => {
      const { host, port, url } = protectedRedis
      const accepted = [{ password: 'secret-1' }, { auth_pass: 'secret-1' }, { username: 'default', password: 'secret-1' }]
      for (const options of [...accepted.map((credentials) => ({ host, port, ...credentials })), { url }]) {
        const lock = halocksmith(options)
        await (await lock('k'))()
        await lock.close()
      }
    })

    test.each([{}, { password: 'wrong-2' }, { auth_pass: 'wrong-2' }])(
      'fails immediately if wrong, and appears in no error: %j',
      async (options) => {
        const lock = halocksmith({ host: protectedRedis.host, port: protectedRedis.port, ...options })
        // The call must not wait the 100 seconds that it would wait for a busy lock.
        const error = await settles(getRejection(lock('k')))
        expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k' })
        expect(error.message).toMatch(/NOAUTH|WRONGPASS/)
        expect(inspect(error, { depth: 9, showHidden: true })).not.toMatch(/secret-1|wrong-2/)
        await lock.close()
      },
    )
  })
})

describe('redisClient', () => {
  interface ExternalClient {
    readonly client: any
    ping(): Promise<unknown>
    end(): unknown
  }

  /** Creates a callback-style client. */
  const createCallbackClient = (module: string, ...endArgs: unknown[]): ExternalClient => {
    const client = require(module).createClient(redis.port, redis.host)
    client.on('error', () => {})
    return { client, ping: () => promisify(client.ping).call(client), end: () => client.end(...endArgs) }
  }

  const LIBRARIES: Record<string, () => Promise<ExternalClient>> = {
    'redis 6': async () => {
      const client = await connectNodeRedis('redis-6', { socket: { host: redis.host, port: redis.port } })
      return { client, ping: () => client.ping(), end: () => client.destroy() }
    },
    'ioredis 6': async () => {
      const client = new (require('ioredis-6').Redis)({ host: redis.host, port: redis.port })
      return { client, ping: () => client.ping(), end: () => client.disconnect() }
    },
    'redis 3': async () => createCallbackClient('redis-3', false),
    'redis 0.7': async () => createCallbackClient('redis-07'),
  }

  test.each(Object.keys(LIBRARIES))('from %s is used and never closed', async (library) => {
    const { client, ping, end } = await LIBRARIES[library]!()
    try {
      // With a client, `nodes` is ignored.
      const lock = halocksmith({ redisClient: client, nodes: ['127.0.0.1:1'], timeout: 5 })
      const other = createLock({ retries: 0 })
      const release = await lock('k')
      expect((await getRejection(other('k'))).message).toBe('maximum retries hit while aquiring lock for: k')
      const waiting = lock('k')
      await waitForWaiters(other.locksmith, 'k')
      await release()
      await (await waiting)()
      await Promise.all([lock.close(), other.close()])
      expect(await ping()).toBeTruthy()
      await until(async () => (await redis.command('PUBSUB', 'CHANNELS', '*')).length === 0, {
        description: 'the locksmith has unsubscribed',
      })
    } finally {
      end()
    }
  })
})
