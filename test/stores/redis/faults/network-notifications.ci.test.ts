import { expect, test } from 'vitest'
import type { HeldLock } from '../../../../src/locks/held-lock.js'
import { getSessionId } from '../../../../src/util/claim-id.js'
import {
  CLIENT_KINDS,
  type ClientKind,
  type FaultFixture,
  type FixtureLocksmithOptions,
  useFaultFixtures,
} from '../../../support/faults/fixture.js'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { stopPolling } from '../../../support/processes/polling.js'
import { retryHintFor, signMessage } from '../../../support/store/session-listener.js'
import { settles } from '../../../support/util/settles.js'

/** C5, C10: grant notifications are lost, duplicated, reordered, delayed or forged. */

const openFixture = useFaultFixtures()

/** Waiters poll every two seconds, so with this lease the machine can stall for the remaining three without a waiter losing its grant. */
const TTL_MS = 5_000

async function open(fixture: FaultFixture, options?: FixtureLocksmithOptions) {
  const [locksmith, other] = [
    await fixture.createLocksmith({ ttlMs: TTL_MS, ...NO_HANDOFF, ...options }),
    await fixture.createLocksmith({ direct: true }),
  ]
  await fixture.warmUp(locksmith)
  return { locksmith, other, held: await other.acquire(fixture.name) }
}

/** Queues `count` claims, checks mutual exclusion, and resolves to the acquisition order once all have released. */
async function runClaims(fixture: FaultFixture, options: FixtureLocksmithOptions, count: number): Promise<number[]> {
  const { locksmith, held } = await open(fixture, options)
  const entered: number[] = []
  const tokens = [held.fencingToken]
  let activeHolders = 0
  const claims = Array.from({ length: count }, (_, i) =>
    locksmith.using(fixture.name, async ({ fencingToken }) => {
      expect(++activeHolders).toBe(1)
      entered.push(i)
      tokens.push(fencingToken)
      await fixture.redis.command('PING')
      activeHolders--
    }),
  )
  await fixture.events.waitFor('waiting', count)
  expect(await held.release()).toEqual({ released: true })
  await Promise.all(claims)
  expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
  expect(fixture.events.all('released').every(({ message }) => message.released)).toBe(true)
  return entered
}

test.concurrent.for(CLIENT_KINDS)(
  '%s: all notifications are lost: waiters acquire the lock in order, slightly later',
  async (via, context) => {
    const fixture = await openFixture(context)
    fixture.proxy.dropPushes()
    expect(await runClaims(fixture, { via }, 3)).toEqual([0, 1, 2])
    // Three grants, and the call of the first run.
    expect(fixture.proxy.pushes.dropped).toBeGreaterThanOrEqual(4)
  },
)

test.concurrent.for(CLIENT_KINDS)('%s: all notifications arrive three times: each waiter acquires the lock once', async (via, context) => {
  const fixture = await openFixture(context)
  fixture.proxy.duplicatePushes(3)
  expect(await runClaims(fixture, { via }, 20)).toEqual(Array.from({ length: 20 }, (_, i) => i))
})

test.concurrent.for(CLIENT_KINDS)('%s: all notifications are slightly delayed: every waiter acquires the lock', async (via, context) => {
  const fixture = await openFixture(context)
  fixture.proxy.delayPushes(100)
  expect(await runClaims(fixture, { via }, 5)).toEqual([0, 1, 2, 3, 4])
})

for (const order of ['kept', 'reversed'] as const) {
  test.concurrent.for(CLIENT_KINDS)(`%s: stale notifications have no effect (order ${order})`, async (via, context) => {
    const fixture = await openFixture(context)
    const { locksmith, held } = await open(fixture, { via })
    fixture.proxy.holdPushes()
    const claims = [0, 1].map(() => locksmith.acquire(fixture.name))
    await fixture.events.waitFor('waiting', 2)
    await held.release()
    await (await claims[0])?.release()
    const last = (await claims[1]) as HeldLock
    const { signal } = last
    expect(fixture.proxy.heldPushes).toBe(2)
    fixture.proxy.releasePushes(order)
    // The locksmith checks any claim that a hint names. This hint arrives after the stale notifications.
    const checked = fixture.proxy.onCommand(fixture.matchOperation('R'), 'pass')
    const [id] = (await fixture.holders()) as [string]
    await fixture.redis.command('PUBLISH', fixture.keys.inboxChannel(getSessionId(id)), retryHintFor(id))
    await checked.hit()
    last.assertHeld()
    expect(signal.aborted).toBe(false)
    expect(await fixture.holders()).toHaveLength(1)
    expect(await last.release()).toEqual({ released: true })
    expect(fixture.events.all('granted')).toHaveLength(3)
  })
}

