import { expect, test } from 'vitest'
import { safetyMarginMs } from '../../../../src/util/time/lease-timing.js'
import {
  abortedBefore,
  CLIENT_KINDS,
  expectRejection,
  type FaultFixture,
  getServerExpiryMs,
  type LoggedEvent,
  useFaultFixtures,
} from '../../../support/faults/fixture.js'

/** C6, S10: high latency. Locking stays correct, and the client never overestimates a lease. */

const openFixture = useFaultFixtures()

/** The current remaining lease according to the server. */
async function getServerRemainingMs(fixture: FaultFixture): Promise<number> {
  const [[seconds, micros], { ends }] = await Promise.all([fixture.redis.command('TIME'), fixture.state()])
  return Number(ends) - (Number(seconds) * 1_000 + Math.floor(Number(micros) / 1_000))
}

/** The lock's events, except for renewals that timed out after two seconds: a busy machine can stall that long. */
function getEventKinds({ events: diary }: FaultFixture): string[] {
  const isTimeout = ({ kind, message }: LoggedEvent) => kind === 'unknown' && String(message.error).includes('no response within 2000 ms')
  return diary.entries.filter((entry) => entry.kind !== 'held' && !isTimeout(entry)).map(({ kind }) => kind)
}

test.concurrent('300 ms each way: the remaining lease is reduced by the round trip of the grant', async (context) => {
  const delayMs = 300
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith()
  await fixture.warmUp(locksmith)
  fixture.proxy.delay(delayMs)
  const ttlMs = 10_000
  const requestedAtMs = performance.now()
  const lock = await locksmith.acquire(fixture.name, { ttlMs, autoExtend: false })
  const elapsedMs = performance.now() - requestedAtMs
  expect(elapsedMs).toBeGreaterThanOrEqual(2 * delayMs)
  expect(lock.remainingMs).toBeLessThanOrEqual(ttlMs - safetyMarginMs(ttlMs) - 2 * delayMs)
  // The lease counts from the send, so it expires on the client earlier than on the server, by the request's transit time.
  const { remainingMs } = lock
  expect(remainingMs).toBeLessThanOrEqual((await getServerRemainingMs(fixture)) - delayMs + (performance.now() - requestedAtMs - elapsedMs))
  await lock.extend()
  expect(lock.remainingMs).toBeLessThanOrEqual(ttlMs - safetyMarginMs(ttlMs) - 2 * delayMs)
  expect(await lock.release()).toEqual({ released: true })
})

test.concurrent.for(CLIENT_KINDS)('%s, 500 ms each way from the first connection: acquires and releases', async (via, context) => {
  const fixture = await openFixture(context)
  fixture.proxy.delay(500)
  const locksmith = await fixture.createLocksmith({ via, ttlMs: 10_000 })
  const lock = await locksmith.acquire(fixture.name, { waitMs: 30_000 })
  expect(await lock.release()).toEqual({ released: true })
})

test.concurrent('500 ms each way: a waiter acquires the lock and keeps a six-second lease', async (context) => {
  const fixture = await openFixture(context)
  const [locksmith, other] = [await fixture.createLocksmith({ ttlMs: 6_000 }), await fixture.createLocksmith({ direct: true })]
  await fixture.warmUp(locksmith)
  const first = await other.acquire(fixture.name)
  const waiting = locksmith.acquire(fixture.name)
  await fixture.events.waitFor('waiting')
  fixture.proxy.delay(500)
  const renewals = fixture.proxy.onCommand(fixture.matchOperation('R'), 'pass')
  await first.release()
  const lock = await waiting
  const { signal } = lock
  await renewals.hit(3)
  lock.assertHeld()
  expect(signal.aborted).toBe(false)
  expect(await lock.release()).toEqual({ released: true })
  expect(getEventKinds(fixture)).toEqual(['granted', 'waiting', 'released', 'granted', 'released'])
})

