// The requests of one process start in their order, although deadlock detection puts nested ones into the store's queue before their turn.

import { afterEach, describe, expect, test, vi } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { createRequests, findOvertakers, type Request, runDeadlock, runRequests } from '../../support/acquire/random-programs.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { Random } from '../../support/util/random.mjs'

const HALOCKSMITH = { createLocksmith, FakeClock, TestStore }
const NEARBY = { hasNotifications: true, roundTripMs: 0 }
const PROGRAM_COUNT = 150
const DEADLOCK_COUNT = 25
/**
 * The limit of 3.5.2, which withdraws no request during a deadlock: two seconds until the last request is published, one until the victim's
 * next search, and three to confirm the cycle. Round trips add to it.
 */
const MAX_REPORT_DELAY_MS = 6_000

afterEach(() => vi.restoreAllMocks())

/** Makes the random delays of polls depend on the seed. */
function seedPolls(seed: number): void {
  const random = new Random(seed)
  vi.spyOn(Math, 'random').mockImplementation(() => random.next())
}

function createRequest(calledAtMs: number, overrides: Partial<Request> = {}): Request {
  const options = { ttlMs: 30_000, priority: 0 }
  return { calledAtMs, processIndex: 0, share: 'write', options, holdMs: 300, outerLock: 'none', ...overrides }
}

describe.each([
  { hasNotifications: true, roundTripMs: 0 },
  { hasNotifications: true, roundTripMs: 20 },
  { hasNotifications: false, roundTripMs: 0 },
  { hasNotifications: false, roundTripMs: 20 },
])('with notifications: $hasNotifications, and a round trip of $roundTripMs ms,', (conditions) => {
  test('no request of a random program overtakes an earlier one of its process', async () => {
    for (let seed = 1; seed <= PROGRAM_COUNT; seed++) {
      seedPolls(seed)
      const starts = await runRequests(HALOCKSMITH, createRequests(seed), conditions)
      expect(findOvertakers(starts), `seed ${seed}`).toEqual([])
    }
  })

  test('a random deadlock is reported once and in time, while one of its locks keeps being released', async () => {
    for (let seed = 1; seed <= DEADLOCK_COUNT; seed++) {
      seedPolls(seed)
      const delaysMs = await runDeadlock(HALOCKSMITH, seed, conditions)
      expect(delaysMs, `seed ${seed}`).toHaveLength(1)
      expect(delaysMs[0], `seed ${seed}`).toBeLessThanOrEqual(MAX_REPORT_DELAY_MS + 3 * conditions.roundTripMs)
    }
  })
})

test('a deadlock is reported in time if its other process runs 3.5.3', async () => {
  const released = requireRelease(V3_5_3, '.')
  for (let seed = 1; seed <= DEADLOCK_COUNT; seed++) {
    seedPolls(seed)
    const factories = [released.createLocksmith, createLocksmith]
    const mixed = { ...HALOCKSMITH, createLocksmith: ((options) => factories.shift()?.(options)) as typeof createLocksmith }
    const delaysMs = await runDeadlock(mixed, seed, NEARBY)
    expect(delaysMs, `seed ${seed}`).toHaveLength(1)
    expect(delaysMs[0], `seed ${seed}`).toBeLessThanOrEqual(MAX_REPORT_DELAY_MS)
  }
})

test('a plain reader does not follow a nested one past a waiting writer', async () => {
  const requests = [
    createRequest(0, { holdMs: 3_000 }),
    createRequest(10, { share: 'read' }),
    createRequest(20),
    createRequest(30, { share: 'read', outerLock: 'contended' }),
    createRequest(40, { share: 'read' }),
  ]
  const starts = await runRequests(HALOCKSMITH, requests, NEARBY)
  expect(starts.map(({ atMs }) => atMs)).toEqual([0, 3_000, 3_300, 3_600, 3_600])
})

test('nested readers that are granted together start together', async () => {
  const readers = Array.from({ length: 10 }, (_, index) => createRequest(100 + index, { share: 'read', outerLock: 'uncontended' }))
  const starts = await runRequests(HALOCKSMITH, [createRequest(0, { holdMs: 3_000 }), ...readers], { ...NEARBY, roundTripMs: 20 })
  expect(new Set(starts.slice(1).map(({ atMs }) => atMs)).size).toBe(1)
})

