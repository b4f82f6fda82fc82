import { expect, test } from 'vitest'
import {
  CLIENT_KINDS,
  type ClientKind,
  expectRejection,
  type FaultFixture,
  type FixtureLocksmithOptions,
  settlesWithin,
  useFaultFixtures,
} from '../../../support/faults/fixture.js'
import { BLACK_HOLE, CONNECTION_RESET, SERVER_KILLED, SERVER_PAUSED } from '../../../support/faults/outages.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { settles } from '../../../support/util/settles.js'

/**
 * C3, C4, C7, S1: the server is unreachable, from the start or while a claim waits. The claim keeps waiting, and is granted after the
 * outage or rejects with the cause.
 */

const openFixture = useFaultFixtures()

/** Returns a locksmith, and a lock that another locksmith holds. The holder bypasses the proxy, and its lease outlasts the test. */
async function setUpHeldLock(fixture: FaultFixture, options?: FixtureLocksmithOptions) {
  const [holder, locksmith] = [await fixture.createLocksmith({ direct: true }), await fixture.createLocksmith(options)]
  await fixture.warmUp(locksmith)
  return { lock: await holder.acquire(fixture.name), locksmith }
}

for (const outage of [SERVER_KILLED, SERVER_PAUSED]) {
  test.concurrent.for(CLIENT_KINDS)(
    `${outage.label}, %s: grants the lock after the outage when it was released during the outage`,
    async (via, context) => {
      const fixture = await openFixture(context, outage.dedicatedServer)
      const { lock, locksmith } = await setUpHeldLock(fixture, { via })
      const waiting = locksmith.acquire(fixture.name, { waitMs: 15_000 })
      await fixture.events.waitFor('waiting')
      await outage.begin(fixture)
      const releasing = lock.release()
      await outage.end(fixture)
      expect(await releasing).toEqual({ released: true })
      const granted = await waiting
      expect(granted.fencingToken).toBeGreaterThan(lock.fencingToken)
      expect(await granted.release()).toEqual({ released: true })
    },
  )
}

test.concurrent.for(CLIENT_KINDS)(
  'a cut connection, %s: the waiter is skipped while disconnected, and granted after it reconnects',
  async (via, context) => {
    const fixture = await openFixture(context)
    const { lock, locksmith } = await setUpHeldLock(fixture, { via })
    const waiting = locksmith.acquire(fixture.name, { waitMs: 15_000 })
    await fixture.events.waitFor('waiting')
    await CONNECTION_RESET.begin(fixture)
    await fixture.waitForSubscribers(1)
    expect(await lock.release()).toEqual({ released: true })
    expect(await fixture.waiters()).toEqual([])
    expect(await fixture.holders()).toEqual([])
    await CONNECTION_RESET.end(fixture)
    const granted = await waiting
    expect(granted.fencingToken).toBeGreaterThan(lock.fencingToken)
  },
)

for (const healMode of ['late', 'reset'] as const) {
  test.concurrent.for(CLIENT_KINDS)(
    `a black hole healed by "${healMode}", %s: the waiter discovers a grant whose notification it missed`,
    async (via, context) => {
      const fixture = await openFixture(context)
      const { lock, locksmith } = await setUpHeldLock(fixture, { via })
      const waiting = locksmith.acquire(fixture.name, { waitMs: 15_000 })
      await fixture.events.waitFor('waiting')
      const poll = fixture.proxy.onCommand(fixture.matchOperation('A'), 'pass')
      await BLACK_HOLE.begin(fixture)
      expect(await lock.release()).toEqual({ released: true })
      // The server cannot tell that the notification is not delivered.
      expect(await fixture.waiters()).toEqual([])
      expect(await fixture.holders()).toHaveLength(1)
      await poll.hit()
      fixture.proxy.heal(healMode)
      const granted = await waiting
      expect(granted.state).toBe('held')
      expect(granted.fencingToken).toBeGreaterThan(lock.fencingToken)
      expect(await granted.release()).toEqual({ released: true })
    },
  )
}

for (const outage of [SERVER_KILLED, CONNECTION_RESET, SERVER_PAUSED, BLACK_HOLE]) {
  test.concurrent.for(outage === SERVER_KILLED ? CLIENT_KINDS : CLIENT_KINDS.slice(0, 1))(
    `${outage.label}, %s, for the whole wait: rejects with LOCK_UNAVAILABLE and cancels the claim`,
    async (via, context) => {
      const fixture = await openFixture(context, outage.dedicatedServer)
      const { lock, locksmith } = await setUpHeldLock(fixture, { via })
      // Allows for one poll (there are two per lease), plus the two seconds until the poll times out.
      const waitMs = outage.silent ? 6_000 : 3_000
      const waiting = expectRejection(locksmith.acquire(fixture.name, { waitMs, ttlMs: 500 }))
      const settled = settles(waiting)
      await fixture.events.waitFor('waiting')
      await outage.begin(fixture)
      const error = await settled
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
      expect(error.cause).toBeInstanceOf(Error)
      await outage.end(fixture)
      await fixture.waitForWaiters(0)
      expect(await fixture.holders()).toHaveLength(1)
      expect(await lock.release()).toEqual({ released: true })
    },
  )
}

