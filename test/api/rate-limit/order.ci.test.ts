// The order of a backlog in one process. Nothing expires: each test frees the permits itself.

import { expect, test, vi } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { block } from '../../support/processes/workers/block.mjs'
import { describeEachStore } from '../../support/stores.js'

const HOUR_MS = 3_600_000
const POLLING = { timeout: 20_000, interval: 5 }
const range = (length: number) => Array.from({ length }, (_, index) => index)

type Start = (locksmith: Locksmith, size: number, fn: () => unknown) => Promise<unknown>

const callWithLimit: Start = (locksmith, maxCalls, fn) => createRateLimiter(locksmith, 'api', { windowMs: HOUR_MS, maxCalls }).using(fn)
const callWithWeight: Start = (locksmith, weight, fn) =>
  createRateLimiter(locksmith, 'api', { windowMs: HOUR_MS, maxWeight: 100 }).using({ weight }, fn)
const acquireWithPermits: Start = (locksmith, permits, fn) =>
  locksmith.semaphore('api:weight', 100).acquire({ permits, owner: 'batch', ttlMs: HOUR_MS }).then(fn)

const waitForQueue = (observer: Locksmith, name: string) =>
  vi.waitFor(async () => expect((await observer.query({ name })).pending).not.toEqual([]), POLLING)

describeEachStore((store) => {
  /** Starts one call for each size, and expects each round to admit the next calls of the backlog. Their order in a round is free. */
  async function expectRounds(name: string, start: Start, sizes: readonly number[], totals: readonly number[]): Promise<void> {
    const [locksmith, operator] = [store.create(), store.create()]
    const started: number[] = []
    for (const [index, size] of sizes.entries()) start(locksmith, size, () => started.push(index)).catch(() => {})

    for (const total of totals) {
      await vi.waitFor(() => expect(started.length).toBeGreaterThanOrEqual(total), POLLING)
      expect(started.toSorted((a, b) => a - b)).toEqual(range(total))
      if (total === sizes.length) return

      await waitForQueue(operator, name)
      await operator.forceRelease(name)
    }
  }

  // A job that blocks the event loop makes the handoffs after it wait for the next tick.
  test.each([
    [1, 0],
    [4, 0],
    [4, 2],
  ])(
    'the jobs that wait for a semaphore of 2 start before later ones with a limit of %i, if each blocks for %i ms',
    async (limit, blockMs) => {
      const locksmith = store.create()
      const blocker = await store.create().acquire('jobs')
      const started: number[] = []
      const limits = [...Array(12).fill(2), ...Array(6).fill(limit)]
      const jobs = limits.map((limit) =>
        locksmith.semaphore('jobs', limit).using(() => {
          started.push(limit)
          block(blockMs)
        }),
      )
      await waitForQueue(store.create(), 'jobs')
      await blocker.release()
      await Promise.all(jobs)
      expect(started).toEqual(limits)
    },
  )

  test('the calls that wait for a limiter start before later ones with a higher limit', async () => {
    await expectRounds('api:calls', callWithLimit, [...Array(8).fill(2), ...Array(8).fill(4)], [2, 4, 6, 10, 14, 16])
  })

  test.each([
    ['calls of a limiter', callWithWeight],
    ['requests of an owner for a semaphore', acquireWithPermits],
  ])('%s with different weights start in their order of arrival', async (_, start) => {
    const weights = range(100).map((index) => 4 + 2 * (index % 2))
    await expectRounds('api:weight', start, weights, [20, 40, 60, 80, 100])
  })
})