test('a nested request is not granted the lock when its own process releases it for an earlier one', async () => {
  // The grant would be returned, but other processes would have to wait for that.
  const release = vi.spyOn(TestStore.prototype, 'release')
  const requests = [
    createRequest(0, { holdMs: 3_000 }),
    createRequest(10, { share: 'read' }),
    createRequest(20),
    createRequest(30, { share: 'read', outerLock: 'uncontended' }),
  ]
  await runRequests(HALOCKSMITH, requests, NEARBY)

  const cancellations = release.mock.results.filter((_, index) => release.mock.calls[index]?.[2]?.withdraw)
  expect(await Promise.all(cancellations.map(({ value }) => value))).toEqual([{ status: 'absent' }])
})

test('a nested reader stays behind a writer when another process releases the lock', async () => {
  const requests = [
    createRequest(0, { processIndex: 1, holdMs: 3_000 }),
    createRequest(10, { share: 'read' }),
    createRequest(20),
    createRequest(30, { share: 'read', outerLock: 'uncontended' }),
  ]
  const starts = await runRequests(HALOCKSMITH, requests, NEARBY)
  expect(starts.map(({ atMs }) => atMs)).toEqual([0, 3_000, 3_300, 3_600])
})

test.each(['none', 'uncontended'] as const)(
  'without notifications, the jobs after one of over five seconds start at once (outer locks: %s)',
  async (outerLock) => {
    const requests = [6_100, 300, 5_300, 300].map((holdMs, index) => createRequest(10 * index, { holdMs, outerLock }))
    const starts = await runRequests(HALOCKSMITH, requests, { ...NEARBY, hasNotifications: false })
    expect(starts.map(({ atMs }) => atMs)).toEqual([0, 6_100, 6_400, 11_700])
  },
)

test('on a TestStore, the waiters of jobs that end together after over five seconds start in the order of the releases', async () => {
  const clock = new FakeClock(0)
  const store = new TestStore({ clock })
  const [local, remote] = [createLocksmith({ store, onWarning() {} }), createLocksmith({ store, onWarning() {} })]
  const finished = new Promise<void>((resolve) => void clock.after(6_000, resolve))
  const jobs = ['a', 'b'].map((name) => local.using(name, () => finished))
  await clock.advance(10)

  const starts: string[] = []
  const waiters = [local.using('a', () => starts.push('a')), remote.using('b', () => starts.push('b'))]
  await Promise.all([clock.advance(7_000), ...jobs, ...waiters])
  expect(starts).toEqual(['a', 'b'])
  await Promise.all([local.close(), remote.close()])
})

test('once() does not overtake the earlier requests that follow jobs of over five seconds', async () => {
  const clock = new FakeClock(0)
  const locksmith = createLocksmith({ store: new TestStore({ clock }), onWarning() {} })
  const starts: string[] = []
  const createJob = (label: string, holdMs: number) => () => {
    starts.push(label)
    return new Promise<void>((resolve) => void clock.after(holdMs, resolve))
  }

  const calls = [6_000, 6_000, 0, 300, 300].map((holdMs, index) => locksmith.using('a', createJob(`job ${index}`, holdMs)))
  await Promise.all([...calls, locksmith.once('a', createJob('once', 300)), clock.advance(20_000)])
  expect(starts).toEqual(['job 0', 'job 1', 'job 2', 'job 3', 'job 4', 'once'])
  await locksmith.close()
})

test.each(['uncontended', 'contended'] as const)(
  'the requests that keep the order grow with the backlog, not with its square (outer locks: %s)',
  async (outerLock) => {
    async function countRequests(size: number): Promise<number> {
      const acquire = vi.spyOn(TestStore.prototype, 'acquire')
      // The leases alternate, so each job releases the lock in the store.
      const backlog = Array.from({ length: size }, (_, index) => {
        const options = { ttlMs: 20_000 + (index % 2), priority: 0 }
        return createRequest(10, { options, holdMs: 1, outerLock: index < size / 2 ? 'none' : outerLock })
      })
      await runRequests(HALOCKSMITH, [createRequest(0, { holdMs: 3_000 }), ...backlog], NEARBY)
      const count = acquire.mock.calls.length
      acquire.mockRestore()
      return count
    }

    expect(await countRequests(800)).toBeLessThan(12 * (await countRequests(80)))
  },
)
