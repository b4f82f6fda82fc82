import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { inspectDeep } from '../../../support/clients/libraries.js'
import {
  abortedBefore,
  CLIENT_KINDS,
  type ClientKind,
  expectRejection,
  type FaultFixture,
  type FixtureLocksmithOptions,
  getServerExpiryMs,
  settlesWithin,
  useFaultFixtures,
} from '../../../support/faults/fixture.js'
import { settles } from '../../../support/util/settles.js'

/** S11: authentication or authorization fails. The error is immediate, names the missing permission, and contains no secret. */

const openFixture = useFaultFixtures()
const ADMIN = { password: 'secret of the admin' }
const PASSWORD = 's3cret'
const ALL_PERMISSIONS = ['~*', '&*', '+@all']
/** Much longer than the error may take. */
const LONG_WAIT = { waitMs: 60_000 }

/** All warnings and events that the process received, apart from rejections. */
const reported: unknown[] = []
const record = (event: unknown): void => void reported.push(event)
const EVENTS = ['halocksmith:warning', 'halocksmith:unknown', 'halocksmith:lost']

beforeAll(() => {
  for (const event of EVENTS) subscribe(event, record)
  process.on('warning', record)
})

afterAll(() => {
  for (const event of EVENTS) unsubscribe(event, record)
  process.removeListener('warning', record)
  expect(reported).not.toEqual([])
  expect(inspectDeep(reported)).not.toContain(PASSWORD)
})

/** Expects `acquire` to reject immediately, and returns the error. */
async function expectAcquireRejection(fixture: FaultFixture, options: FixtureLocksmithOptions): Promise<Error> {
  const locksmith = await fixture.createLocksmith(options)
  const error = await settles(expectRejection(locksmith.acquire(fixture.name, LONG_WAIT)))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
  expect(inspectDeep(error)).not.toContain(PASSWORD)
  // The next connection attempt is five seconds away. A claim made meanwhile must not wait for it.
  expect(await settlesWithin(4_000, expectRejection(locksmith.acquire(fixture.name, LONG_WAIT)))).toMatchObject({
    code: 'LOCK_UNAVAILABLE',
  })
  return error
}

/** Returns locksmith options that log in with these credentials through the given kind of client. */
async function loginOptions(
  fixture: FaultFixture,
  via: ClientKind,
  login: { username?: string; password?: string },
): Promise<FixtureLocksmithOptions> {
  if (via === 'our own connection') return { redis: login }
  return { client: await fixture.createClient(via, { waits: false, ...login }) }
}

async function addUser(fixture: FaultFixture, ...permissions: string[]): Promise<{ username: string; password: string }> {
  await fixture.redis.command('ACL', 'SETUSER', 'app', 'reset', 'on', `>${PASSWORD}`, ...permissions)
  return { username: 'app', password: PASSWORD }
}

test.concurrent.for(CLIENT_KINDS)('%s: rejects with a missing or wrong password', async (via, context) => {
  const fixture = await openFixture(context, ADMIN)
  expect((await expectAcquireRejection(fixture, await loginOptions(fixture, via, {}))).message).toContain('NOAUTH')
  for (const login of [{ password: PASSWORD }, { username: 'nobody', password: PASSWORD }]) {
    expect((await expectAcquireRejection(fixture, await loginOptions(fixture, via, login))).message).toContain('WRONGPASS')
  }
})

test.concurrent('says where a missing password goes', async (context) => {
  const fixture = await openFixture(context, ADMIN)
  expect((await expectAcquireRejection(fixture, { redis: {} })).message).toContain('redis://:password@')
})

test.concurrent('rejects with a wrong password in the URL', async (context) => {
  const fixture = await openFixture(context, ADMIN)
  for (const userInfo of [`:${PASSWORD}`, `nobody:${PASSWORD}`]) {
    const error = await expectAcquireRejection(fixture, { url: `redis://${userInfo}@127.0.0.1:${fixture.proxy.port}` })
    expect(error.message).toContain(`127.0.0.1:${fixture.proxy.port}: WRONGPASS`)
  }
})

const MISSING: Record<string, { permissions: string[]; pattern: RegExp }> = {
  'any required command': { permissions: ['~*', '&*', '+info'], pattern: /NOPERM.*\bevalsha\b/ },
  evalsha: { permissions: [...ALL_PERMISSIONS, '-evalsha'], pattern: /NOPERM.*\bevalsha\b/ },
  'eval, with the script not loaded': { permissions: [...ALL_PERMISSIONS, '-eval'], pattern: /NOPERM.*\beval\b/ },
  'a command that the script calls first': { permissions: [...ALL_PERMISSIONS, '-time'], pattern: /\btime\b/i },
  'a command that the script calls later': { permissions: [...ALL_PERMISSIONS, '-hset'], pattern: /\bhset\b/i },
  'any key': { permissions: ['&*', '+@all'], pattern: /NOPERM.*~lab\d+:\*/ },
  'the lock keys': { permissions: ['~app:*', '&*', '+@all'], pattern: /NOPERM.*~lab\d+:\*/ },
}

