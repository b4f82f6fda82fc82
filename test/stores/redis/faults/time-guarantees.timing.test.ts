import { once } from 'node:events'
import { expect, test } from 'vitest'
import { startRedis } from '../../../../scripts/servers/redis-server.mjs'
import { createLocksmith } from '../../../../src/index.js'
import { getRejection, useLocksmiths } from '../../../support/locksmiths.js'
import { LeaderCandidates } from '../../../support/processes/leaders.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { expectWithin } from '../../../support/util/expect-within.js'

/** Timing guarantees that depend on both the process's clock and the Redis server's clock. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
useWorkers()

test.each([
  ['ttlMs without renewal', { ttlMs: 300, autoExtend: false }, 300],
  ['maxHoldMs despite renewals', { ttlMs: 3_300, maxHoldMs: 4_500 }, 4_500],
])('expires a lock after %s, and aborts its signal before the next holder acquires it', async (_, options, heldMs) => {
  const [a, b] = [makeLocksmith(), makeLocksmith()]
  await Promise.all([a, b].map((locksmith) => locksmith.using('warm-up', () => {})))
  const requestedAtMs = performance.now()
  const lock = await a.acquire('k', options)
  const abortedAtMs = once(lock.signal, 'abort').then(() => performance.now())

  const next = await expectWithin(heldMs + 250, () => b.acquire('k'))
  const acquiredAtMs = performance.now()
  expect(acquiredAtMs - requestedAtMs).toBeGreaterThan(0.9 * heldMs)
  expect(await abortedAtMs).toBeLessThan(acquiredAtMs)
  expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
})

test("expires a handed-off lock on the server after the new holder's maxHoldMs", async () => {
  const locksmith = makeLocksmith()
  const options = { maxHoldMs: 1_500 }
  const first = await locksmith.acquire('k', options)
  const next = locksmith.acquire('k', options)
  await first.release()
  const second = await next
  const handedOffAtMs = performance.now()

  const other = await expectWithin(1_500 + 250, () => makeLocksmith().acquire('k'))
  expect(second.signal.aborted).toBe(true)
  expect(performance.now() - handedOffAtMs).toBeGreaterThan(250)
  expect(other.fencingToken).toBeGreaterThan(second.fencingToken)
})

test("elects a new leader when a killed leader's lease expires, and never has two", async () => {
  const ttlMs = 1_000
  const leaders = new LeaderCandidates(redis, { ttlMs })
  await Promise.all([leaders.start(), leaders.start()])
  await leaders.waitForLeader()
  await expectWithin(ttlMs + 1_000, () => leaders.replaceLeader('kill'))
  expect(await leaders.close()).toEqual([])
})

test('close() takes at most 1.5 s while the server is unreachable', async () => {
  const server = await startRedis()
  const locksmith = createLocksmith({ url: server.url })
  await locksmith.acquire('k')
  const waiting = getRejection(locksmith.acquire('k'))
  await server.stop()
  await expectWithin(1_500, () => locksmith.close())
  await waiting
})
