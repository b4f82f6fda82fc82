import { expect, test } from 'vitest'
import { getSessionId, toPublicId } from '../../../../src/util/claim-id.js'
import {
  CLIENT_KINDS,
  type ClientKind,
  expectRejection,
  type FaultFixture,
  settlesWithin,
  useFaultFixtures,
} from '../../../support/faults/fixture.js'
import type { CommandRule } from '../../../support/servers/proxy.js'
import { retryHintFor } from '../../../support/store/session-listener.js'

/** C1, C2, C8: a request is executed but its reply is lost with the connection, or a request arrives after its claim has ended. */

const openFixture = useFaultFixtures()

async function open(fixture: FaultFixture, via: ClientKind) {
  const [locksmith, other] = [await fixture.createLocksmith({ via }), await fixture.createLocksmith({ direct: true })]
  await fixture.warmUp(locksmith, other)
  return { locksmith, other }
}

test.concurrent.for(CLIENT_KINDS)(
  '%s: lost grant reply: the claim recovers the grant, and the release frees the lock',
  async (via, context) => {
    const fixture = await openFixture(context)
    const { locksmith, other } = await open(fixture, via)
    const lost = fixture.proxy.dropReplies(fixture.matchOperation('A'))
    const lock = await locksmith.acquire(fixture.name)
    expect(lost.hits).toBe(1)
    const { token } = await fixture.state()
    expect(lock.fencingToken).toBe(Number(token))
    expect(await fixture.holders()).toHaveLength(1)
    expect(await other.tryAcquire(fixture.name)).toBeNull()
    expect(await lock.release()).toEqual({ released: true })
    expect(fixture.events.all('granted')).toHaveLength(1)
    expect(fixture.events.all('lost')).toEqual([])
    expect(await fixture.holders()).toEqual([])
  },
)

test.concurrent('lost grant reply on a silent connection: the claim recovers the grant on a new connection', async (context) => {
  const fixture = await openFixture(context)
  const { locksmith } = await open(fixture, 'our own connection')
  fixture.proxy.dropReplies(fixture.matchOperation('A'), { by: 'hole' })
  const lock = await locksmith.acquire(fixture.name, { waitMs: 10_000 })
  expect(lock.fencingToken).toBe(Number((await fixture.state()).token))
  expect(await fixture.holders()).toHaveLength(1)
  expect(await lock.release()).toEqual({ released: true })
})

test.concurrent.for(CLIENT_KINDS)('%s: lost tryAcquire reply: the grant is recovered or released, never leaked', async (via, context) => {
  const fixture = await openFixture(context)
  const { locksmith, other } = await open(fixture, via)
  const lost = fixture.proxy.dropReplies(fixture.matchOperation('A'))
  const recovered = await locksmith.tryAcquire(fixture.name)
  expect(lost.hits).toBe(1)
  expect(await recovered?.release()).toEqual({ released: true })
  fixture.proxy.dropReplies(fixture.matchOperation('A'), { times: 2 })
  expect(await expectRejection(locksmith.tryAcquire(fixture.name))).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
  // Long before the 30 s lease expires.
  const lock = await other.acquire(fixture.name, { waitMs: 10_000 })
  expect(await fixture.holders()).toHaveLength(1)
  await lock.release()
})

test.concurrent.for(CLIENT_KINDS)('%s: lost waiting reply: the claim has exactly one queue slot', async (via, context) => {
  const fixture = await openFixture(context)
  const { locksmith, other } = await open(fixture, via)
  // Uses a separate locksmith, because the holder's would hand the lock off locally.
  const third = await fixture.createLocksmith({ direct: true })
  await fixture.warmUp(third)
  const held = await other.acquire(fixture.name)
  const lost = fixture.proxy.dropReplies(fixture.matchOperation('A'))
  const waiting = locksmith.acquire(fixture.name)
  await lost.hit()
  const behind = third.acquire(fixture.name)
  await fixture.events.waitFor('waiting', 2)
  const ids = await fixture.waiters()
  expect(ids).toHaveLength(2)
  await fixture.waitForSubscribers(3)
  expect(await held.release()).toEqual({ released: true })
  const lock = await waiting
  expect(await fixture.holders()).toEqual([ids[0]])
  expect(await lock.release()).toEqual({ released: true })
  await (await behind).release()
  expect(fixture.events.all('granted').map(({ message }) => message.id)).toEqual([expect.any(String), ...ids.map(toPublicId)])
})

