import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { errorOf, useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { inMode } from '../../support/mode.mjs'
import { isPattern, RIGHTS, recipe } from '../../support/servers/acl-recipe.js'
import { useRedis } from '../../support/servers/redis.js'
import { runs } from '../../support/util/fuzz.js'

/** Two applications with different prefixes on one server have nothing to do with each other, also where one prefix begins the other. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

const unit = fc.constantFrom(...'ab:{}*?[]\\ %', 'inbox:', ':queue', '{a}')
const pieces = fc.string({ unit, maxLength: 4 })
/** The first `{}` of a prefix would be an empty hash tag, which is refused. */
const isAllowed = (prefix: string) => prefix.indexOf('{}') === -1 || prefix.indexOf('{') < prefix.indexOf('{}')
const prefixes = fc
  .tuple(pieces, pieces)
  .map(([first, more]) => [first, first + more] as const)
  .filter(([first, second]) => first !== second && isAllowed(first) && isAllowed(second))
const names = fc.uniqueArray(pieces, { minLength: 1, maxLength: 4 })

test('neither blocks, sees or frees what the other has, whatever the prefixes', async () => {
  const property = fc.asyncProperty(prefixes, names, async (pair, all) => {
    const [a, b] = pair.map((prefix) => makeLocksmith({ prefix })) as [Locksmith, Locksmith]
    const locks = await Promise.all(all.map((name) => a.tryAcquire(name)))
    const others = await Promise.all(all.map((name) => b.tryAcquire(name)))
    expect([...locks, ...others].map((lock) => lock?.name)).toEqual([...all, ...all])
    const [seen, seenByOther] = [(await a.query()).held, (await b.query()).held]
    for (const held of [seen, seenByOther]) expect(held.map(({ name }) => name).toSorted()).toEqual(all.toSorted())
    expect(seen.map(({ clientId }) => clientId)).not.toContain(seenByOther[0]?.clientId)
    expect(await Promise.all(all.map((name) => b.forceRelease(name)))).toEqual(all.map(() => 1))
    expect(await Promise.all(locks.map((lock) => lock?.release()))).toEqual(all.map(() => ({ released: true })))
    await Promise.all([a.close(), b.close()])
    await redis.flush()
  })
  await fc.assert(property, runs(25))
})

test.each([
  ['app', 'app2'],
  ['', '__halocksmith:'],
  ['app:', 'app:inbox:'],
  ['a*', 'ab'],
  ['a', 'a{b}'],
])('%j and %j: what one does is said on no channel of the other', async (first, second) => {
  const mine = [makeLocksmith({ prefix: first }), makeLocksmith({ prefix: first })] as const
  const held = await mine[0].acquire('n')
  const waiting = mine[1].acquire('n')
  await waitersOf(mine[0], 'n')
  const inboxes: string[] = await redis.command('PUBSUB', 'CHANNELS')
  const said: string[] = []
  const eavesdropper = await redis.connect()
  await eavesdropper.subscribe('*', (_, channel) => void said.push(channel), 'PSUBSCRIBE')

  const theirs = [makeLocksmith({ prefix: second }), makeLocksmith({ prefix: second })] as const
  const other = await theirs[0].acquire('n')
  const next = theirs[1].acquire('n')
  await waitersOf(theirs[0], 'n')
  await other.release()
  await next
  expect(await theirs[0].forceRelease('n')).toBe(1)
  await eavesdropper.command('PING')
  expect(said).toHaveLength(2)
  for (const channel of said) {
    expect(inboxes).not.toContain(channel)
    expect(channel.startsWith(`${second}inbox:`)).toBe(true)
  }
  await waitersOf(mine[0], 'n')
  await held.release()
  expect((await waiting).fencingToken).toBeGreaterThan(held.fencingToken)
})

test('with the keys of halocksmith 2, no prefix may be the beginning of another', async () => {
  const [a, b] = ['a', 'ab'].map((prefix) => makeLocksmith({ prefix, protocol: 'setnx' })) as [Locksmith, Locksmith]
  const lock = await a.acquire('bx')
  expect(await b.tryAcquire('x')).toBeNull()
  await lock.release()
})

describe('users who have the rights on their own prefix only', () => {
  async function makeUser(name: string, own = `${name}:`): Promise<(prefix: string) => Locksmith> {
    const patterns = recipe.filter(isPattern).map((word) => word.replace('__halocksmith:', own))
    await redis.command('ACL', 'SETUSER', name, 'reset', 'on', '>secret', ...patterns, ...RIGHTS)
    const login = { redis: { username: name, password: 'secret' }, nodes: [redis.port] }
    return (prefix) => createLocksmith(inMode({ ...login, prefix }))
  }

  test('have them on longer prefixes too, where theirs does not end with a mark of its own', async () => {
    const app2 = (await makeUser('app', 'app'))('app2:')
    expect(await (await app2.acquire('n')).release()).toEqual({ released: true })
    await app2.close()
  })

  test('can do nothing to the locks of the other', async () => {
    const [asOne, asTwo] = [await makeUser('one'), await makeUser('two')]
    const [own, intruder] = [asOne('one:'), asTwo('one:')]
    const lock = await own.acquire('n')
    const errors = await Promise.all(
      [
        intruder.tryAcquire('n'),
        intruder.acquire('free', { waitMs: 1_000 }),
        intruder.forceRelease('n'),
        intruder.query({ name: 'n' }),
        intruder.restore(lock.serialize()),
      ].map(errorOf),
    )
    for (const error of errors) expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('NOPERM') })
    const asTwoItself = await redis.connect()
    await asTwoItself.command('AUTH', 'two', 'secret')
    const [inbox] = await redis.command('PUBSUB', 'CHANNELS', 'one:inbox:*')
    for (const command of [
      ['PUBLISH', inbox, 'x'],
      ['SUBSCRIBE', inbox],
      ['PSUBSCRIBE', 'one:*'],
      ['PSUBSCRIBE', '*'],
    ]) {
      expect(await errorOf(asTwoItself.command(...command))).toMatchObject({ code: 'NOPERM' })
    }
    // What it can: SCAN shows the names of all keys to whoever may use it.
    expect((await asTwoItself.command('SCAN', 0, 'COUNT', 1_000))[1]).toContain('one:{n}')
    expect(await lock.release()).toEqual({ released: true })
    await Promise.all([own.close(), intruder.close()])
  })
})
