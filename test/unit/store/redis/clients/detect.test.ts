import { createRequire } from 'node:module'
import { describe, expect, test } from 'vitest'
import { LockOptionError } from '../../../../../src/errors.js'
import { toRedisClient } from '../../../../../src/store/redis/clients/index.js'
import type { Raw } from '../../../../support/clients/libraries.js'
import { ioredis, ioredisCluster, legacy, nodeRedis, nodes, nowhere, serveNobody, USABLE } from '../../../../support/clients/unconnected.js'

const require = createRequire(import.meta.url)
serveNobody()

test.each(USABLE)('%s', async (_, make, library) => {
  const port = toRedisClient(make())
  expect(port).toMatchObject({ library, isUp: false, warnings: [] })
  await port.close()
})

test('haredis, which has no methods for commands yet', async ({ skip }) => {
  if (Number(process.versions.node.split('.')[0]) >= 23) skip('not applicable: haredis calls util.isArray, which Node has no more')
  const port = toRedisClient(legacy('haredis', { log_level: 0 }))
  expect(port).toMatchObject({ library: 'legacy', wake: 'none', isUp: false })
  await expect(port.command(['PING'])).rejects.toMatchObject({ code: 'CONNECTION' })
})

test.each([
  ['GLIDE', {}, 'glide'],
  ['GLIDE for a Cluster', { invokeScriptWithRoute: () => {} }, 'glide cluster'],
])('%s, which is up from the start', async (_, methods, library) => {
  const port = toRedisClient({ customCommand: async () => 'PONG', isClosed: false, ...methods })
  expect(port).toMatchObject({ library, isUp: true, warnings: [] })
  await port.close()
})

test('a port passes as it is', () => {
  const port = toRedisClient(nodeRedis('redis-6'))
  expect(toRedisClient(port)).toBe(port)
})

const refused: [string, () => Raw, RegExp][] = [
  ['redis 6 pool', () => require('redis-6').createClientPool({ socket: nowhere }), /node-redis pool.*pass a client of redis/],
  ['redis 5 pool', () => require('redis-5').createClientPool({ socket: nowhere }), /node-redis pool.*pass a client of redis/],
  ['redis 6 legacy()', () => nodeRedis('redis-6').legacy(), /legacy\(\) view: pass the client/],
  ['redis 5 legacy()', () => nodeRedis('redis-5').legacy(), /legacy\(\) view: pass the client/],
  ['Bun', () => ({ send: () => {}, duplicate: () => {}, connected: false }), /Bun's RedisClient, which never subscribes again .*: pass/],
  ['a promise', () => Promise.resolve(), /promise: await it/],
  ['the module', () => require('redis-6'), /a module/],
  [
    'options',
    () => ({ host: 'localhost' }),
    /must be a client of redis, @redis\/client, ioredis, iovalkey or @valkey\/valkey-glide; got an object/,
  ],
  ['an address', () => 'redis://localhost', /must be a client .*; got "redis:\/\/localhost"/],
  ['nothing', () => null, /must be a client .*; got null/],
]

test.each(refused)('not %s', (_, make, text) => {
  const value = make()
  expect(() => toRedisClient(value, 'redisClient')).toThrow(LockOptionError)
  expect(() => toRedisClient(value, 'redisClient')).toThrow(text)
  expect(() => toRedisClient(value, 'redisClient')).toThrow(/^redisClient /)
})

describe('warnings', () => {
  test.each([
    ['ioredis 6', () => ioredis('ioredis-6', { keyPrefix: 'app:' })],
    ['ioredis 5', () => ioredis('ioredis-5', { keyPrefix: 'app:' })],
    ['ioredis 6 Cluster', () => ioredisCluster('ioredis-6', { keyPrefix: 'app:' })],
    ['iovalkey Cluster, for its nodes', () => ioredisCluster('iovalkey', { redisOptions: { keyPrefix: 'app:' } })],
    ['redis 3', () => legacy('redis-3', { prefix: 'app:' })],
    ['redis 2', () => legacy('redis-2', { prefix: 'app:' })],
  ])('a key prefix of %s', (_, make) => {
    expect(toRedisClient(make()).warnings).toEqual([{ code: 'KEY_PREFIX', message: expect.stringContaining('"app:"') }])
  })

  test('ioredis with sentinels, unless it detects failovers', () => {
    const options = { sentinels: nodes, name: 'm' }
    expect(toRedisClient(ioredis('ioredis-6', options)).warnings).toMatchObject([{ code: 'FAILOVER_DETECTOR' }])
    expect(toRedisClient(ioredis('ioredis-6', { ...options, failoverDetector: true })).warnings).toEqual([])
  })
})

test('a client that its owner has not connected says what is missing', async () => {
  for (const module of ['redis-4', 'redis-5', 'redis-6']) {
    const port = toRedisClient(nodeRedis(module))
    const heard: string[] = []
    port.watch({ up: () => {}, down: (error) => heard.push(error.message) })
    port.connect()
    expect(heard).toEqual([expect.stringContaining('call its connect()')])
    await expect(port.command(['PING'])).rejects.toMatchObject({
      code: 'CONNECTION',
      message: expect.stringContaining('call its connect()'),
    })
    await expect(port.subscribe('c', { message: () => {}, restored: () => {} })).rejects.toThrow('call its connect()')
    await port.close()
  }
})
