import { createRequire } from 'node:module'
import { describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { MemoryStore } from '../../../src/store/memory/memory-store.js'
import { toRedisClient } from '../../../src/store/redis/clients/detect.js'
import type { RedisSettings } from '../../../src/store/redis/options/redis-options.js'
import { TestStore } from '../../../src/testing/index.js'
import { type HalocksmithOptions, resolveV2Options } from '../../../src/v2/options.js'
import { FakeClient } from '../../support/clients/fake-client.js'
import { createIoredis, createNodeRedis, SILENT_ADDRESS, SUPPORTED_CLIENTS, useSilentServer } from '../../support/clients/unconnected.js'
import { expectOptionError } from '../../support/option-error.js'

/** Resolution of options that have a client or store in the wrong position. No test opens a connection. */

const require = createRequire(import.meta.url)
useSilentServer()

const resolve = (options: unknown) => resolveLocksmithOptions(ALL_STORES, options as LocksmithOptions).storeConfig.settings
const resolveClient = (options: unknown) => (resolve(options) as RedisSettings).client
const resolveServers = (options: unknown) => (resolve(options) as RedisSettings).servers?.nodes.map(({ label }) => label)

const POSITIONS: [string, (value: unknown) => unknown][] = [
  ['the options', (value) => value],
  ['redis', (value) => ({ redis: value })],
  ['url', (value) => ({ url: value })],
  ['nodes', (value) => ({ nodes: value })],
  ['the only element of nodes', (value) => ({ nodes: [value] })],
  ['client', (value) => ({ client: value })],
  ['store', (value) => ({ store: value })],
]

describe('accepts a client in any position', () => {
  const glide = { customCommand: async () => 'PONG', isClosed: false, config: {}, constructor: { createClient() {} } }
  const clients = [
    ...SUPPORTED_CLIENTS,
    ['GLIDE', () => glide, 'glide'],
    ['an adapter', () => toRedisClient(createNodeRedis('redis-6')), ''],
  ] as typeof SUPPORTED_CLIENTS

  test.each(clients)('%s', (_, create) => {
    const client = create()
    for (const [, toOptions] of POSITIONS) expect(resolveClient(toOptions(client))).toBe(client)
  })

  test('keeps the sibling options', () => {
    const client = createNodeRedis('redis-6')
    expect(resolve({ redis: client, prefix: 'p:', batchLimit: 5 })).toMatchObject({ client, prefix: 'p:', batchLimit: 5 })
    class Settings {
      redis = client
      get prefix() {
        return 'p:'
      }
    }
    expect(resolve(new Settings())).toMatchObject({ client, prefix: 'p:' })
  })
})

describe('accepts a store in any position', () => {
  test.each([
    ['a MemoryStore', new MemoryStore()],
    ['a TestStore', new TestStore()],
  ])('%s', (_, store) => {
    for (const [, toOptions] of POSITIONS) expect(resolve(toOptions(store))).toBe(store)
    expect(expectOptionError(() => resolve({ client: store, prefix: 'p:' })).option).toBe('prefix')
  })
})

describe('rejects a client combined with other servers, and suggests the fix', () => {
  test.each<[string, (client: unknown) => object, RegExp]>([
    ['nodes', (client) => ({ nodes: [client, 'host:6379'] }), /only addresses, but contains a client: pass a single one as client/],
    ['nodes', (client) => ({ nodes: [client, client, client] }), /only addresses, but contains a client/],
    ['sentinels', (client) => ({ sentinels: [client] }), /is a client: use the client option/],
    ['redis', (client) => ({ redis: client, url: 'host:1' }), /is a client and cannot be combined with url/],
    ['redis', (client) => ({ redis: client, sentinels: ['host:1'] }), /combined with sentinels/],
    ['redis', (client) => ({ redis: client, client }), /combined with client/],
    ['store', (client) => ({ store: client, nodes: ['host:1'] }), /combined with nodes/],
    ['connection', (client) => ({ connection: client }), /is a client: use the client option/],
    ['redisClient', (client) => ({ redisClient: client }), /is a client: use the client option/],
    ['redis.client', (client) => ({ redis: { client } }), /is a client: use the top-level client option/],
    ['redis.useValue', (client) => ({ redis: { provide: 'REDIS', useValue: client } }), /is a client: use the top-level client option/],
    ['useValue', (client) => ({ provide: 'REDIS', useValue: client }), /is a client: use the client option/],
    ['client', (client) => ({ client: [client, client] }), /is an array: pass one client, or the addresses of several servers as nodes/],
  ])('%s: %s', (option, toOptions, expected) => {
    for (const client of [createNodeRedis('redis-6'), createIoredis('ioredis-6')]) {
      const error = expectOptionError(() => {
        const settings = resolve(toOptions(client)) as RedisSettings
        toRedisClient(settings.client)
      })
      expect(error.option).toBe(option)
      expect(error.message).toMatch(expected)
    }
  })

  test('names the property of a wrapper object that holds the client', () => {
    const provider = { provide: 'REDIS', useValue: createNodeRedis('redis-6') }
    expect(expectOptionError(() => toRedisClient(provider)).message).toContain(
      'is not a client, but contains one: pass its property useValue',
    )
  })
})

describe('rejects values that are related to a client but are not clients', () => {
  const connecting = async () => createNodeRedis('redis-6')
  test.each<[string, () => unknown]>([
    ['a promise', connecting],
    ['a function', () => connecting],
    ['a class', () => require('ioredis-6').Redis],
    ['a module', () => require('redis-6')],
    ['a pool', () => require('redis-6').createClientPool({ socket: SILENT_ADDRESS })],
    ['a legacy() view', () => createNodeRedis('redis-6').legacy()],
    [
      'a client of an unknown library',
      () =>
        new (class Tedis {
          command() {}
        })(),
    ],
    ['a Map', () => new Map([['url', 'host:1']])],
  ])('%s', (_, create) => {
    const value = create()
    for (const [, toOptions] of POSITIONS) expectOptionError(() => toRedisClient((resolve(toOptions(value)) as RedisSettings).client))
  })
})

describe('names the correct option for a misplaced address without revealing the address', () => {
  const address = 'redis://me:secret@host:1/2'
  test.each<[unknown, string]>([
    [address, 'use { url: … }'],
    ['not-an-address-secret', 'use { url: … }'],
    [new URL(address), 'For a URL, use the url option'],
    [{ redis: address }, 'Pass a connection string as the url option'],
    [{ redis: new URL(address) }, 'For a URL, use the url option'],
    [{ client: address }, 'Pass a connection string as the url option'],
    [{ client: new URL(address) }, 'Pass a connection string as the url option'],
    [[address], '{ nodes: […] }'],
    [6_380, 'use { nodes: [6380] }'],
    [{ client: { host: 'host', password: 'secret' } }, 'Pass connection options as the redis option'],
  ])('%j', (options, expected) => {
    const { message } = expectOptionError(() => resolve(options))
    expect(message).toContain(expected)
    expect(message).not.toContain('secret')
  })

  test('accepts a URL object in nodes as an address', () => {
    expect(resolveServers({ nodes: [new URL('redis://host:1'), 'host:2'] })).toEqual(['host:1', 'host:2'])
  })
})

describe('accepts a class instance as options', () => {
  class Connection {
    get host() {
      return 'host'
    }
    get port() {
      return 7_000
    }
    toString() {
      return 'host:7000'
    }
  }
  class Settings {
    constructor(readonly redis?: object) {}
    get url() {
      return this.redis === undefined ? 'host:7001' : undefined
    }
    validate() {}
  }

  test('with getters that specify the server', () => {
    expect(resolveServers({ redis: new Connection() })).toEqual(['host:7000'])
    expect(resolveServers({ nodes: [new Connection()] })).toEqual(['host:7000'])
    expect(resolveServers(new Settings())).toEqual(['host:7001'])
    expect(resolveServers(new Settings(new Connection()))).toEqual(['host:7000'])
  })

  test('with getters that are overridden by a URL', () => {
    expect(resolveServers({ url: 'other:1', redis: new Connection() })).toEqual(['other:1'])
    class Named extends Connection {
      url = 'redis://other:1'
    }
    expect(resolveServers({ redis: new Named() })).toEqual(['other:1'])
  })

  test.each<[string, unknown]>([
    ['db', 3],
    ['database', 3],
    ['socket', { port: 7_000 }],
  ])('but not with a getter %s beside an address, which version 3 ignores', (name, value) => {
    const inherit = (own: object) => Object.assign(Object.create({ [name]: value }), own)
    const forms = [{ url: 'host:1', redis: inherit({}) }, { redis: inherit({ host: 'host' }) }, { nodes: [inherit({ host: 'host' })] }]
    for (const options of forms) expect(expectOptionError(() => resolve(options)).option).toBe(name)
    expect(expectOptionError(() => resolveV2Options(inherit({ host: 'host' }))).option).toBe(name)
  })

  test('but not with a getter for the port or the prefix that version 3 ignores', () => {
    const inherit = (inherited: object, own: object) => Object.assign(Object.create(inherited), own)
    expect(expectOptionError(() => resolve({ redis: inherit({ port: 7_000 }, { host: 'host' }) })).option).toBe('port')
    expect(expectOptionError(() => resolve(inherit({ prefix: 'p:' }, { url: new FakeClient() }))).option).toBe('prefix')
    expect(expectOptionError(() => resolveV2Options(inherit({ prefix: 'p:' }, { host: 'host' }))).option).toBe('prefix')
    // Version 3 reads these.
    expect(resolve(inherit({ prefix: 'p:' }, { url: 'host:1' }))).toMatchObject({ prefix: 'p:' })
    const { locksmith } = resolveV2Options(inherit({ port: 7_000 }, { host: 'host' }))
    expect(JSON.stringify(locksmith)).toContain('host:7000')
  })

  test('with getters for TLS and the password beside an address', () => {
    const { servers } = resolve({ url: 'host:1', redis: Object.create({ tls: true, password: 'p' }) }) as RedisSettings
    expect(servers?.nodes[0]?.options).toMatchObject({ password: 'p', socket: { tls: true } })
  })

  test('with function properties, as in the options of other clients', () => {
    expect(resolveServers({ redis: { host: 'host', retryStrategy: () => 100 } })).toEqual(['host:6379'])
    expect(resolveServers({ url: 'host:1', redis: { retryStrategy: () => 100 } })).toEqual(['host:1'])
  })
})

test('rejects options after a client argument, but not the index that map() passes', () => {
  const create = createLocksmith as (...args: unknown[]) => unknown
  expect(expectOptionError(() => create(new FakeClient(), { prefix: 'p:' })).message).toContain('createLocksmith({ client, prefix, … })')
  expect([new MemoryStore()].map(create)).toHaveLength(1)
})

describe('the v2 API', () => {
  const resolveLocksmith = (options: unknown) => resolveV2Options(options as HalocksmithOptions).locksmith

  test.each<[string, (client: object) => unknown]>([
    ['the options', (client) => client],
    ['the only element of an array', (client) => [client]],
    ['url', (client) => ({ url: client })],
    ['nodes', (client) => ({ nodes: client })],
    ['0', (client) => ({ 0: client })],
    ['store', (client) => ({ store: client })],
  ])('uses a client passed as %s', (_, toOptions) => {
    const client = new FakeClient()
    resolveLocksmith(toOptions(client))
    expect([...client.watchers]).not.toEqual([])
  })

  test('uses a store passed as a client', async () => {
    const store = new MemoryStore()
    await using lock = await resolveLocksmith({ redisClient: store }).acquire('a')
    expect((await store.query({})).held).toMatchObject([{ name: lock.name }])
  })

  test.each<[string, (client: object) => unknown, string]>([
    ['redis', (client) => ({ redis: client }), 'redisClient'],
    ['client', (client) => ({ client }), 'Use redisClient'],
    ['ioredis', (client) => ({ ioredis: client }), 'use the redisClient option'],
    ['nodes', (client) => [client, 'host:1'], 'pass a single one as redisClient'],
  ])('rejects a client passed as %s', (option, toOptions, expected) => {
    const error = expectOptionError(() => resolveLocksmith(toOptions(createNodeRedis('redis-6'))))
    expect([error.option, error.message]).toEqual([option, expect.stringContaining(expected)])
  })
})
