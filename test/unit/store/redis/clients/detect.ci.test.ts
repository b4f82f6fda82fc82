import { createRequire } from 'node:module'
import { describe, expect, test } from 'vitest'
import { LockOptionError } from '../../../../../src/errors.js'
import { findIgnoredKeyPrefix, toSharedClient } from '../../../../../src/store/redis/clients/detect.js'
import { toRedisClient } from '../../../../../src/store/redis/clients/index.js'
import type { RawClient } from '../../../../support/clients/libraries.js'
import {
  createIoredis,
  createIoredisCluster,
  createLegacyClient,
  createNodeRedis,
  SILENT_ADDRESS,
  SUPPORTED_CLIENTS,
  useSilentServer,
} from '../../../../support/clients/unconnected.js'

const require = createRequire(import.meta.url)
useSilentServer()

test.each(SUPPORTED_CLIENTS)('%s', async (_, create, library) => {
  const adapter = toRedisClient(create())
  expect(adapter).toMatchObject({ library, isUp: false, warnings: [] })
  await adapter.close()
})

test('haredis, before it has defined its command methods', async ({ skip }) => {
  if (Number(process.versions.node.split('.')[0]) >= 23) skip('not applicable: haredis calls util.isArray, which Node.js has removed')
  const adapter = toRedisClient(createLegacyClient('haredis', { log_level: 0 }))
  expect(adapter).toMatchObject({ library: 'legacy', isUp: false })
  await expect(adapter.command(['PING'])).rejects.toMatchObject({ code: 'CONNECTION' })
})

test.each([
  ['GLIDE', {}, 'glide'],
  ['GLIDE for a Cluster', { invokeScriptWithRoute: () => {} }, 'glide cluster'],
])('%s, which is connected from the start', async (_, methods, library) => {
  const client = { customCommand: async () => 'PONG', isClosed: false, ...methods }
  const adapter = toSharedClient(client)
  expect(adapter).toMatchObject({ library, isUp: true, warnings: [] })
  await adapter.close()
  // Without the class and its options, the store could not open a connection of its own.
  expect(() => toRedisClient(client)).toThrow(`wraps a ${library} client`)
})

test('returns an adapter unchanged', () => {
  const adapter = toRedisClient(createNodeRedis('redis-6'))
  expect(toRedisClient(adapter)).toBe(adapter)
})

const UNSUPPORTED: [string, () => RawClient, RegExp][] = [
  ['redis 6 pool', () => require('redis-6').createClientPool({ socket: SILENT_ADDRESS }), /node-redis pool.*pass a client of redis/],
  ['redis 5 pool', () => require('redis-5').createClientPool({ socket: SILENT_ADDRESS }), /node-redis pool.*pass a client of redis/],
  ['redis 6 legacy()', () => createNodeRedis('redis-6').legacy(), /legacy\(\) view: pass the client/],
  ['redis 5 legacy()', () => createNodeRedis('redis-5').legacy(), /legacy\(\) view: pass the client/],
  ['Bun', () => ({ send: () => {}, duplicate: () => {}, connected: false }), /Bun's RedisClient, which does not resubscribe .*: pass/],
  ['a promise', () => Promise.resolve(), /promise: await it/],
  ['the module', () => require('redis-6'), /a module/],
  [
    'options',
    () => ({ host: 'localhost' }),
    /must be a client of redis, @redis\/client, ioredis, iovalkey or @valkey\/valkey-glide; got an object/,
  ],
  ['an address', () => 'redis://localhost', /must be a client .*; got "redis:\/\/localhost"/],
  ['null', () => null, /must be a client .*; got null/],
]

test.each(UNSUPPORTED)('rejects %s', (_, create, pattern) => {
  const value = create()
  expect(() => toRedisClient(value, 'redisClient')).toThrow(LockOptionError)
  expect(() => toRedisClient(value, 'redisClient')).toThrow(pattern)
  expect(() => toRedisClient(value, 'redisClient')).toThrow(/^redisClient /)
})

describe('warnings', () => {
  test.each([
    ['ioredis 6', () => createIoredis('ioredis-6', { keyPrefix: 'app:' })],
    ['ioredis 5', () => createIoredis('ioredis-5', { keyPrefix: 'app:' })],
    ['ioredis 6 Cluster, for its nodes', () => createIoredisCluster('ioredis-6', { redisOptions: { keyPrefix: 'app:' } })],
    ['redis 3', () => createLegacyClient('redis-3', { prefix: 'app:' })],
    ['redis 2', () => createLegacyClient('redis-2', { prefix: 'app:' })],
  ])('warns about a key prefix on %s', (_, create) => {
    expect(toRedisClient(create()).warnings).toEqual([{ code: 'KEY_PREFIX', message: expect.stringContaining('"app:"') }])
    expect(findIgnoredKeyPrefix(create())).toBeUndefined()
  })

  test.each([
    ['iovalkey', () => createIoredis('iovalkey', { keyPrefix: 'app:' })],
    ['ioredis 6 Cluster', () => createIoredisCluster('ioredis-6', { keyPrefix: 'app:' })],
    ['iovalkey Cluster, for its nodes', () => createIoredisCluster('iovalkey', { redisOptions: { keyPrefix: 'app:' } })],
  ])('does not warn about the key prefix on %s, which locks ignore', (_, create) => {
    expect(toRedisClient(create()).warnings).toEqual([])
    expect(findIgnoredKeyPrefix(create())).toBe('app:')
  })

  test("a Cluster's own key prefix is ignored also if its nodes have another", () => {
    const cluster = createIoredisCluster('ioredis-6', { keyPrefix: 'app:', redisOptions: { keyPrefix: 'node:' } })
    expect(findIgnoredKeyPrefix(cluster)).toBe('app:')
  })
})

test('reports that connect() was not called on an external client', async () => {
  for (const module of ['redis-4', 'redis-5', 'redis-6']) {
    const adapter = toRedisClient(createNodeRedis(module))
    const errors: string[] = []
    adapter.watch({ up: () => {}, down: (error) => errors.push(error.message) })
    adapter.connect()
    expect(errors).toEqual([expect.stringContaining('call its connect()')])
    await expect(adapter.command(['PING'])).rejects.toMatchObject({
      code: 'CONNECTION',
      message: expect.stringContaining('call its connect()'),
    })
    await expect(adapter.subscribe('c', { message: () => {}, restored: () => {} })).rejects.toThrow('call its connect()')
    await adapter.close()
  }
})
