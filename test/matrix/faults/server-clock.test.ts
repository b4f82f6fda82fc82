import { expect, test } from 'vitest'
import type { HeldLock } from '../../../src/locks/held-lock.js'
import { type Lab, useLabs } from '../../support/faults/lab.js'
import { stepClockBack } from '../../support/faults/stepped-clock.js'
import { IN_ORDER } from '../../support/mode.mjs'
import { settles } from '../../support/util/settles.js'

/** S8: the server's clock steps. What it wrote down before is then an hour ahead, or an hour behind. */

const openLab = useLabs()
const HOUR_MS = 3_600_000
const TTL_MS = 2_500

const stepsBack = ({ redis, keys, name }: Lab, byMs = HOUR_MS) => stepClockBack(redis, keys.stateKey(name), byMs)
const stepsForward = (lab: Lab) => stepsBack(lab, -HOUR_MS)

/** A lock that is never renewed nor released, as by a process that has died. */
const abandoned = { ttlMs: TTL_MS, autoExtend: false }

type Take = (lab: Lab) => Promise<HeldLock[]>
const HOLDERS: Record<string, Take> = {
  'a mutex': async (lab) => [await (await lab.locksmith()).acquire(lab.name, abandoned)],
  'all of a semaphore': async (lab) => {
    const semaphore = (await lab.locksmith()).semaphore(lab.name, 2)
    return [await semaphore.acquire(abandoned), await semaphore.acquire(abandoned)]
  },
  readers: async (lab) => {
    const { read } = (await lab.locksmith()).readWriteLock(lab.name)
    return [await read.acquire(abandoned), await read.acquire(abandoned)]
  },
}

for (const [what, take] of Object.entries(HOLDERS)) {
  test.concurrent(`back an hour: ${what} that nobody renews is free after its lease, and tokens grow`, async (context) => {
    const lab = await openLab(context)
    const [locks, next] = [await take(lab), await lab.locksmith()]
    await lab.warmUp(next)
    await stepsBack(lab)
    const lastToken = Number((await lab.state()).token)
    expect(lastToken).toBeGreaterThan((Date.now() + HOUR_MS / 2) * 1_000)
    const lock = await settles(next.acquire(lab.name))
    expect(lock.fencingToken).toBe(lastToken + 1)
    for (const lost of locks) expect(lost.state).toBe('lost')
    expect(await lock.release()).toEqual({ released: true })
    const semaphore = await next.semaphore(lab.name, 3).acquire()
    expect(semaphore.fencingToken).toBe(lastToken + 2)
  })

  test.concurrent(`back an hour, while somebody waits for ${what}: it enters after the lease`, async (context) => {
    const lab = await openLab(context)
    const next = await lab.locksmith()
    // Connected before the leases begin, which must not be over when the clock steps.
    await lab.warmUp(next)
    const locks = await take(lab)
    const waiting = next.acquire(lab.name, { ttlMs: TTL_MS })
    await lab.diary.seen('waiting')
    await stepsBack(lab)
    // Whoever asks first finds out. This one is told that it is busy, and how long the leases last at most.
    expect(await next.tryAcquire(lab.name)).toBeNull()
    const { held } = await next.query({ name: lab.name })
    expect(held).toHaveLength(locks.length)
    for (const { expiresInMs } of held) expect(expiresInMs).toBeLessThanOrEqual(TTL_MS)
    const lock = await settles(waiting)
    for (const { fencingToken } of locks) expect(lock.fencingToken).toBeGreaterThan(fencingToken)
  })
}