test.concurrent.for(CLIENT_KINDS)('%s: ignores a grant that arrives while another process holds the lock', async (via, context) => {
  const fixture = await openFixture(context)
  const { locksmith, other, held } = await open(fixture, { via, ttlMs: 2_000 })
  let allowPolls = (_: 'pass'): void => {}
  const pollsAllowed = new Promise<'pass'>((resolve) => (allowPolls = resolve))
  let entered = false
  const waiting = locksmith.acquire(fixture.name).then((lock) => {
    entered = true
    return lock
  })
  await fixture.events.waitFor('waiting')
  fixture.proxy.holdPushes()
  const polls = fixture.proxy.onCommand(fixture.matchOperation('A'), () => pollsAllowed)
  await held.release()
  const { token } = await fixture.state()
  // The waiter's grant expires unnoticed, and another process acquires the lock.
  const between = await other.acquire(fixture.name)
  expect(between.fencingToken).toBeGreaterThan(Number(token))
  expect(fixture.proxy.heldPushes).toBe(1)
  fixture.proxy.releasePushes()
  await polls.hit()
  allowPolls('pass')
  await fixture.waitForWaiters(1)
  expect(entered).toBe(false)
  expect(await fixture.holders()).toHaveLength(1)
  expect(await between.release()).toEqual({ released: true })
  expect((await waiting).fencingToken).toBeGreaterThan(between.fencingToken)
})

test.concurrent('acquires the lock when the subscriber connection has gone silent', async (context) => {
  const fixture = await openFixture(context)
  const { locksmith, held } = await open(fixture, { via: 'ioredis 6' })
  const waiting = locksmith.acquire(fixture.name)
  await fixture.events.waitFor('waiting')
  fixture.proxy.blackHole(({ subscribed }) => subscribed)
  await held.release()
  const lock = await waiting
  expect(lock.fencingToken).toBeGreaterThan(held.fencingToken)
  expect(await lock.release()).toEqual({ released: true })
})

/** Returns the sequence number of a claim, the only part of its id that messages contain. */
const getClaimNumber = (id: string) => id.slice(id.indexOf('.') + 1)
const grant = (number: string, token: unknown = 1, at: unknown = Date.now(), leaseMs: unknown = 5_000) =>
  `g ${number} ${token} ${at} ${leaseMs} 0`

/** Messages that a session with one held and one waiting claim must ignore, even if they are correctly signed. */
function invalidMessages(held: string, waiting: string): string[] {
  return [
    '',
    ' ',
    'g',
    'c',
    'hello',
    '{"type":"grant"}',
    `g ${waiting}`,
    `g ${waiting} 1 ${Date.now()}`,
    `g ${waiting} 1 ${Date.now()} 5000`,
    `g ${waiting} 1 ${Date.now()} 5000 2`,
    `${grant(waiting)} 1`,
    `${grant(waiting)}\n`,
    `\n${grant(waiting)}`,
    grant(waiting).toUpperCase(),
    grant('zzz'),
    grant(''),
    grant('x'.repeat(200)),
    grant('__proto__'),
    ...[-1, 1.5, '1e3', 'NaN', 'Infinity', '', '9'.repeat(17)].flatMap((invalid) => [
      grant(waiting, invalid),
      grant(waiting, 1, invalid),
      grant(waiting, 1, undefined, invalid),
    ]),
    // A token that is not a safe integer, and leases that have already expired.
    grant(waiting, '9999999999999999'),
    grant(waiting, 1, undefined, 0),
    grant(waiting, 1, 0),
    // A grant for a claim that already holds its lock.
    grant(held),
    'c zzz',
    'o zzz',
    'o',
    `c ${'x'.repeat(1_000)}`,
    '*3\r\n$7\r\nmessage\r\n$1\r\nx\r\n$1\r\ny\r\n',
  ]
}

/**
 * Otherwise valid grants with a missing or wrong signature, from a sender that knows the channel and the claim number but not the session.
 */
function forgeries(channel: string, waiting: string): string[] {
  const payload = grant(waiting, Date.now() * 1_000)
  const digest = channel.slice(channel.lastIndexOf(':') + 1)
  return [
    payload,
    `${payload} `,
    `${payload} ${digest}`,
    signMessage('', payload),
    signMessage(digest, payload),
    signMessage(channel, payload),
    signMessage('x'.repeat(22), payload),
  ]
}

const OVERSIZED_AND_BINARY = [
  'x'.repeat(5_000_000),
  grant('1').padEnd(1_000_000),
  Buffer.from([0xff, 0xfe, 0x00, 0x80, 0x0d, 0x0a]),
  Buffer.concat([Buffer.from('g 1 '), Buffer.from([0xc3, 0x28])]),
]