for (const [label, { permissions, pattern }] of Object.entries(MISSING)) {
  // Adapters only distinguish two kinds of error: one for the command, and one from inside the script.
  const vias = ['evalsha', 'a command that the script calls later'].includes(label) ? CLIENT_KINDS : CLIENT_KINDS.slice(0, 1)
  test.concurrent.for(vias)(`%s: names the missing permission for ${label}`, async (via, context) => {
    const fixture = await openFixture(context, ADMIN)
    const error = await expectAcquireRejection(fixture, await loginOptions(fixture, via, await addUser(fixture, ...permissions)))
    expect(error.message).toMatch(pattern)
  })
}

for (const [label, permissions, warned] of [
  ['any channel', ['~*', '+@all'], true],
  ['SUBSCRIBE', [...ALL_PERMISSIONS, '-subscribe'], true],
  ['PUBLISH', [...ALL_PERMISSIONS, '-publish'], false],
] as const) {
  test.concurrent.for(CLIENT_KINDS)(`%s: waiting still works without permission for ${label}`, async (via, context) => {
    const fixture = await openFixture(context, ADMIN)
    const options = { ...(await loginOptions(fixture, via, await addUser(fixture, ...permissions))), ttlMs: 1_000 }
    const locksmith = await fixture.createLocksmith(options)
    // Only the waiter needs a short lease, which makes it poll sooner.
    const first = await locksmith.acquire(fixture.name, { ttlMs: 30_000 })
    const waiting = locksmith.acquire(fixture.name)
    await fixture.events.waitFor('waiting')
    expect(await first.release()).toEqual({ released: true })
    const second = await waiting
    expect(second.fencingToken).toBeGreaterThan(first.fencingToken)
    expect(await second.release()).toEqual({ released: true })
    const warnings = reported.filter((event) => event instanceof Error && event.message.includes(`&${fixture.keys.prefix}*`))
    expect(warnings).toMatchObject(warned ? [{ name: 'HalocksmithWarning', code: 'HALOCKSMITH_NO_CHANNEL_RIGHT' }] : [])
  })
}

test.concurrent.for(CLIENT_KINDS)(
  '%s: after ACL DELUSER, a waiter rejects and a held lock is lost at its deadline',
  async (via, context) => {
    const fixture = await openFixture(context, ADMIN)
    const ttlMs = 3_000
    const [locksmith, other] = [
      await fixture.createLocksmith({ ...(await loginOptions(fixture, via, await addUser(fixture, ...ALL_PERMISSIONS))), ttlMs }),
      await fixture.createLocksmith({ redis: ADMIN }),
    ]
    const lock = await locksmith.acquire(`held ${fixture.name}`)
    const { signal } = lock
    const otherLock = await other.acquire(fixture.name)
    const waiting = expectRejection(locksmith.acquire(fixture.name))
    await fixture.events.waitFor('waiting')
    await fixture.redis.command('ACL', 'DELUSER', 'app')
    const deadlineMs = performance.now() + lock.remainingMs
    const error = await settles(waiting)
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('WRONGPASS') })
    expect(inspectDeep(error)).not.toContain(PASSWORD)
    // A renewal may have been in flight when the user was deleted.
    const reason = await abortedBefore(signal, getServerExpiryMs(deadlineMs, ttlMs) + ttlMs / 2)
    expect(reason).toMatchObject({ code: 'LOCK_LOST' })
    expect(inspectDeep(reason)).not.toContain(PASSWORD)
    await otherLock.release()
  },
)

test.concurrent('a held lock is unknown, with the cause, while a permission is missing, and then held again', async (context) => {
  const fixture = await openFixture(context, ADMIN)
  const locksmith = await fixture.createLocksmith({ redis: await addUser(fixture, ...ALL_PERMISSIONS), ttlMs: 4_000 })
  const lock = await locksmith.acquire(fixture.name)
  await fixture.redis.command('ACL', 'SETUSER', 'app', '-evalsha')
  const { message } = await fixture.events.waitFor('unknown')
  expect((message.error as Error).message).toMatch(/NOPERM.*\bevalsha\b/)
  await fixture.redis.command('ACL', 'SETUSER', 'app', '+evalsha')
  await fixture.events.waitFor('held')
  expect(await lock.release()).toEqual({ released: true })
})
