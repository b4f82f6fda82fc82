import { afterEach, expect, test, vi } from 'vitest'
import { type Lab, useLabs } from '../../support/faults/lab.js'
import { startIndependents } from '../../support/servers/independents.js'
import { settles } from '../../support/util/settles.js'

/** S9: somebody sets the wall clock of a process. Not concurrent: all of the process has that clock. */

const openLab = useLabs()
const DAY_MS = 24 * 3_600_000
/** Two thirds of it are left when a renewal is due: a process may stand still for that long. */
const TTL_MS = 3_000
const STEPS = { 'a day ahead': DAY_MS, 'a day back': -DAY_MS }

const wall = vi.hoisted(() => ({ steppedMs: 0 }))
vi.mock('../../../src/util/node.js', async (original) => {
  const node = await original<typeof import('../../../src/util/node.js')>()
  return { ...node, wallMs: () => node.wallMs() + wall.steppedMs }
})
afterEach(() => stepWallClock(0))

function stepWallClock(byMs: number): void {
  wall.steppedMs = byMs
}

async function holdAndWait(lab: Lab) {
  const [locksmith, other] = [await lab.locksmith({ ttlMs: TTL_MS }), await lab.locksmith()]
  await lab.warmUp(locksmith, other)
  const lock = await locksmith.acquire(lab.name)
  const waiting = other.acquire(lab.name, { waitMs: 60_000 })
  await lab.diary.seen('waiting')
  return { lock, waiting, other }
}

test.for(Object.entries(STEPS))(
  '%s: what is held is renewed, who waits is granted, and waits are as long as before',
  async ([, byMs], context) => {
    const lab = await openLab(context)
    const { lock, waiting, other } = await holdAndWait(lab)
    const { signal } = lock
    stepWallClock(byMs)
    // The time of the second is reckoned after the step.
    await lab.proxy.onCommand(lab.carries('R'), 'pass').hit(2)
    expect([lock.state, signal.aborted]).toEqual(['held', false])
    expect(lock.remainingMs).toBeLessThanOrEqual(TTL_MS)
    await expect(settles(other.acquire(lab.name, { waitMs: 100 }))).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' })
    expect(await lock.release()).toEqual({ released: true })
    const next = await settles(waiting)
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
    expect(next.remainingMs).toBeGreaterThan(0)
    expect(await next.release()).toEqual({ released: true })
  },
)

const DATES = {
  'a day back': -DAY_MS,
  'ten years back': -3_650 * DAY_MS,
  'in 1970': -Date.now(),
  'ten years ahead': 3_650 * DAY_MS,
  'in 2300': 1e13,
}
test.for(Object.entries(DATES))(
  '%s, where the process proposes the tokens to several servers: they grow all the same',
  async ([, byMs], { skip }) => {
    const { make } = await startIndependents(3, skip)
    const [before, other] = [make(), make()]
    const { fencingToken } = await before.using('k', async (lock) => lock)
    const tokens = [fencingToken]
    for (const steppedMs of [byMs, 0]) {
      stepWallClock(steppedMs)
      // One that has seen the last token, one that has seen another name's only, and one that begins now.
      await other.using('another', () => {})
      for (const locksmith of [before, other, make()]) tokens.push((await locksmith.using('k', async (lock) => lock)).fencingToken)
    }
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
    expect(tokens.every(Number.isSafeInteger)).toBe(true)
  },
)
