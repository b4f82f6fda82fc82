import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { createRequire } from 'node:module'
import { inspect } from 'node:util'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import halocksmith, { createLocksmith, type HalocksmithOptions, type Locksmith, type LocksmithOptions } from '../../../../src/index.js'
import { inspectDeep, type RawClient } from '../../../support/clients/libraries.js'
import { getRejection } from '../../../support/locksmiths.js'
import { withModeOptions } from '../../../support/mode.mjs'
import { expectOptionError } from '../../../support/option-error.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** However a password is configured, it appears in no error, warning or event, and not in an inspected locksmith or lock. */

const redis = useRedis({ password: 'of the admin' })
const require = createRequire(import.meta.url)
const host = '127.0.0.1'
const SECRET = 'pa55/w0rd@:%é"'
const FORMS = [SECRET, encodeURIComponent(SECRET), encodeURI(SECRET), JSON.stringify(SECRET).slice(1, -1), 'pa55', 'w0rd']

/** All emitted events and warnings. */
const emitted: unknown[] = []
const record = (event: unknown): void => void emitted.push(event)
const EVENTS = ['waiting', 'granted', 'held', 'unknown', 'lost', 'released', 'warning'].map((event) => `halocksmith:${event}`)
const cleanups: (() => unknown)[] = []

beforeAll(() => {
  for (const event of EVENTS) subscribe(event, record)
  process.on('warning', record)
})

afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close()
})

afterAll(() => {
  for (const event of EVENTS) unsubscribe(event, record)
  process.removeListener('warning', record)
})

function expectNoSecret(...values: unknown[]): void {
  for (const value of values) {
    const text = typeof value === 'string' ? value : inspectDeep(value)
    for (const form of FORMS) expect(text).not.toContain(form)
  }
}

interface Login {
  readonly username: string
  readonly password: string
}

const url = ({ username, password }: Login): string => `redis://${username}:${encodeURIComponent(password)}@${host}:${redis.port}`

const CONFIGURATIONS: Record<string, (login: Login) => LocksmithOptions | Promise<LocksmithOptions>> = {
  'a URL': (login) => ({ url: url(login) }),
  'a URL as a node': (login) => ({ nodes: [url(login)] }),
  'a URL in the client options': (login) => ({ redis: { url: url(login) } }),
  'a URL with an unescaped password': ({ password }) => ({ url: `redis://app:${password}@${host}:${redis.port}` }),
  'URL query parameters': (login) => ({ url: `redis://${host}:${redis.port}?${new URLSearchParams({ ...login })}` }),
  'ioredis-style options': (login) => ({ redis: { host, port: redis.port, ...login } }),
  'client options': (login) => ({ nodes: [redis.port], redis: login }),
  'a node': (login) => ({ nodes: [{ host, port: redis.port, ...login }] }),
  'ioredis 6': (login) => ioredis('ioredis-6', { port: redis.port, host, ...login }),
  'ioredis 6, a URL': (login) => ioredis('ioredis-6', url(login)),
  'ioredis 5': (login) => ioredis('ioredis-5', { port: redis.port, host, ...login }),
  iovalkey: (login) => ioredis('iovalkey', { port: redis.port, host, ...login }),
  'redis 6': (login) => nodeRedis('redis-6', { socket: { port: redis.port }, ...login }),
  'redis 6, a URL': (login) => nodeRedis('redis-6', { url: url(login) }),
  'redis 5': (login) => nodeRedis('redis-5', { socket: { port: redis.port }, ...login }),
  'redis 4': (login) => nodeRedis('redis-4', { socket: { port: redis.port }, ...login }),
}

function ioredis(module: string, options: object | string): LocksmithOptions {
  const client = new (require(module).Redis)(options)
  client.on('error', () => {})
  cleanups.push(() => client.disconnect())
  return { client }
}

function nodeRedis(module: string, options: object): LocksmithOptions {
  const client: RawClient = require(module).createClient(options)
  client.on('error', () => {})
  client.connect().catch(() => {})
  cleanups.push(() => client.isOpen && client.disconnect())
  return { client }
}

function open(options: LocksmithOptions): Locksmith {
  const locksmith = createLocksmith(withModeOptions(options))
  cleanups.push(() => locksmith.close())
  return locksmith
}

/** Returns the forms in which an application might log an object. */
function toLogStrings(value: object): string[] {
  return [inspect(value, { depth: 20, showHidden: true, customInspect: false }), JSON.stringify(value) ?? '']
}