test.concurrent.for(CLIENT_KINDS)('%s: lost release reply: reports the lock as released', async (via, context) => {
  const fixture = await openFixture(context)
  const { locksmith } = await open(fixture, via)
  const lock = await locksmith.acquire(fixture.name)
  const lost = fixture.proxy.dropReplies(fixture.matchOperation('L'))
  expect(await lock.release()).toEqual({ released: true })
  expect(lost.hits).toBe(1)
  expect(lock.state).toBe('released')
  expect(lock.signal.aborted).toBe(false)
  expect(await lock.release()).toEqual({ released: false, reason: 'already released' })
})

test.concurrent.for(CLIENT_KINDS)(
  '%s: lost release reply with waiters: reports the lock as released, and grants it once',
  async (via, context) => {
    const fixture = await openFixture(context)
    const { locksmith, other } = await open(fixture, via)
    const lock = await locksmith.acquire(fixture.name)
    const waiting = [other.acquire(fixture.name), other.acquire(fixture.name)] as const
    await fixture.events.waitFor('waiting', 2)
    fixture.proxy.dropReplies(fixture.matchOperation('L'))
    expect(await lock.release()).toEqual({ released: true })
    const next = await waiting[0]
    expect(await fixture.holders()).toHaveLength(1)
    expect(await fixture.waiters()).toHaveLength(1)
    await next.release()
    await (await waiting[1]).release()
  },
)

test.concurrent.for(CLIENT_KINDS)('%s: lost renewal reply: the state is unknown until the next renewal', async (via, context) => {
  const fixture = await openFixture(context)
  const { locksmith } = await open(fixture, via)
  const lock = await locksmith.acquire(fixture.name, { ttlMs: 6_000 })
  const { signal } = lock
  fixture.proxy.dropReplies(fixture.matchOperation('R'))
  const { message } = await fixture.events.waitFor('unknown')
  expect(message.error).toBeInstanceOf(Error)
  await fixture.events.waitFor('held')
  expect(lock.state).toBe('held')
  expect(signal.aborted).toBe(false)
  expect(await lock.release()).toEqual({ released: true })
  expect(fixture.events.kinds).toEqual(['granted', 'unknown', 'held', 'released'])
})

test.concurrent.for(CLIENT_KINDS)('%s: lost cancel request, then lost cancel reply: the queue slot is removed', async (via, context) => {
  const fixture = await openFixture(context)
  const { locksmith, other } = await open(fixture, via)
  const held = await other.acquire(fixture.name)
  const controller = new AbortController()
  const waiting = expectRejection(locksmith.acquire(fixture.name, { signal: controller.signal }))
  await fixture.events.waitFor('waiting')
  const droppedRequest = fixture.proxy.onCommand(fixture.matchOperation('L'), 'cut before', { times: 1 })
  const droppedReply = fixture.proxy.dropReplies(fixture.matchOperation('L'))
  controller.abort(new Error('not any more'))
  expect(await settlesWithin(50, waiting)).toBe(controller.signal.reason)
  await droppedRequest.hit()
  expect(await fixture.waiters()).toHaveLength(1)
  await droppedReply.hit()
  await fixture.waitForWaiters(0)
  await held.release()
  expect(await fixture.holders()).toEqual([])
})

const CANCELED_REPLY = ['4']

/** Delivers the dropped request to the server and resolves to the reply, which no client receives. */
async function deliverLate(fixture: FaultFixture, lost: CommandRule): Promise<string[]> {
  const { name, args } = await lost.hit()
  const [time, ...replies] = String(await fixture.redis.command(name, ...args)).split('\n')
  expect(time).toMatch(new RegExp(`^${args.at(-1)}\\d{16}( \\w+)?$`))
  return replies
}

const loseRequest = (fixture: FaultFixture): CommandRule => fixture.proxy.onCommand(fixture.matchOperation('A'), 'cut before', { times: 1 })

/** Waits until the server has a tombstone for the claim. */
const waitForTombstone = (fixture: FaultFixture) => fixture.eventually(async () => expect(await fixture.state()).toHaveProperty('gone'))

test.concurrent('late request on the old connection: rejected after the claim was canceled on the new one', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith()
  await fixture.warmUp(locksmith)
  const arrived = fixture.proxy.onCommand(fixture.matchOperation('A'), 'hole before', { times: 1 })
  const timedOut = expectRejection(locksmith.acquire(fixture.name, { waitMs: 500 }))
  await arrived.hit()
  expect(await timedOut).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  // Two requests time out after two seconds each, and then the client reconnects.
  await waitForTombstone(fixture)
  expect(fixture.proxy.connections.size).toBe(2)
  const before = await fixture.state()
  fixture.proxy.heal('late')
  // The old connection closes once the server has read its data.
  await fixture.eventually(async () => expect(fixture.proxy.connections.size).toBe(1))
  expect(await fixture.state()).toEqual(before)
  expect(await fixture.holders()).toEqual([])
  expect(await fixture.waiters()).toEqual([])
})

