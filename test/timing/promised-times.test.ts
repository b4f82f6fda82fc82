import { once } from 'node:events'
import { expect, test } from 'vitest'
import { startRedis } from '../../scripts/redis-server.mjs'
import { createLocksmith } from '../../src/index.js'
import { errorOf, useLocksmiths } from '../support/locksmiths.js'
import { Leaders } from '../support/processes/leaders.js'
import { useWorkers } from '../support/processes/processes.js'
import { useRedis } from '../support/servers/redis.js'
import { expectWithin } from './expect-within.js'

/** What depends on the clocks of a process and of a Redis server running side by side. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
useWorkers()

test.each([
  ['its lease, if it is not renewed', { ttlMs: 300, autoExtend: false }, 300],
  ['maxHoldMs, after renewals', { ttlMs: 1_500, maxHoldMs: 2_500 }, 2_500],
])('a lock ends with %s, and its signal fires before the next holder enters', async (_, options, heldMs) => {
  const [a, b] = [makeLocksmith(), makeLocksmith()]
  await Promise.all([a, b].map((one) => one.using('warm-up', () => {})))
  const askedMs = performance.now()
  const lock = await a.acquire('k', options)
  const firedMs = once(lock.signal, 'abort').then(() => performance.now())

  const next = await expectWithin(heldMs + 250, () => b.acquire('k'))
  const enteredMs = performance.now()
  expect(enteredMs - askedMs).toBeGreaterThan(0.9 * heldMs)
  expect(await firedMs).toBeLessThan(enteredMs)
  expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
})

test('a lock that was handed off ends on the server with the maxHoldMs of its new holder', async () => {
  const locksmith = makeLocksmith()
  const options = { maxHoldMs: 1_500 }
  const first = await locksmith.acquire('k', options)
  const next = locksmith.acquire('k', options)
  await first.release()
  const second = await next
  const hadMs = performance.now()

  const other = await expectWithin(1_500 + 250, () => makeLocksmith().acquire('k'))
  expect(second.signal.aborted).toBe(true)
  expect(performance.now() - hadMs).toBeGreaterThan(250)
  expect(other.fencingToken).toBeGreaterThan(second.fencingToken)
})

test('a process that leads is killed: another one leads when its lease has ended, and never two', async () => {
  const ttlMs = 1_000
  const leaders = new Leaders(redis, { ttlMs })
  await Promise.all([leaders.start(), leaders.start()])
  await leaders.leader()
  await expectWithin(ttlMs + 1_000, () => leaders.succeed('kill'))
  expect(await leaders.close()).toEqual([])
})

test('close() takes a second and a half at most while the server is away', async () => {
  const own = await startRedis()
  const locksmith = createLocksmith({ url: own.url })
  await locksmith.acquire('k')
  const waiting = errorOf(locksmith.acquire('k'))
  await own.stop()
  await expectWithin(1_500, () => locksmith.close())
  await waiting
})
