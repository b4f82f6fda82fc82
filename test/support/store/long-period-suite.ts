/** Lets hours, months and years pass for a real store and for the processes that use it. */

import { beforeEach, expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { type LockWorker, spawnLockWorker } from '../processes/lock-worker.js'
import { type MachineClocks, useMachineClocks } from '../processes/machine-clocks.js'
import { useWorkers } from '../processes/processes.js'
import { skipAhead } from '../real-clocks.js'
import { eventually, until } from '../util/until.js'
import { testLongWindow } from './long-window-suite.js'

export const HOUR_MS = 3_600_000
export const DAY_MS = 24 * HOUR_MS

export interface LongPeriodSubject {
  getUrl(): string
  /** Those of the server, if there is one. */
  readonly serverClocks?: MachineClocks
  /** Lets the time pass as a system suspend, which hides it from the timers of Node.js, and so from those of a driver. */
  readonly suspends?: true
  /** Whether the store has any key, row or document for the name. */
  isStored(name: string): Promise<boolean>
}

export function testLongPeriods({ getUrl, serverClocks, suspends, isStored }: LongPeriodSubject): void {
  useWorkers()
  const clocks = useMachineClocks()
  let elapsedMs = 0
  let testCount = 0
  beforeEach(() => {
    elapsedMs = 0
    testCount += 1
  })
  // Each test starts today, so the records of earlier ones are from the future.
  const toName = (label: string) => `${label}-${testCount}`
  const start = (options = {}) => spawnLockWorker({ locksmith: { url: getUrl(), ...options } }, { env: clocks.env })

  /** The timers of the processes become due. */
  function advanceTo(ms: number): void {
    elapsedMs = ms
    serverClocks?.set({ wall: ms })
    clocks.set({ wall: ms, paused: -ms, slept: suspends ? ms : 0 })
  }

  /** Makes a write that is late enough to start pruning, until the unused name is gone. */
  function waitForPruning(worker: LockWorker, name: string): Promise<unknown> {
    const isPruned = async () => {
      advanceTo(elapsedMs + 60_000)
      await acquireAndRelease(worker, toName('other'))
      return !(await isStored(name))
    }
    return until(isPruned, { description: `"${name}" is pruned`, intervalMs: 200 })
  }

  // A longer timer than Node.js allows is a chain, which needs a step for each link of 24.8 days.
  test.each([
    ['three hours', HOUR_MS / 2, HOUR_MS / 12, 3 * HOUR_MS],
    ['four years', 365 * DAY_MS, 25 * DAY_MS, 4 * 365 * DAY_MS],
  ])(
    'a lock and a leader are held for %s, and those who have waited throughout follow',
    async (_, ttlMs, stepMs, totalMs) => {
      const [holder, standby, rival] = await Promise.all([start({ renewInThread: true }), start(), start()])
      const [name, leader] = [toName('lock'), toName('leader')]
      const options = { ttlMs, waitMs: Number.POSITIVE_INFINITY }
      const held = [await holder.acquire({ name, options }), await holder.lead(leader, options)]
      const following = Promise.all([standby.acquire({ name, options }), standby.lead(leader, options)])
      await until(async () => (await rival.query()).pending.length === 2)

      while (elapsedMs < totalMs) {
        advanceTo(elapsedMs + stepMs)
        // This also wakes its event loop, because libuv's timeout overflows if the clock jumps by weeks during a wait.
        await acquireAndRelease(standby, toName('other'))
        for (const lock of held) {
          const expectRenewed = async () => {
            const state = await holder.getState(lock.handle)
            expect(state.remainingMs, `${state.state} after ${elapsedMs / HOUR_MS} hours`).toBeGreaterThan(ttlMs / 2)
          }
          await eventually(expectRenewed, { timeoutMs: 20_000 })
          expect(await rival.tryAcquire({ name: lock.name })).toBeNull()
        }
      }

      expect(holder.process.messages.filter(({ type }) => type === 'lost')).toEqual([])
      expect(standby.process.messages.filter(({ value }) => value?.name === name || value?.name === leader)).toEqual([])
      for (const { handle } of held) await holder.release(handle)
      for (const [index, lock] of (await following).entries()) {
        expect(lock.fencingToken).toBeGreaterThan(held[index]?.fencingToken as number)
        expect(await standby.getState(lock.handle)).toMatchObject({ held: true })
      }
      for (const { process } of [holder, standby]) expect(process.output).not.toContain('TimeoutOverflowWarning')
    },
    300_000,
  )

  test('tokens increase after quiet gaps in which the name is pruned, for old processes and new ones', async () => {
    const [name, old] = [toName('rare'), await start()]
    const tokens = [await acquireAndRelease(old, name)]
    for (const gapMs of [2 * HOUR_MS, 31 * DAY_MS, 4 * 365 * DAY_MS]) {
      advanceTo(elapsedMs + gapMs)
      await waitForPruning(old, name)
      tokens.push(await acquireAndRelease(old, name))
      advanceTo(elapsedMs + gapMs)
      tokens.push(await acquireAndRelease(await start(), name))
    }
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
  })

  // 2 ** 31 ms are 24.8 days, and 2 ** 32 ms are 49.7 days.
  test.each([30, 60, 365])('a result, a quota, an owner and a minimum hold outlast their process and pruning for %i days', async (days) => {
    const durationMs = days * DAY_MS
    const [first, later] = await Promise.all([start(), start()])
    const tryAll = async (worker: LockWorker) => {
      const owned = await worker.tryAcquire({ name: toName('owned'), options: { owner: `at ${elapsedMs}`, ttlMs: durationMs } })
      const kept = await worker.tryAcquire({ name: toName('kept'), options: { minHoldMs: durationMs } })
      if (kept !== null) await worker.release(kept.handle)
      const result = await worker.tryOnce(toName('report'), { keepMs: durationMs })
      const quota = await worker.tryCall(toName('api'), { windowMs: durationMs, maxCalls: 1 })
      return { result, quota, owner: owned !== null, minHold: kept !== null }
    }
    const all = (isFree: boolean) => ({ result: isFree, quota: isFree, owner: isFree, minHold: isFree })
    expect(await tryAll(first)).toEqual(all(true))
    await first.close()

    for (const atMs of [2 * HOUR_MS, 26 * DAY_MS, durationMs - 4 * HOUR_MS]) {
      await acquireAndRelease(later, toName('unused'))
      advanceTo(atMs)
      await waitForPruning(later, toName('unused'))
      expect(await tryAll(later), `after ${atMs / HOUR_MS} hours`).toEqual(all(false))
    }
    advanceTo(durationMs + HOUR_MS)
    expect(await tryAll(later)).toEqual(all(true))
  })

  testLongWindow(() => ({ start, skip: (ms) => advanceTo(elapsedMs + ms), getRealMs: () => performance.now() }))
}

/** For a locksmith in this process: sets the server's clock `wall` ms ahead, and resolves when pruning has run at that date. */
export async function waitForPruningAt(
  wall: number,
  locksmith: Locksmith,
  { serverClocks, isStored }: Required<Pick<LongPeriodSubject, 'serverClocks' | 'isStored'>>,
): Promise<void> {
  await locksmith.using('unused', () => {})
  serverClocks.set({ wall })
  await until(async () => {
    await skipAhead(60_000)
    await locksmith.using('other', () => {})
    return !(await isStored('unused'))
  })
}

/** Resolves to the fencing token. */
async function acquireAndRelease(worker: LockWorker, name: string): Promise<number> {
  const { handle, fencingToken } = await worker.acquire({ name })
  await worker.release(handle)
  return fencingToken
}
