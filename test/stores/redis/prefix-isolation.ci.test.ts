import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { withModeOptions } from '../../support/mode.mjs'
import { ACL_RULES, COMMAND_PERMISSIONS, isPattern } from '../../support/servers/acl-rules.js'
import { useRedis } from '../../support/servers/redis.js'
import { fuzzParams } from '../../support/util/fuzz.js'

/** Two applications with different prefixes on one server are isolated, even if one prefix starts with the other. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

const unit = fc.constantFrom(...'ab:{}*?[]\\ %', 'inbox:', ':queue', '{a}')
const pieces = fc.string({ unit, maxLength: 4 })
/** A prefix whose first braces are `{}` would have an empty hash tag, and is rejected. */
const isAllowed = (prefix: string) => prefix.indexOf('{}') === -1 || prefix.indexOf('{') < prefix.indexOf('{}')
const prefixes = fc
  .tuple(pieces, pieces)
  .map(([first, suffix]) => [first, first + suffix] as const)
  .filter(([first, second]) => first !== second && isAllowed(first) && isAllowed(second))
const names = fc.uniqueArray(pieces, { minLength: 1, maxLength: 4 })

test("neither application blocks, lists or releases the other's locks, for any pair of prefixes", async () => {
  const property = fc.asyncProperty(prefixes, names, async (pair, lockNames) => {
    const [a, b] = pair.map((prefix) => makeLocksmith({ prefix, allowUnusualNames: true })) as [Locksmith, Locksmith]
    const locks = await Promise.all(lockNames.map((name) => a.tryAcquire(name)))
    const others = await Promise.all(lockNames.map((name) => b.tryAcquire(name)))
    expect([...locks, ...others].map((lock) => lock?.name)).toEqual([...lockNames, ...lockNames])
    const [seen, seenByOther] = [(await a.query()).held, (await b.query()).held]
    for (const held of [seen, seenByOther]) expect(held.map(({ name }) => name).toSorted()).toEqual(lockNames.toSorted())
    expect(seen.map(({ clientId }) => clientId)).not.toContain(seenByOther[0]?.clientId)
    expect(await Promise.all(lockNames.map((name) => b.forceRelease(name)))).toEqual(lockNames.map(() => 1))
    expect(await Promise.all(locks.map((lock) => lock?.release()))).toEqual(lockNames.map(() => ({ released: true })))
    await Promise.all([a.close(), b.close()])
    await redis.flush()
  })
  await fc.assert(property, fuzzParams(25))
})

test.each([
  ['app', 'app2'],
  ['', '__halocksmith:'],
  ['app:', 'app:inbox:'],
  ['a*', 'ab'],
  ['a', 'a{b}'],
])("%j and %j: neither application publishes on the other's channels", async (first, second) => {
  const firstApp = [makeLocksmith({ prefix: first }), makeLocksmith({ prefix: first })] as const
  const held = await firstApp[0].acquire('n')
  const waiting = firstApp[1].acquire('n')
  await waitForWaiters(firstApp[0], 'n')
  const inboxes: string[] = await redis.command('PUBSUB', 'CHANNELS')
  const publishedChannels: string[] = []
  const subscriber = await redis.connect()
  await subscriber.subscribe('*', (_, channel) => void publishedChannels.push(channel), 'PSUBSCRIBE')

  const secondApp = [makeLocksmith({ prefix: second }), makeLocksmith({ prefix: second })] as const
  const other = await secondApp[0].acquire('n')
  const next = secondApp[1].acquire('n')
  await waitForWaiters(secondApp[0], 'n')
  await other.release()
  await next
  expect(await secondApp[0].forceRelease('n')).toBe(1)
  await subscriber.command('PING')
  expect(publishedChannels.filter((channel) => channel !== `${second}grace:0`)).toHaveLength(2)
  for (const channel of publishedChannels) {
    expect(inboxes).not.toContain(channel)
    expect(channel.startsWith(`${second}inbox:`) || channel === `${second}grace:0`).toBe(true)
  }
  await waitForWaiters(firstApp[0], 'n')
  await held.release()
  expect((await waiting).fencingToken).toBeGreaterThan(held.fencingToken)
})

test('with the halocksmith 2 protocol, locks stay separate if one prefix starts with another', async () => {
  const [a, b] = ['a', 'ab'].map((prefix) => makeLocksmith({ prefix, protocol: 'setnx' })) as [Locksmith, Locksmith]
  const lock = await a.acquire('bx')
  expect(await b.tryUsing('x', () => 'acquired')).toMatchObject({ value: 'acquired' })
  expect(await lock.release()).toEqual({ released: true })
})

describe('ACL users restricted to their own prefix', () => {
  async function createUser(name: string, allowedPrefix = `${name}:`): Promise<(prefix: string) => Locksmith> {
    const patterns = ACL_RULES.filter(isPattern).map((rule) => rule.replace('__halocksmith:', allowedPrefix))
    await redis.command('ACL', 'SETUSER', name, 'reset', 'on', '>secret', ...patterns, ...COMMAND_PERMISSIONS)
    const login = { redis: { username: name, password: 'secret' }, nodes: [redis.port] }
    return (prefix) => createLocksmith(withModeOptions({ ...login, prefix }))
  }

  test('can also access longer prefixes if theirs does not end with a delimiter', async () => {
    const app2 = (await createUser('app', 'app'))('app2:')
    expect(await (await app2.acquire('n')).release()).toEqual({ released: true })
    await app2.close()
  })

  test("cannot affect each other's locks", async () => {
    const [asOne, asTwo] = [await createUser('one'), await createUser('two')]
    const [owner, intruder] = [asOne('one:'), asTwo('one:')]
    const lock = await owner.acquire('n')
    const errors = await Promise.all(
      [
        intruder.tryAcquire('n'),
        intruder.acquire('free', { waitMs: 20_000 }),
        intruder.forceRelease('n'),
        intruder.query({ name: 'n' }),
        intruder.restore(lock.serialize()),
      ].map(getRejection),
    )
    for (const error of errors) expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('NOPERM') })
    const rawClient = await redis.connect()
    await rawClient.command('AUTH', 'two', 'secret')
    const [inbox] = await redis.command('PUBSUB', 'CHANNELS', 'one:inbox:*')
    for (const command of [
      ['PUBLISH', inbox, 'x'],
      ['SUBSCRIBE', inbox],
      ['PSUBSCRIBE', 'one:*'],
      ['PSUBSCRIBE', '*'],
    ]) {
      expect(await getRejection(rawClient.command(...command))).toMatchObject({ code: 'NOPERM' })
    }
    // The exception: SCAN lists all key names to any user that may run it.
    expect((await rawClient.command('SCAN', 0, 'COUNT', 1_000))[1]).toContain('one:{n}')
    expect(await lock.release()).toEqual({ released: true })
    await Promise.all([owner.close(), intruder.close()])
  })
})