for (const [outcome, waitOptions, code] of [
  ['aborted', { waitMs: 60_000 }, 'ABORTED'],
  ['timed out', { waitMs: 50 }, 'LOCK_UNAVAILABLE'],
  ['a single attempt', { waitMs: 0 }, 'LOCK_UNAVAILABLE'],
] as const) {
  test.concurrent(`late request of a claim that was ${outcome}: rejected`, async (context) => {
    const fixture = await openFixture(context)
    const locksmith = await fixture.createLocksmith()
    await fixture.warmUp(locksmith)
    const loseAndRefuse = () => {
      fixture.proxy.refuse()
      return 'cut before' as const
    }
    const lost = fixture.proxy.onCommand(fixture.matchOperation('A'), loseAndRefuse, { times: 1 })
    const controller = new AbortController()
    const error = expectRejection(locksmith.acquire(fixture.name, { ...waitOptions, signal: controller.signal }))
    await lost.hit()
    if (code === 'ABORTED') controller.abort(Object.assign(new Error(), { code }))
    expect(await error).toMatchObject({ code })
    await fixture.proxy.accept()
    await waitForTombstone(fixture)
    expect(await deliverLate(fixture, lost)).toEqual(CANCELED_REPLY)
    expect(await fixture.holders()).toEqual([])
    const { token } = await fixture.state()
    expect(token).toBeUndefined()
  })
}

test.concurrent.for(CLIENT_KINDS)('%s: late request of a claim that was resent, queued and aborted: rejected', async (via, context) => {
  const fixture = await openFixture(context)
  const [locksmith, other] = [await fixture.createLocksmith({ via }), await fixture.createLocksmith({ direct: true })]
  await fixture.warmUp(locksmith)
  const held = await other.acquire(fixture.name)
  const lost = loseRequest(fixture)
  const controller = new AbortController()
  const error = expectRejection(locksmith.acquire(fixture.name, { signal: controller.signal }))
  await fixture.events.waitFor('waiting')
  controller.abort(new Error('not any more'))
  expect(await error).toBe(controller.signal.reason)
  await fixture.waitForWaiters(0)
  await held.release()
  await waitForTombstone(fixture)
  expect(await deliverLate(fixture, lost)).toEqual(CANCELED_REPLY)
  expect(await fixture.holders()).toEqual([])
})

test.concurrent.for(CLIENT_KINDS)('%s: late request of a claim that was resent, granted and released: rejected', async (via, context) => {
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith({ via })
  await fixture.warmUp(locksmith)
  const lost = loseRequest(fixture)
  const lock = await locksmith.acquire(fixture.name)
  expect(await lock.release()).toEqual({ released: true })
  await waitForTombstone(fixture)
  expect(await deliverLate(fixture, lost)).toEqual(CANCELED_REPLY)
  expect(await fixture.holders()).toEqual([])
})

test.concurrent("late request of an owner's lock that was deleted: a new handle does not revive an earlier one", async (context) => {
  const fixture = await openFixture(context)
  const [locksmith, other] = [await fixture.createLocksmith(), await fixture.createLocksmith({ direct: true })]
  await fixture.warmUp(locksmith, other)
  const lost = loseRequest(fixture)
  const lock = await locksmith.acquire(fixture.name, { ttlMs: 600_000, owner: 'run-1' })
  await fixture.redis.command('DEL', fixture.keys.stateKey(fixture.name))
  await other.using(fixture.name, () => {})
  await deliverLate(fixture, lost)
  await expect(locksmith.restore({ name: fixture.name, owner: 'run-1' })).rejects.toMatchObject({ code: 'LOCK_LOST' })
  await expect(lock.extend()).rejects.toMatchObject({ code: 'LOCK_LOST' })
  await fixture.eventually(async () => expect(await fixture.holders()).toEqual([]))
})