for (const [what, step] of Object.entries({ 'back an hour': stepsBack, 'back a second': (lab: Lab) => stepsBack(lab, 1_000) })) {
  test.concurrent(`${what}: what is renewed stays held, and its release lets the next one in`, async (context) => {
    const lab = await openLab(context)
    const locksmith = await lab.locksmith({ ttlMs: 4_000 })
    const semaphore = locksmith.semaphore(lab.name, 2)
    const locks = [await semaphore.acquire(), await semaphore.acquire()]
    const waiting = semaphore.acquire({ ttlMs: 30_000 })
    await lab.diary.seen('waiting')
    await step(lab)
    await lab.proxy.onCommand(lab.carries('R'), 'pass').hit(4)
    for (const lock of locks) expect(lock.state).toBe('held')
    expect(await locks[0]?.release()).toEqual({ released: true })
    const next = await settles(waiting)
    expect(next.fencingToken).toBeGreaterThan(Math.max(...locks.map(({ fencingToken }) => fencingToken)))
    for (const lock of [locks[1], next]) expect(await lock?.release()).toEqual({ released: true })
  })
}

test.concurrent('back an hour: the order of the queue stays, and who comes later goes behind', async (context) => {
  const lab = await openLab(context)
  const [locksmith, later] = [await lab.locksmith(IN_ORDER), await lab.locksmith()]
  const held = await locksmith.acquire(lab.name)
  const order: string[] = []
  const enter = (who: string) => async () => void order.push(who)
  const claims = [locksmith.using(lab.name, enter('first')), locksmith.using(lab.name, enter('second'))]
  await lab.diary.seen('waiting', 2)
  await stepsBack(lab)
  claims.push(later.using(lab.name, enter('third')))
  await lab.diary.seen('waiting', 3)
  expect(await held.release()).toEqual({ released: true })
  await Promise.all(claims)
  expect(order).toEqual(['first', 'second', 'third'])
})

test.concurrent('back an hour: what once() came to is told for no longer than it is kept', async (context) => {
  const lab = await openLab(context)
  const [locksmith, other] = [await lab.locksmith(), await lab.locksmith()]
  await lab.warmUp(other)
  const keepMs = TTL_MS
  expect(await locksmith.tryOnce(lab.name, { keepMs }, () => 1)).toEqual({ ran: true, value: 1 })
  await stepsBack(lab)
  expect(await other.tryOnce(lab.name, { keepMs }, () => 2)).toEqual({ ran: false })
  await lab.eventually(async () => expect(await other.tryOnce(lab.name, { keepMs: 1 }, () => 3)).toMatchObject({ ran: true }))
  await lab.redis.command('DEL', `${lab.keys.stateKey(lab.name)}:outcome`)
})

for (const years of [10, 60]) {
  test.concurrent(`back ${years} years: names that were in use, held or waited for go on, and tokens grow`, async (context) => {
    const lab = await openLab(context)
    const [locksmith, other] = [await lab.locksmith(IN_ORDER), await lab.locksmith()]
    const lock = await locksmith.acquire(lab.name)
    const waiting = other.acquire(lab.name)
    await lab.diary.seen('waiting')
    await stepsBack(lab, years * 365 * 24 * HOUR_MS)
    const lastToken = Number((await lab.state()).token)
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
    const tokens = [lastToken, (await settles(waiting)).fencingToken]
    await (await waiting).release()
    for (const one of [other, locksmith]) {
      const next = await one.acquire(lab.name)
      tokens.push(next.fencingToken)
      await next.release()
    }
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
    expect(tokens.every(Number.isSafeInteger)).toBe(true)
  })
}

test.concurrent('forward an hour: the lease is over, and its holder learns of it at the next renewal', async (context) => {
  const lab = await openLab(context)
  const [locksmith, other] = [await lab.locksmith({ ttlMs: 6_000 }), await lab.locksmith()]
  const lock = await locksmith.acquire(lab.name)
  const { signal } = lock
  await stepsForward(lab)
  const next = await other.tryAcquire(lab.name)
  expect(next?.fencingToken).toBeGreaterThan(lock.fencingToken)
  await lab.diary.seen('lost')
  expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('no longer has it') })
  expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
  expect(await next?.release()).toEqual({ released: true })
})