test.each(Object.keys(CONFIGURATIONS))('hides a password configured through %s', { timeout: 30_000 }, async (configuration) => {
  const optionsFor = CONFIGURATIONS[configuration] as NonNullable<(typeof CONFIGURATIONS)[string]>
  const login = { username: 'app', password: SECRET }
  await redis.command('ACL', 'SETUSER', 'app', 'reset', 'on', '>another', '~*', '&*', '+@all')
  const unauthenticated = open(await optionsFor(login))
  const authError = await getRejection(unauthenticated.acquire('a', { waitMs: 2_000 }))
  expect(authError).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('WRONGPASS') })
  expectNoSecret(
    authError,
    authError.message,
    authError.stack,
    ...toLogStrings(unauthenticated),
    await getRejection(unauthenticated.query()),
  )
  await redis.command('ACL', 'SETUSER', 'app', `>${SECRET}`)
  const locksmith = open(await optionsFor(login))
  const lock = await locksmith.acquire('a', { metadata: { who: 'me' } })
  const multiLock = await locksmith.acquire(['b', 'c'])
  expectNoSecret(
    ...toLogStrings(lock),
    ...toLogStrings(multiLock),
    ...toLogStrings(locksmith.mutex('a')),
    await locksmith.query(),
    lock.serialize(),
  )
  await lock.release()
  emitted.length = 0
  // The test waits for this lease to expire. It is too short for the slow inspections above.
  const short = await locksmith.acquire('a', { ttlMs: 2_000 })
  await redis.command('ACL', 'SETUSER', 'app', '-evalsha', '-eval')
  await until(() => short.state !== 'held', { description: 'a renewal is rejected' })
  expectNoSecret(await getRejection(short.extend()), await getRejection(locksmith.acquire('d')), await getRejection(multiLock.release()))
  await redis.command('ACL', 'DELUSER', 'app')
  await until(() => short.signal.aborted, { description: 'the lock is lost' })
  expectNoSecret(
    short.signal.reason,
    await getRejection(locksmith.acquire('e', { waitMs: 1_000 })),
    await getRejection(locksmith.forceRelease('a')),
  )
  await locksmith.close()
  expectNoSecret(await getRejection(locksmith.acquire('f')), ...toLogStrings(locksmith))
  expect(emitted).not.toEqual([])
  expectNoSecret(...emitted)
})

test('hides a password passed to the halocksmith 2 function', async () => {
  await redis.command('ACL', 'SETUSER', 'default', `>${SECRET}`)
  const lock = halocksmith({ nodes: [redis.port], auth_pass: SECRET })
  cleanups.push(() => lock.close())
  const release = await lock('a')
  expectNoSecret(...toLogStrings(lock), ...toLogStrings(release), ...toLogStrings(lock.locksmith))
  await release()
})

test.each([
  { ttlMs: `h:${SECRET}` },
  { client: SECRET },
  { redis: { password: SECRET } },
  { redisClient: `h:6380:${SECRET}` },
  `h:6380:${SECRET}`,
  [`app:${SECRET}@h`],
])('hides a password in an invalid v2 option: %#', (options) => {
  expectNoSecret(expectOptionError(() => halocksmith(options as HalocksmithOptions)))
})

test.each([
  { url: `redis://app:${SECRET}@` },
  { url: `redis//app:${SECRET}@h` },
  { nodes: [`app:${SECRET}@h:1`] },
  { nodes: [{ host: 5, password: SECRET }] },
  { nodes: [{ port: 'x', password: SECRET }] },
  { redis: { password: SECRET, db: 'x' } },
  { redis: { password: SECRET }, client: {} },
  { redis: { password: SECRET, url: 5 } },
  { nodes: [1], redis: { url: `redis://app:${SECRET}@h` } },
  { url: `redis://app:${encodeURIComponent(SECRET)}@h`, nodes: [1] },
  { passwort: SECRET },
  { redis: { passwort: SECRET } },
  { redis: { pass: SECRET } },
  { redis: { tls: SECRET } },
  { redis: { host: `app:${SECRET}@h` } },
  { redis: { port: SECRET } },
  { url: `h:6380,password=${SECRET},ssl=True` },
  { url: `h:6380:${SECRET}` },
  { url: `redis://h:6380?${SECRET}` },
  { url: `redis://app:${SECRET}@h?name=a@b` },
  { nodes: `h:6380,password=${SECRET},ssl=True`.split(',') },
  { nodes: [`h:6380:${SECRET}`] },
  { nodes: `h:6380:${SECRET}` },
  { sentinels: [`app:${SECRET}@h`] },
  { nodes: `redis://app:${SECRET}@h` },
  { nodes: [{ host: { url: `redis://app:${SECRET}@h` } }] },
  { store: `redis://app:${SECRET}@h` },
  { client: `redis://app:${SECRET}@h` },
  { redis: `redis://app:${SECRET}@h` },
  { prefix: 5, url: `redis://app:${SECRET}@h` },
  `redis://app:${SECRET}@h`,
])('hides a password in an invalid option: %#', (options) => {
  expectNoSecret(expectOptionError(() => createLocksmith(options as LocksmithOptions)))
})
