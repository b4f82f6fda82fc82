import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { useLabs } from '../../support/faults/lab.js'
import { HANDING_ON } from '../../support/mode.mjs'

/** P9: a hundred thousand claims of one process on one name. */

const openLab = useLabs()
const CLAIMS = 100_000
const isAborted = (i: number): boolean => i % 3 === 1

/** What is in use, without what could be collected. */
function heapBytes(): number {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
  return process.memoryUsage().heapUsed
}

test('they are one waiter of constant size in Redis; those not aborted enter in order', {
  // It computes all the time: 8 s, and 37 s on a machine that was slow.
  timeout: 180_000,
}, async (context) => {
  const lab = await openLab(context)
  const [holder, locksmith] = [await lab.locksmith(), await lab.locksmith(HANDING_ON)]
  await lab.warmUp(holder, locksmith)
  const held = await holder.acquire(lab.name)
  const controller = new AbortController()
  const tokens = [held.fencingToken]
  const entered: number[] = []
  let aborted = 0
  const claim = async (i: number) => {
    const lock = await locksmith.acquire(lab.name, isAborted(i) ? { signal: controller.signal } : {}).catch(() => undefined)
    if (lock === undefined) return void (aborted += 1)
    entered.push(i)
    tokens.push(lock.fencingToken)
    await lock.release()
  }
  const claims: Promise<void>[] = []
  const heap = [heapBytes()]
  for (const half of [1, 2]) {
    while (claims.length < (CLAIMS / 2) * half) claims.push(claim(claims.length))
    await lab.waitersAre(1)
    heap.push(heapBytes())
  }
  const [before = 0, middle = 0, after = 0] = heap
  expect(after - middle).toBeLessThan(1.5 * (middle - before))

  // Were each of them looked for among all, this would take minutes.
  const { calls } = await lab.redis.countCommands(async () => {
    controller.abort()
    while (aborted < Math.floor(CLAIMS / 3)) await nextTurn()
  })
  expect(calls.evalsha ?? 0).toBeLessThan(10)
  expect(await lab.waiters()).toHaveLength(1)

  await held.release()
  await Promise.all(claims)
  expect(entered).toEqual(Array.from({ length: CLAIMS }, (_, i) => i).filter((i) => !isAborted(i)))
  expect(tokens.every((token, i) => i === 0 || token > (tokens[i - 1] as number))).toBe(true)
})
