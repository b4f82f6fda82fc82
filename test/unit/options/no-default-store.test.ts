import { afterEach, expect, test, vi } from 'vitest'
import { createLocksmith as createOnRedis } from '../../../src/entry-points/redis.js'
import halocksmith, { createLocksmith, type HalocksmithOptions, type LocksmithOptions } from '../../../src/index.js'
import { expectOptionError } from '../../support/option-error.js'

/** Nothing guesses a store. No test opens a connection. */

afterEach(() => void vi.unstubAllEnvs())

const UNSET = ['url', 'nodes', 'sentinels', 'client', 'store', 'redis'].map((option) => ({ [option]: undefined }))

test.each<LocksmithOptions | undefined>([undefined, {}, { ttlMs: 5_000 }, { redis: { url: undefined } }, ...UNSET])(
  'createLocksmith(%o) throws, whatever the environment has',
  (options) => {
    for (const variable of ['REDIS_URL', 'HALOCKSMITH_URL']) vi.stubEnv(variable, 'redis://:secret@cache')
    for (const create of [createLocksmith, createOnRedis]) {
      const { option, message } = expectOptionError(() => create(options))
      expect([option, message]).toEqual(['url', expect.stringContaining("pass url: 'localhost:6379'")])
      expect(message).not.toContain('secret')
    }
  },
)

test('the advice keeps the port and the database of the connection options', async () => {
  const redis = { port: 6_380, db: 3 }
  const [, url] = /pass url: '(.+?)'/.exec(expectOptionError(() => createLocksmith({ redis })).message) ?? []
  await using locksmith = createLocksmith({ url, redis })
  expect(JSON.parse(JSON.stringify(locksmith))).toMatchObject({ servers: ['localhost:6380'], database: 3 })
})

test.each<[HalocksmithOptions | undefined, string]>([
  [undefined, '127.0.0.1:6379'],
  [{ timeout: 120, password: 'p' }, '127.0.0.1:6379'],
  [{ nodes: undefined, host: undefined, redisClient: undefined }, '127.0.0.1:6379'],
  [{ port: 6_380 }, '127.0.0.1:6380'],
  [{ socket: { port: 6_380 } }, '127.0.0.1:6380'],
  [{ socket: { host: 'cache' } }, 'cache:6379'],
  [{ socket: { path: '/run/redis.sock' } }, '/run/redis.sock'],
])('the interface of halocksmith 2 keeps its default server: %o', async (options, server) => {
  await using locksmith = halocksmith(options).locksmith
  expect(JSON.parse(JSON.stringify(locksmith))).toMatchObject({ servers: [server] })
})

test.each<HalocksmithOptions>([{ url: undefined }, { path: undefined }, { socket: { host: undefined } }])(
  'that default does not cover an unset address that halocksmith 2 did not have: %o',
  (options) => {
    expect(expectOptionError(() => halocksmith(options)).message).toContain('unset environment variable')
  },
)