async function openForged(fixture: FaultFixture, via: ClientKind) {
  const [locksmith, other] = [await fixture.createLocksmith({ via }), await fixture.createLocksmith({ direct: true })]
  await fixture.warmUp(locksmith)
  const ownLock = await locksmith.acquire(`mine ${fixture.name}`)
  const [held] = (await fixture.holders(ownLock.name)) as [string]
  const otherLock = await other.acquire(fixture.name)
  const waiting = locksmith.acquire(fixture.name)
  await fixture.events.waitFor('waiting')
  const [id] = (await fixture.waiters()) as [string]
  const session = getSessionId(id)
  const channel = fixture.keys.inboxChannel(session)
  /** Publishes the messages and resolves once the locksmith has processed them, which a trailing hint shows by triggering a renewal. */
  const publish = async (messages: readonly (string | Buffer)[]) => {
    for (const message of messages) expect(await fixture.redis.command('PUBLISH', channel, message)).toBe(1)
    const checked = fixture.proxy.onCommand(fixture.matchOperation('R', ownLock.name), 'pass', { times: 1 })
    await fixture.redis.command('PUBLISH', channel, retryHintFor(held))
    await checked.hit()
  }
  return { ownLock, otherLock, waiting, held, id, session, channel, publish }
}

test.concurrent.for(CLIENT_KINDS)('%s: malformed and forged messages are ignored', async (via, context) => {
  const fixture = await openFixture(context)
  const { ownLock, otherLock, waiting, held, id, session, channel, publish } = await openForged(fixture, via)
  const { signal } = ownLock
  let granted = false
  void waiting.then(() => (granted = true))
  const malformed = invalidMessages(getClaimNumber(held), getClaimNumber(id))
  await publish([
    ...malformed,
    ...malformed.map((payload) => signMessage(session, payload)),
    ...forgeries(channel, getClaimNumber(id)),
    ...OVERSIZED_AND_BINARY,
  ])
  expect(granted).toBe(false)
  expect(signal.aborted).toBe(false)
  ownLock.assertHeld()
  expect(await fixture.waiters()).toEqual([id])

  expect(await otherLock.release()).toEqual({ released: true })
  const lock = await waiting
  expect(lock.fencingToken).toBeGreaterThan(otherLock.fencingToken)
  expect(await lock.release()).toEqual({ released: true })
  expect(await ownLock.release()).toEqual({ released: true })
})

test.concurrent('thousands of bogus messages do not block the holder or the waiter', async (context) => {
  const fixture = await openFixture(context)
  const { ownLock, otherLock, waiting, id, session, channel, publish } = await openForged(fixture, 'our own connection')
  const flood = Array.from({ length: 3_000 }, (_, i) => signMessage(session, grant(`${i.toString(36)}0`, i)))
  const publisher = await fixture.redis.connect()
  await Promise.all(flood.map((message) => publisher.command('PUBLISH', channel, message)))
  // Valid hints, repeated: each triggers a poll, which changes nothing.
  await Promise.all(Array.from({ length: 100 }, () => publisher.command('PUBLISH', channel, retryHintFor(id))))
  await publish([])
  ownLock.assertHeld()
  expect(await fixture.waiters()).toEqual([id])
  await otherLock.release()
  await (await waiting).release()
})

test.concurrent('messages to other channels and sessions have no effect', async (context) => {
  const fixture = await openFixture(context)
  const { ownLock, otherLock, waiting, id, session, publish } = await openForged(fixture, 'our own connection')
  const { keys } = fixture
  for (const channel of [
    keys.inboxPrefix,
    keys.inboxChannel('other'),
    keys.stateKey(fixture.name),
    `${keys.prefix}inbox`,
    `${keys.inboxPrefix}${session}`,
    '*',
  ]) {
    expect(await fixture.redis.command('PUBLISH', channel, signMessage(session, grant(getClaimNumber(id))))).toBe(0)
  }
  await publish([])
  expect(await fixture.waiters()).toEqual([id])
  await otherLock.release()
  await (await waiting).release()
  await ownLock.release()
})

test('subtracts the delivery delay from the lease of a pushed grant', async (context) => {
  // A poll could find the grant before its message arrives.
  await stopPolling()
  const fixture = await openFixture(context)
  const { locksmith, held } = await open(fixture, { ttlMs: 5_000 })
  const remaining = locksmith.acquire(fixture.name).then(({ remainingMs }) => remainingMs)
  await fixture.events.waitFor('waiting')
  fixture.proxy.delayPushes(200)
  await held.release()
  // Enough of the lease remains for the grant to be used without another request.
  expect(await settles(remaining)).toBeLessThanOrEqual(5_000 - 200)
})
