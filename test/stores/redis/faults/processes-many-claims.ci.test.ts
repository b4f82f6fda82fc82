import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { useFaultFixtures } from '../../../support/faults/fixture.js'
import { DEFAULT_HANDOFF } from '../../../support/mode.mjs'

/** P9: one process makes 100,000 claims on one name. */

const openFixture = useFaultFixtures()
const CLAIMS = 100_000
const isAborted = (i: number): boolean => i % 3 === 1

/** Heap usage after a garbage collection. */
function heapBytes(): number {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
  return process.memoryUsage().heapUsed
}

test('the claims are a single waiter in Redis, and those not aborted acquire the lock in order', {
  // CPU-bound: takes 8 s, and took 37 s on a slow machine.
  timeout: 180_000,
}, async (context) => {
  const fixture = await openFixture(context)
  const [holder, locksmith] = [await fixture.createLocksmith(), await fixture.createLocksmith(DEFAULT_HANDOFF)]
  await fixture.warmUp(holder, locksmith)
  const held = await holder.acquire(fixture.name)
  const controller = new AbortController()
  const tokens = [held.fencingToken]
  const acquired: number[] = []
  let aborted = 0
  const claim = async (i: number) => {
    const lock = await locksmith.acquire(fixture.name, isAborted(i) ? { signal: controller.signal } : {}).catch(() => undefined)
    if (lock === undefined) return void (aborted += 1)
    acquired.push(i)
    tokens.push(lock.fencingToken)
    await lock.release()
  }
  const claims: Promise<void>[] = []
  const heap = [heapBytes()]
  for (const half of [1, 2]) {
    while (claims.length < (CLAIMS / 2) * half) claims.push(claim(claims.length))
    await fixture.waitForWaiters(1)
    heap.push(heapBytes())
  }
  const [before = 0, middle = 0, after = 0] = heap
  expect(after - middle).toBeLessThan(1.5 * (middle - before))

  // With a linear search for each aborted claim, this would take minutes.
  const { calls } = await fixture.redis.countCommands(async () => {
    controller.abort()
    while (aborted < Math.floor(CLAIMS / 3)) await nextTurn()
  })
  expect(calls.evalsha ?? 0).toBeLessThan(10)
  expect(await fixture.waiters()).toHaveLength(1)

  await held.release()
  await Promise.all(claims)
  expect(acquired).toEqual(Array.from({ length: CLAIMS }, (_, i) => i).filter((i) => !isAborted(i)))
  expect(tokens.every((token, i) => i === 0 || token > (tokens[i - 1] as number))).toBe(true)
})