const CUTS: readonly { label: string; vias: readonly ClientKind[]; cut: (fixture: FaultFixture) => void }[] = [
  { label: 'a connection', vias: CLIENT_KINDS, cut: ({ proxy }) => proxy.resetConnections() },
  {
    label: 'only the subscriber connection',
    vias: ['ioredis 6'],
    cut: ({ proxy }) => proxy.resetConnections(({ subscribed }) => subscribed),
  },
]

for (const { label, vias, cut } of CUTS) {
  test.for(vias)(`${label} is cut repeatedly, %s: the claim polls after each reconnect`, async (via, context) => {
    await stopPolling()
    const fixture = await openFixture(context)
    const { lock, locksmith } = await setUpHeldLock(fixture, { via })
    const waiting = locksmith.acquire(fixture.name)
    await fixture.events.waitFor('waiting')
    const cutFourTimes = async () => {
      for (let times = 1; times <= 4; times++) {
        cut(fixture)
        await fixture.proxy.onCommand(fixture.matchOperation('A'), 'pass', { times: 1 }).hit()
        // The poll's reply arrives before this one. A lost request would be retried anyway, and would prove nothing.
        await fixture.eventually(() => locksmith.query({ name: fixture.name }))
      }
    }
    await settles(cutFourTimes())
    await lock.release()
    await (await waiting).release()
  })
}

test.concurrent('rejects with LOCK_TIMEOUT when the server is reachable and the lock is busy', async (context) => {
  const fixture = await openFixture(context)
  const { locksmith } = await setUpHeldLock(fixture)
  const error = await settles(expectRejection(locksmith.acquire(fixture.name, { waitMs: 2_000 })))
  expect(error).toMatchObject({ code: 'LOCK_TIMEOUT', key: fixture.name })
  expect(await locksmith.tryAcquire(fixture.name)).toBeNull()
})

test.concurrent('rejects with LOCK_TIMEOUT when the lock is still busy after an outage', async (context) => {
  const fixture = await openFixture(context)
  const { locksmith } = await setUpHeldLock(fixture)
  const waiting = expectRejection(locksmith.acquire(fixture.name, { waitMs: 3_000 }))
  await fixture.events.waitFor('waiting')
  const poll = fixture.proxy.onCommand(fixture.matchOperation('A'), 'pass')
  await CONNECTION_RESET.begin(fixture)
  await fixture.waitForSubscribers(1)
  await CONNECTION_RESET.end(fixture)
  await poll.hit()
  expect(await waiting).toMatchObject({ code: 'LOCK_TIMEOUT' })
})

async function createDisconnected(fixture: FaultFixture, via: ClientKind) {
  fixture.proxy.refuse()
  return fixture.createLocksmith({ via, waits: false })
}

test.concurrent.for(CLIENT_KINDS)('%s: tryAcquire reports the address and the cause', async (via, context) => {
  const fixture = await openFixture(context)
  const locksmith = await createDisconnected(fixture, via)
  // Less than the five seconds allowed for the first connection.
  const error = await settlesWithin(4_500, expectRejection(locksmith.tryAcquire(fixture.name)))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
  expect(error.message).toMatch(`ECONNREFUSED 127.0.0.1:${fixture.proxy.port}`)
  expect((error.cause as Error).message).toMatch('ECONNREFUSED')
})

test.concurrent.for(CLIENT_KINDS)('%s: a wait that ends before the server is reachable reports the cause', async (via, context) => {
  const fixture = await openFixture(context)
  const locksmith = await createDisconnected(fixture, via)
  const error = await settles(expectRejection(locksmith.acquire(fixture.name, { waitMs: 700 })))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
  expect(error.message).toMatch(`ECONNREFUSED 127.0.0.1:${fixture.proxy.port}`)
})

test.concurrent.for(CLIENT_KINDS)('%s: waiters are granted in order once the server is reachable', async (via, context) => {
  const fixture = await openFixture(context)
  const locksmith = await createDisconnected(fixture, via)
  const order: number[] = []
  const waiting = [0, 1, 2].map((i) =>
    locksmith.using(fixture.name, { waitMs: 15_000 }, async ({ fencingToken }) => {
      order.push(i)
      return fencingToken
    }),
  )
  // Ensures that the connection has been refused at least once.
  await expectRejection(locksmith.tryAcquire(`other ${fixture.name}`))
  await fixture.proxy.accept()
  const tokens = await Promise.all(waiting)
  expect(order).toEqual([0, 1, 2])
  expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
})

test.concurrent('claims that were aborted or timed out are not granted once the server is reachable', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await createDisconnected(fixture, 'our own connection')
  const controller = new AbortController()
  const aborted = expectRejection(locksmith.acquire(fixture.name, { signal: controller.signal }))
  const timedOut = expectRejection(locksmith.acquire(fixture.name, { waitMs: 300 }))
  const longWait = locksmith.acquire(fixture.name, { waitMs: 15_000 })
  const reason = new Error('no longer needed')
  controller.abort(reason)
  expect(await aborted).toBe(reason)
  expect(await timedOut).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await fixture.proxy.accept()
  const granted = await longWait
  expect(await fixture.holders()).toHaveLength(1)
  expect(await fixture.waiters()).toEqual([])
  await granted.release()
})
