import { afterEach, expect, test, vi } from 'vitest'
import { type FaultFixture, useFaultFixtures } from '../../../support/faults/fixture.js'
import { startQuorumServers } from '../../../support/servers/quorum.js'
import { settles } from '../../../support/util/settles.js'

/** S9: the wall clock of a process is stepped. Not concurrent, because the whole process shares the clock. */

const openFixture = useFaultFixtures()
const DAY_MS = 24 * 3_600_000
/** Two thirds of the lease remain when a renewal is due, so the process can stall for that long. */
const TTL_MS = 3_000
const STEPS = { 'a day ahead': DAY_MS, 'a day back': -DAY_MS }

const wall = vi.hoisted(() => ({ steppedMs: 0 }))
vi.mock('../../../../src/util/time/native-timers.js', async (original) => {
  const node = await original<typeof import('../../../../src/util/time/native-timers.js')>()
  return { ...node, wallMs: () => node.wallMs() + wall.steppedMs }
})
afterEach(() => stepWallClock(0))

function stepWallClock(byMs: number): void {
  wall.steppedMs = byMs
}

async function holdAndWait(fixture: FaultFixture) {
  const [locksmith, other] = [await fixture.createLocksmith({ ttlMs: TTL_MS }), await fixture.createLocksmith()]
  await fixture.warmUp(locksmith, other)
  const lock = await locksmith.acquire(fixture.name)
  const waiting = other.acquire(fixture.name, { waitMs: 60_000 })
  await fixture.events.waitFor('waiting')
  return { lock, waiting, other }
}

test.for(Object.entries(STEPS))('%s: locks are renewed, waiters are granted, and timeouts are unaffected', async ([, byMs], context) => {
  const fixture = await openFixture(context)
  const { lock, waiting, other } = await holdAndWait(fixture)
  const { signal } = lock
  stepWallClock(byMs)
  // The second renewal is scheduled after the clock step.
  await fixture.proxy.onCommand(fixture.matchOperation('R'), 'pass').hit(2)
  expect([lock.state, signal.aborted]).toEqual(['held', false])
  expect(lock.remainingMs).toBeLessThanOrEqual(TTL_MS)
  await expect(settles(other.acquire(fixture.name, { waitMs: 100 }))).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' })
  expect(await lock.release()).toEqual({ released: true })
  const next = await settles(waiting)
  expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
  expect(next.remainingMs).toBeGreaterThan(0)
  expect(await next.release()).toEqual({ released: true })
})

const DATES = {
  'a day back': -DAY_MS,
  'ten years back': -3_650 * DAY_MS,
  'in 1970': -Date.now(),
  'ten years ahead': 3_650 * DAY_MS,
  'in 2300': 1e13,
}
test.for(Object.entries(DATES))('%s: fencing tokens that the process proposes to a quorum still increase', async ([, byMs], { skip }) => {
  const { createLocksmith } = await startQuorumServers(3, skip)
  const [before, other] = [createLocksmith(), createLocksmith()]
  const { fencingToken } = await before.using('k', async (lock) => lock)
  const tokens = [fencingToken]
  for (const steppedMs of [byMs, 0]) {
    stepWallClock(steppedMs)
    // One locksmith has seen the last token, one has only seen a token of another name, and one is new.
    await other.using('another', () => {})
    for (const locksmith of [before, other, createLocksmith()]) tokens.push((await locksmith.using('k', async (lock) => lock)).fencingToken)
  }
  expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
  expect(tokens.every(Number.isSafeInteger)).toBe(true)
})
