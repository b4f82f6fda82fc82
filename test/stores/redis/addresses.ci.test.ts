import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import halocksmith, { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { withModeOptions } from '../../support/mode.mjs'
import { useRedis } from '../../support/servers/redis.js'
import { settles } from '../../support/util/settles.js'

/**
 * Connection settings as users write them, against real servers: the lock ends up in the intended database. Invalid settings are covered by
 * the unit tests.
 */

const PASSWORD = 'p/w#%@:'
const redis = useRedis({ password: PASSWORD })
const cleanups: (() => unknown)[] = []

afterEach(async () => {
  for (const close of cleanups.splice(0)) await close()
})

/** Returns the numbers of the databases that contain the lock's key. */
async function findDatabases(name: string): Promise<number[]> {
  const client = await redis.connect()
  const databases: number[] = []
  for (const database of [0, 1, 2]) {
    await client.command('SELECT', database)
    if ((await client.command('EXISTS', `__halocksmith:{${name}}`)) === 1) databases.push(database)
  }
  return databases
}

const FORMS: Record<string, (address: string, port: number) => [LocksmithOptions, database: number]> = {
  'host:port': (address) => [{ url: address, redis: { password: PASSWORD } }, 0],
  'host:port/database': (address) => [{ url: `"${address}/1"`, redis: { password: PASSWORD } }, 1],
  'an unescaped password': (address) => [{ url: `REDIS://:${PASSWORD}@${address}/2/` }, 2],
  'a percent-encoded password': (address) => [{ url: `valkey://:${encodeURIComponent(PASSWORD)}@${address}?db=1` }, 1],
  'a quoted node URL': (address) => [{ nodes: [` 'redis://:${encodeURIComponent(PASSWORD)}@${address}/1' `] }, 1],
  'ioredis-style options': (_, port) => [{ redis: { host: 'localhost', port, password: PASSWORD, db: 2, family: 4 } }, 2],
  'an object in nodes': (_, port) => [{ nodes: [{ host: '127.0.0.1', port: `${port}`, password: PASSWORD } as any] }, 0],
}

test.each(Object.keys(FORMS))('%s', async (form) => {
  const [options, database] = FORMS[form]!(`${redis.host}:${redis.port}`, redis.port)
  const locksmith = createLocksmith(withModeOptions(options))
  cleanups.push(() => locksmith.close())
  await locksmith.acquire('a')
  expect(await findDatabases('a')).toEqual([database])
})

test('lead() rejects if the server lacks the database', async () => {
  const locksmith = createLocksmith(withModeOptions({ url: `${redis.host}:${redis.port}/99`, redis: { password: PASSWORD } }))
  cleanups.push(() => locksmith.close())
  const failure = { code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('DB index is out of range') }
  await expect(settles(locksmith.lead('mailer', () => {}))).rejects.toMatchObject(failure)
})

describe('a Unix socket', () => {
  let path: string
  beforeEach(async () => {
    path = join(redis.server.dir, 'redis.sock')
    await redis.server.restart({ args: ['--unixsocket', path] })
  })

  test('is accepted in every form', async () => {
    const password = PASSWORD
    const locksmiths: Record<string, Locksmith> = {
      a: createLocksmith(withModeOptions({ url: `unix://:${encodeURIComponent(password)}@${path}?db=1` })),
      b: createLocksmith(withModeOptions({ url: path, redis: { password, database: 1 } })),
      c: createLocksmith(withModeOptions({ redis: { path, password, db: 1 } })),
      d: createLocksmith(withModeOptions({ nodes: [{ socket: { path } }], redis: { password, db: 1 } })),
      e: halocksmith({ path, auth_pass: password, db: 1 }).locksmith,
    }
    for (const [name, locksmith] of Object.entries(locksmiths)) {
      cleanups.push(() => locksmith.close())
      await locksmith.acquire(name)
      expect(await findDatabases(name)).toEqual([1])
    }
  })
})

describe('comma-separated addresses', () => {
  const others = [useRedis({ password: PASSWORD }), useRedis({ password: PASSWORD })]

  test('are treated as nodes that share one password', async () => {
    const servers = [redis, ...others]
    const url = `redis://:${PASSWORD}@${servers.map(({ host, port }) => `${host}:${port}`).join(',')}`
    for (const [name, options] of Object.entries({ a: { url }, b: { nodes: url.split(',') } })) {
      const locksmith = createLocksmith(withModeOptions(options))
      cleanups.push(() => locksmith.close())
      await locksmith.acquire(name)
      const held = await Promise.all(servers.map((server) => server.command('EXISTS', `__halocksmith:{${name}}`)))
      // The servers are independent, so a majority must hold the lock.
      expect(held.filter((exists) => exists === 1).length).toBeGreaterThan(1)
    }
  })
})
