import { expect, test } from 'vitest'
import type { HeldLock } from '../../../../src/locks/held-lock.js'
import { getTurnName } from '../../../../src/locks/turns.js'
import { HANDOFF_TOKENS } from '../../../../src/store/store.js'
import { type FaultFixture, useFaultFixtures } from '../../../support/faults/fixture.js'
import { stepClockBack } from '../../../support/faults/stepped-clock.js'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { settles } from '../../../support/util/settles.js'

/** S8: the server's clock is stepped, so that its stored timestamps are an hour ahead or an hour behind. */

const openFixture = useFaultFixtures()
const HOUR_MS = 3_600_000
const TTL_MS = 2_500

const stepBack = ({ redis, keys, name }: FaultFixture, byMs = HOUR_MS) => stepClockBack(redis, keys.stateKey(name), byMs)
const stepForward = (fixture: FaultFixture) => stepBack(fixture, -HOUR_MS)

/**
 * A step for held locks, whose holders would take a shifted token for another grant when they renew or verify them. Call it before acquiring
 * them: it shifts the tokens at once, and returns a function that shifts the times.
 */
async function prepareStepBack(fixture: FaultFixture, byMs: number): Promise<() => Promise<void>> {
  await (await fixture.createLocksmith()).using(fixture.name, () => {})
  await stepBack(fixture, byMs)
  return () => stepClockBack(fixture.redis, fixture.keys.stateKey(fixture.name), byMs, true)
}

/** Options for a lock that is never renewed or released, as if its process had crashed. */
const abandoned = { ttlMs: TTL_MS, autoExtend: false }

type AcquireLocks = (fixture: FaultFixture) => Promise<HeldLock[]>
const HOLDERS: Record<string, AcquireLocks> = {
  'a mutex': async (fixture) => [await (await fixture.createLocksmith()).acquire(fixture.name, abandoned)],
  'all permits of a semaphore': async (fixture) => {
    const semaphore = (await fixture.createLocksmith()).semaphore(fixture.name, 2)
    return [await semaphore.acquire(abandoned), await semaphore.acquire(abandoned)]
  },
  'a shared read lock': async (fixture) => {
    const { read } = (await fixture.createLocksmith()).readWriteLock(fixture.name)
    return [await read.acquire(abandoned), await read.acquire(abandoned)]
  },
}

for (const [label, acquireLocks] of Object.entries(HOLDERS)) {
  test.concurrent(`back an hour: without renewals, ${label} can be acquired again after the lease, and tokens increase`, async (context) => {
    const fixture = await openFixture(context)
    const step = await prepareStepBack(fixture, HOUR_MS)
    const next = await fixture.createLocksmith()
    await fixture.warmUp(next)
    const earliestEndMs = Date.now() + TTL_MS
    const locks = await acquireLocks(fixture)
    await step()
    const lastToken = Number((await fixture.state()).token)
    expect(lastToken).toBeGreaterThan((Date.now() + HOUR_MS / 2) * 1_000)
    const lock = await settles(next.acquire(fixture.name))
    expect(Date.now()).toBeGreaterThanOrEqual(earliestEndMs)
    // The stored token of counted holders already includes their reserved tokens.
    expect(lock.fencingToken).toBe(lastToken + (label === 'a mutex' ? HANDOFF_TOKENS : 0) + 1)
    for (const lost of locks) expect(lost.state).toBe('lost')
    expect(await lock.release()).toEqual({ released: true })
    const semaphore = await next.semaphore(fixture.name, 3).acquire()
    expect(semaphore.fencingToken).toBe(lock.fencingToken + 1)
  })

  test.concurrent(`back an hour while a claim waits for ${label}: the claim is granted after the lease`, async (context) => {
    const fixture = await openFixture(context)
    const step = await prepareStepBack(fixture, HOUR_MS)
    const next = await fixture.createLocksmith()
    // Connect before the leases start, because they must not expire before the clock step.
    await fixture.warmUp(next)
    const earliestEndMs = Date.now() + TTL_MS
    const locks = await acquireLocks(fixture)
    const waiting = next.acquire(fixture.name, { ttlMs: TTL_MS })
    await fixture.events.waitFor('waiting')
    await step()
    // The first request detects the clock step. Its reply says that the lock is busy, with an upper bound for the leases.
    expect(await next.tryAcquire(fixture.name)).toBeNull()
    const { held } = await next.query({ name: fixture.name })
    expect(held).toHaveLength(locks.length)
    for (const { expiresInMs } of held) expect(expiresInMs).toBeLessThanOrEqual(TTL_MS)
    const lock = await settles(waiting)
    expect(Date.now()).toBeGreaterThanOrEqual(earliestEndMs)
    for (const { fencingToken } of locks) expect(lock.fencingToken).toBeGreaterThan(fencingToken)
  })
}

for (const [label, byMs] of Object.entries({ 'back an hour': HOUR_MS, 'back a second': 1_000 })) {
  test.concurrent(`${label}: a renewed lock stays held, and its release grants the next waiter`, async (context) => {
    const fixture = await openFixture(context)
    const step = await prepareStepBack(fixture, byMs)
    const locksmith = await fixture.createLocksmith({ ttlMs: 4_000 })
    const semaphore = locksmith.semaphore(fixture.name, 2)
    const locks = [await semaphore.acquire(), await semaphore.acquire()]
    const waiting = semaphore.acquire({ ttlMs: 30_000 })
    await fixture.events.waitFor('waiting')
    await step()
    await fixture.proxy.onCommand(fixture.matchOperation('R'), 'pass').hit(4)
    for (const lock of locks) expect(lock.state).toBe('held')
    expect(await locks[0]?.release()).toEqual({ released: true })
    const next = await settles(waiting)
    expect(next.fencingToken).toBeGreaterThan(Math.max(...locks.map(({ fencingToken }) => fencingToken)))
    for (const lock of [locks[1], next]) expect(await lock?.release()).toEqual({ released: true })
  })
}