test.concurrent('never grants a lease that is shorter than the round trip', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith()
  await fixture.warmUp(locksmith)
  fixture.proxy.delay(200)
  const error = await expectRejection(locksmith.acquire(fixture.name, { ttlMs: 300, waitMs: 2_500 }))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
  expect(error.message).toContain('its lease of 300 ms')
  expect(await expectRejection(locksmith.tryAcquire(fixture.name, { ttlMs: 300 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await fixture.eventually(async () => expect(await fixture.holders()).toEqual([]))
  expect(fixture.events.all('granted')).toEqual([])
})

test.concurrent('never grants a lease when the round trip grows beyond it during the wait', async (context) => {
  const fixture = await openFixture(context)
  const [locksmith, other] = [await fixture.createLocksmith({ ttlMs: 100 }), await fixture.createLocksmith({ direct: true })]
  await fixture.warmUp(locksmith)
  const held = await other.acquire(fixture.name)
  const waiting = expectRejection(locksmith.acquire(fixture.name, { waitMs: 2_500 }))
  await fixture.events.waitFor('waiting')
  fixture.proxy.delay(150)
  await held.release()
  expect(await waiting).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(fixture.events.all('granted')).toHaveLength(1)
})

test.concurrent('reports a lease slightly longer than the round trip as lost before it expires on the server', async (context) => {
  const fixture = await openFixture(context)
  const [locksmith, observer] = [await fixture.createLocksmith(), await fixture.createLocksmith({ direct: true })]
  await fixture.warmUp(locksmith)
  fixture.proxy.delay(300)
  const ttlMs = 900
  const lock = await locksmith.acquire(fixture.name, { ttlMs, autoExtend: false })
  expect(lock.remainingMs, 'renewed before the start').toBeGreaterThanOrEqual((ttlMs * 2) / 3)
  const deadlineMs = performance.now() + lock.remainingMs
  const aborted = abortedBefore(lock.signal, getServerExpiryMs(deadlineMs, ttlMs))
  const { held } = await observer.query({ name: fixture.name })
  // The request took 300 ms to reach the server.
  expect(performance.now() + (held[0]?.expiresInMs ?? 0)).toBeGreaterThan(deadlineMs + 300)
  await aborted
})

test.concurrent('low bandwidth: twelve claims acquire the lock in turn', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith({ ttlMs: 10_000 })
  await fixture.warmUp(locksmith)
  fixture.proxy.throttle(4_000)
  let holders = 0
  const claims = Array.from({ length: 12 }, () =>
    locksmith.using(fixture.name, { waitMs: 15_000 }, async (lock) => {
      expect(++holders).toBe(1)
      await fixture.redis.command('PING')
      holders--
      lock.assertHeld()
      return lock.fencingToken
    }),
  )
  const tokens = await Promise.all(claims)
  expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
})

test.concurrent('replies delayed by 100 ms: short leases are renewed in time', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith({ ttlMs: 3_000 })
  await fixture.warmUp(locksmith)
  fixture.proxy.delay({ toClientMs: 100 })
  const lock = await locksmith.acquire(fixture.name)
  const { signal } = lock
  const renewals = fixture.proxy.onCommand(fixture.matchOperation('R'), 'pass')
  await renewals.hit(4)
  expect(signal.aborted).toBe(false)
  expect(await lock.release()).toEqual({ released: true })
  expect(getEventKinds(fixture)).toEqual(['granted', 'released'])
})

test.concurrent('a server blocked by other clients for 100 ms at a time: locks are held and handed off', async (context) => {
  const fixture = await openFixture(context, { args: ['--enable-debug-command', 'local'] })
  const [locksmith, other] = [
    await fixture.createLocksmith({ ttlMs: 3_000 }),
    await fixture.createLocksmith({ ttlMs: 3_000, direct: true }),
  ]
  await fixture.warmUp(locksmith, other)
  const otherClient = await fixture.redis.connect()
  let isBusy = true
  const keepBusy = async () => {
    while (isBusy) await otherClient.command('DEBUG', 'SLEEP', '0.1')
  }
  const busy = keepBusy()
  const renewals = fixture.proxy.onCommand(fixture.matchOperation('R'), 'pass')
  const lock = await locksmith.acquire(fixture.name)
  const { signal } = lock
  const waiting = other.acquire(fixture.name)
  await renewals.hit(3)
  lock.assertHeld()
  expect(signal.aborted).toBe(false)
  expect(await lock.release()).toEqual({ released: true })
  const next = await waiting
  expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
  expect(await next.release()).toEqual({ released: true })
  isBusy = false
  await busy
  expect(fixture.events.all('lost')).toEqual([])
})
