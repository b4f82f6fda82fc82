import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import halocksmith, { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { inMode } from '../../support/mode.mjs'
import { useRedis } from '../../support/servers/redis.js'

/** Connection settings as people type them, on real servers: the lock is where it was meant to be. What is refused is in unit/addresses.test.ts. */

const PASSWORD = 'p/w#%@:'
const redis = useRedis({ password: PASSWORD })
const closing: (() => unknown)[] = []

afterEach(async () => {
  for (const close of closing.splice(0)) await close()
})

/** The databases in which a name has a lock. */
async function databasesOf(name: string): Promise<number[]> {
  const client = await redis.connect()
  const found: number[] = []
  for (const database of [0, 1, 2]) {
    await client.command('SELECT', database)
    if ((await client.command('EXISTS', `__halocksmith:{${name}}`)) === 1) found.push(database)
  }
  return found
}

const FORMS: Record<string, (at: string, port: number) => [LocksmithOptions, database: number]> = {
  'host:port': (at) => [{ url: at, redis: { password: PASSWORD } }, 0],
  'host:port/database': (at) => [{ url: `"${at}/1"`, redis: { password: PASSWORD } }, 1],
  'a password as it is': (at) => [{ url: `REDIS://:${PASSWORD}@${at}/2/` }, 2],
  'a password that is escaped': (at) => [{ url: `valkey://:${encodeURIComponent(PASSWORD)}@${at}?db=1` }, 1],
  'a node in quotes': (at) => [{ nodes: [` 'redis://:${encodeURIComponent(PASSWORD)}@${at}/1' `] }, 1],
  'options as ioredis has them': (_, port) => [{ redis: { host: 'localhost', port, password: PASSWORD, db: 2, family: 4 } }, 2],
  'an object among nodes': (_, port) => [{ nodes: [{ host: '127.0.0.1', port: `${port}`, password: PASSWORD } as any] }, 0],
}

test.each(Object.keys(FORMS))('%s', async (form) => {
  const [options, database] = FORMS[form]!(`${redis.host}:${redis.port}`, redis.port)
  const locksmith = createLocksmith(inMode(options))
  closing.push(() => locksmith.close())
  await locksmith.acquire('a')
  expect(await databasesOf('a')).toEqual([database])
})

describe('a socket in the file system', () => {
  let path: string
  beforeEach(async () => {
    path = join(redis.server.folder, 'redis.sock')
    await redis.server.restart({ args: ['--unixsocket', path] })
  })

  test('in every form', async () => {
    const password = PASSWORD
    const all: Record<string, Locksmith> = {
      a: createLocksmith(inMode({ url: `unix://:${encodeURIComponent(password)}@${path}?db=1` })),
      b: createLocksmith(inMode({ url: path, redis: { password, database: 1 } })),
      c: createLocksmith(inMode({ redis: { path, password, db: 1 } })),
      d: createLocksmith(inMode({ nodes: [{ socket: { path } }], redis: { password, db: 1 } })),
      e: halocksmith({ path, auth_pass: password, db: 1 }).locksmith,
    }
    for (const [name, locksmith] of Object.entries(all)) {
      closing.push(() => locksmith.close())
      await locksmith.acquire(name)
      expect(await databasesOf(name)).toEqual([1])
    }
  })
})

describe('several addresses in one text', () => {
  const others = [useRedis({ password: PASSWORD }), useRedis({ password: PASSWORD })]

  test('are nodes, with a password that is given once', async () => {
    const servers = [redis, ...others]
    const url = `redis://:${PASSWORD}@${servers.map(({ host, port }) => `${host}:${port}`).join(',')}`
    for (const [name, options] of Object.entries({ a: { url }, b: { nodes: url.split(',') } })) {
      const locksmith = createLocksmith(inMode(options))
      closing.push(() => locksmith.close())
      await locksmith.acquire(name)
      const held = await Promise.all(servers.map((server) => server.command('EXISTS', `__halocksmith:{${name}}`)))
      // Independent servers: a majority has it.
      expect(held.filter((exists) => exists === 1).length).toBeGreaterThan(1)
    }
  })
})