test.concurrent('back an hour: the queue keeps its order, and a later claim goes last', async (context) => {
  const fixture = await openFixture(context)
  const [locksmith, later] = [await fixture.createLocksmith(NO_HANDOFF), await fixture.createLocksmith()]
  const held = await locksmith.acquire(fixture.name)
  const order: string[] = []
  const record = (label: string) => async () => void order.push(label)
  const claims = [locksmith.using(fixture.name, record('first')), locksmith.using(fixture.name, record('second'))]
  await fixture.events.waitFor('waiting', 2)
  await stepBack(fixture)
  claims.push(later.using(fixture.name, record('third')))
  await fixture.events.waitFor('waiting', 3)
  expect(await held.release()).toEqual({ released: true })
  await Promise.all(claims)
  expect(order).toEqual(['first', 'second', 'third'])
})

test.concurrent('back an hour: a once() result is cached for no longer than keepMs', async (context) => {
  const fixture = await openFixture(context)
  const [locksmith, other] = [await fixture.createLocksmith(), await fixture.createLocksmith()]
  await fixture.warmUp(other)
  const keepMs = TTL_MS
  expect(await locksmith.tryOnce(fixture.name, { keepMs }, () => 1)).toEqual({ ran: true, value: 1 })
  await stepBack(fixture)
  expect(await other.tryOnce(fixture.name, { keepMs }, () => 2)).toEqual({ ran: false })
  await fixture.eventually(async () => expect(await other.tryOnce(fixture.name, { keepMs: 1 }, () => 3)).toMatchObject({ ran: true }))
  await fixture.redis.command('DEL', `${fixture.keys.stateKey(fixture.name)}:outcome`)
})

test.concurrent("back an hour after a lookup: an owner's expired read lock counts again, until it is released", async (context) => {
  const fixture = await openFixture(context)
  const { name, redis, keys } = fixture
  const stepBackAnHour = await prepareStepBack(fixture, HOUR_MS)
  const [locksmith, other] = [await fixture.createLocksmith(), await fixture.createLocksmith()]
  const { read } = locksmith.readWriteLock(name)
  const attempt = { owner: 'run', idempotent: true, ttlMs: 60_000 }
  const expired = await read.acquire(attempt)
  // The lease ends, but the key remains.
  await stepClockBack(redis, keys.stateKey(name), -attempt.ttlMs, true)
  expect((await other.query({ name })).held).toEqual([])

  fixture.proxy.onCommand(fixture.matchOperation('A'), () => stepBackAnHour().then(() => 'pass' as const), { times: 1 })
  const current = await read.acquire(attempt)
  expect(current.fencingToken).toBeGreaterThan(expired.fencingToken)
  const restored = await other.restore({ name, owner: 'run' })
  expect(restored.fencingToken).toBe(expired.fencingToken)

  expect(await current.release()).toEqual({ released: true })
  expect(await other.tryAcquire(name)).toBeNull()
  expect(await restored.release()).toEqual({ released: true })
  await expect(other.restore({ name, owner: 'run' })).rejects.toMatchObject({ code: 'LOCK_LOST' })
  expect(await other.tryUsing(name, () => 'written')).toMatchObject({ value: 'written' })
  await redis.command('DEL', `${keys.stateKey(getTurnName(name, 'run'))}:outcome`)
})

for (const years of [10, 60]) {
  test.concurrent(`back ${years} years: held and awaited locks keep working, and tokens increase`, async (context) => {
    const fixture = await openFixture(context)
    const [locksmith, other] = [await fixture.createLocksmith(NO_HANDOFF), await fixture.createLocksmith()]
    const step = await prepareStepBack(fixture, years * 365 * 24 * HOUR_MS)
    const lock = await locksmith.acquire(fixture.name)
    const waiting = other.acquire(fixture.name)
    await fixture.events.waitFor('waiting')
    await step()
    const lastToken = Number((await fixture.state()).token)
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
    const tokens = [lastToken, (await settles(waiting)).fencingToken]
    await (await waiting).release()
    for (const instance of [other, locksmith]) {
      const next = await instance.acquire(fixture.name)
      tokens.push(next.fencingToken)
      await next.release()
    }
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
    expect(tokens.every(Number.isSafeInteger)).toBe(true)
  })
}

test.concurrent('forward an hour: the lease expires, and the holder detects the loss at the next renewal', async (context) => {
  const fixture = await openFixture(context)
  const [locksmith, other] = [await fixture.createLocksmith({ ttlMs: 6_000 }), await fixture.createLocksmith()]
  const lock = await locksmith.acquire(fixture.name)
  const { signal } = lock
  await stepForward(fixture)
  const next = await other.tryAcquire(fixture.name)
  expect(next?.fencingToken).toBeGreaterThan(lock.fencingToken)
  await fixture.events.waitFor('lost')
  expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('no longer has it') })
  expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
  expect(await next?.release()).toEqual({ released: true })
})