test.concurrent.for(['extend', 'restore'])('late request of a lock that was deleted: %s() reports the loss', async (method, context) => {
  const fixture = await openFixture(context)
  const [locksmith, other] = [await fixture.createLocksmith(), await fixture.createLocksmith({ direct: true })]
  await fixture.warmUp(locksmith, other)
  const lost = loseRequest(fixture)
  const lock = await locksmith.acquire(fixture.name, { ttlMs: 600_000, autoExtend: false })
  const serialized = method === 'restore' ? lock.serialize() : undefined
  await fixture.redis.command('DEL', fixture.keys.stateKey(fixture.name))
  await other.using(fixture.name, () => {})
  expect((await deliverLate(fixture, lost))[0]).toMatch(/^1 /)
  await expect(serialized === undefined ? lock.extend() : other.restore(serialized)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  // Only the process that sent the request cancels its grant.
  if (serialized !== undefined) await other.forceRelease(fixture.name)
  await fixture.eventually(async () => expect(await fixture.holders()).toEqual([]))
})

/** Sets up a waiting claim whose poll request the proxy holds back until the connection is cut. */
async function holdBackPoll(fixture: FaultFixture, options: { signal?: AbortSignal } = {}) {
  const [locksmith, other] = [await fixture.createLocksmith(), await fixture.createLocksmith({ direct: true })]
  await fixture.warmUp(locksmith, other)
  const held = await other.acquire(fixture.name)
  const entering = locksmith.acquire(fixture.name, options)
  await fixture.events.waitFor('waiting')
  await fixture.waitForWaiters(1)
  const [id = ''] = await fixture.waiters()
  let cut = () => {}
  const isCut = new Promise<'cut before'>((resolve) => {
    cut = () => resolve('cut before')
  })
  const lost = fixture.proxy.onCommand(fixture.matchOperation('A'), () => isCut, { times: 1 })
  await fixture.redis.command('PUBLISH', fixture.keys.inboxChannel(getSessionId(id)), retryHintFor(id))
  await lost.hit()
  return { held, entering, lost, cut }
}

test.concurrent('late request of a claim that was granted by a notification and released on a new connection: rejected', async (context) => {
  const fixture = await openFixture(context)
  const { held, entering, lost, cut } = await holdBackPoll(fixture)
  await held.release()
  const lock = await entering
  // The renewal is queued behind the delayed request, so it arrives on the new connection.
  const confirmation = fixture.proxy.onCommand(fixture.matchOperation('R'), 'pass')
  cut()
  await confirmation.hit()
  expect(await lock.release()).toEqual({ released: true })
  await waitForTombstone(fixture)
  expect(await deliverLate(fixture, lost)).toEqual(CANCELED_REPLY)
  expect(await fixture.holders()).toEqual([])
})

test.concurrent('late request of a claim that was granted by a notification and whose release was also lost: rejected', async (context) => {
  const fixture = await openFixture(context)
  const { held, entering, lost, cut } = await holdBackPoll(fixture)
  await held.release()
  const releasing = (await entering).release()
  cut()
  expect(await releasing).toEqual({ released: true })
  await waitForTombstone(fixture)
  expect(await deliverLate(fixture, lost)).toEqual(CANCELED_REPLY)
  expect(await fixture.holders()).toEqual([])
})

test.concurrent('late request of a queued claim that was aborted in the meantime: rejected', async (context) => {
  const fixture = await openFixture(context)
  const controller = new AbortController()
  const { held, entering, lost, cut } = await holdBackPoll(fixture, { signal: controller.signal })
  const aborted = expectRejection(entering)
  controller.abort(new Error('not any more'))
  expect(await aborted).toBe(controller.signal.reason)
  cut()
  await fixture.waitForWaiters(0)
  await held.release()
  await waitForTombstone(fixture)
  expect(await deliverLate(fixture, lost)).toEqual(CANCELED_REPLY)
  expect(await fixture.holders()).toEqual([])
})

test.concurrent('late request while the lock is held: returns the same grant and token', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith()
  await fixture.warmUp(locksmith)
  const lost = loseRequest(fixture)
  const lock = await locksmith.acquire(fixture.name)
  expect(await deliverLate(fixture, lost)).toEqual([`1 ${lock.fencingToken} 30000 0`])
  expect(await fixture.holders()).toHaveLength(1)
  expect(await lock.release()).toEqual({ released: true })
})

test.concurrent('late renewals and releases of an earlier holder do not affect a later holder', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith()
  const renewal = fixture.proxy.onCommand(fixture.matchOperation('R'), 'pass', { times: 1 })
  const release = fixture.proxy.onCommand(fixture.matchOperation('L'), 'pass', { times: 1 })
  const first = await locksmith.acquire(fixture.name)
  await first.extend()
  await first.release()
  const second = await locksmith.acquire(fixture.name)
  const before = await fixture.state()
  expect(await deliverLate(fixture, renewal)).toEqual(['0'])
  expect(await deliverLate(fixture, release)).toEqual(['0'])
  expect(await fixture.state()).toEqual(before)
  expect(await second.release()).toEqual({ released: true })
})
