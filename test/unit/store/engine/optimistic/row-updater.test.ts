import fc from 'fast-check'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { DocumentUpdate } from '../../../../../src/store/engine/documents/backend.js'
import { FIRST_WRITE_LENGTH } from '../../../../../src/store/engine/optimistic/batch-sizes.js'
import { RESERVATION_HORIZON_MS } from '../../../../../src/store/engine/optimistic/contention.js'
import type { RowStorage, WriteOutcomes } from '../../../../../src/store/engine/optimistic/row-storage.js'
import { RowUpdater } from '../../../../../src/store/engine/optimistic/row-updater.js'
import { ServerClock } from '../../../../../src/store/engine/optimistic/server-clock.js'
import { ContentionFailure, StoreFailure } from '../../../../../src/store/store.js'
import { systemClock } from '../../../../../src/util/time/clock.js'

/** The reads, reservations and writes of an update, and how it continues after a round that did not settle it. */

const HOUR_MS = 3_600_000
const LOST: WriteOutcomes = { versions: new Map(), guarded: new Set() }
const GUARDED: WriteOutcomes = { versions: new Map(), guarded: new Set(['k']) }

function setUp({ isReserved = false, refusalCount = 0, refusesUntilMs = 0, failedWrites = [] as WriteOutcomes[] }) {
  // A stall would make a round slow, and the update would reserve the row earlier.
  if (!vi.isMockFunction(systemClock.now)) {
    const startMs = systemClock.now()
    const now = vi.spyOn(systemClock, 'now').mockReturnValue(startMs)
    onTestFinished(() => now.mockRestore())
  }
  const serverClock = new ServerClock(HOUR_MS)
  const steps: string[] = []
  const ranksMs: number[] = []
  const storage: RowStorage = {
    checksGuard: true,
    storesQueueSeparately: true,
    async read([request]) {
      steps.push(request?.reservation ? 'reserve' : 'read')
      if (request?.reservation) ranksMs.push(request.reservation.rankMs - Date.now())
      serverClock.recordSample(Date.now(), systemClock.now())
      if (request?.reservation && (refusalCount-- > 0 || Date.now() < refusesUntilMs)) return new Map()
      const document = request?.holdersOnly ? { state: 'old' } : { state: 'old', queue: null }
      return new Map([['k', { version: 1, document, isReserved }]])
    },
    async write() {
      steps.push('write')
      return failedWrites.shift() ?? { versions: new Map([['k', 2]]), guarded: new Set() }
    },
  }
  const updater = new RowUpdater(storage, serverClock)
  onTestFinished(() => updater.close())
  const operations = { size: 1, renewalCount: 0, urgentCount: 0, collect: vi.fn() }
  const update = (renewalCount = 0, fields: Partial<DocumentUpdate<void>> = {}, releaseCount = 0) => {
    const times = { expiresAtMs: Date.now() + HOUR_MS, writeDeadlineMs: Date.now() + HOUR_MS }
    const result = { result: undefined, document: { state: 'new' }, isInUse: true, mayBeGuarded: false, newToken: undefined, messages: [] }
    Object.assign(operations, { renewalCount, urgentCount: renewalCount + releaseCount })
    return updater.update('k', () => ({ ...result, ...times, ...fields }), operations)
  }
  return { steps, ranksMs, operations, update, updater }
}

test('does not write a row that another process has reserved, until it has a reservation of its own', async () => {
  const { steps, update } = setUp({ isReserved: true })
  await update()
  expect(steps).toEqual(['read', 'read', 'reserve', 'write'])
})

test.each([
  ['another process', LOST, 'reserve'],
  ['a guard', GUARDED, 'read'],
])('after two writes have failed because of %s, reserves the row only if that can help', async (_, outcomes, step) => {
  const { steps, update } = setUp({ failedWrites: [outcomes, outcomes] })
  await update()
  expect(steps).toEqual(['read', 'write', 'read', 'write', step, 'write'])
})

test.each([
  [1_000, 'read'],
  [1_001, 'reserve'],
])('after one lost race in a round of %i ms, the next round begins with: %s', async (roundMs, step) => {
  const { steps, update } = setUp({ failedWrites: [LOST] })
  const startMs = Math.ceil(systemClock.now())
  using _now = vi.spyOn(systemClock, 'now').mockImplementation(() => startMs + (steps.includes('write') ? roundMs : 0))
  await update()
  expect(steps).toEqual(['read', 'write', step, 'write'])
})

test.each([
  ['a renewal', 1, {}, true],
  ['a handoff', 0, { newToken: 7, messages: [{ session: 's', payload: '' }] }, true],
  ['the grant of a free lock', 0, { newToken: 7 }, false],
])('the reservation of %s precedes older ones only if it is urgent', async (_, renewalCount, fields, isUrgent) => {
  const { ranksMs, update } = setUp({ failedWrites: [LOST, LOST] })
  await update(renewalCount, fields)
  expect(ranksMs.map((rankMs) => rankMs < -HOUR_MS / 2)).toEqual([isUrgent])
})

test.each([
  ['its own lease', { getRemovedLeaseEndMs: () => Date.now() - 1 }, true],
  ['the lease that it grants', { writeDeadlineMs: 0, getRemovedLeaseEndMs: () => Date.now() + HOUR_MS }, false],
  // This may be the grant that a slow process has reserved the row to accept.
  ['another lease', { firstLeaseEndMs: 0 }, false],
])('the reservation of a release precedes older ones only if its lease ends: at the end of %s', async (_, fields, isFirst) => {
  const { ranksMs, update } = setUp({ failedWrites: [LOST, LOST] })
  await update(0, fields, 1)
  expect(ranksMs.map((rankMs) => rankMs < -HOUR_MS / 2)).toEqual([isFirst])
})

test('a release that joins a refused update learns its deadline, and then ignores the reservation', async () => {
  const { steps, operations, update } = setUp({ isReserved: true, refusalCount: 2 })
  operations.collect.mockImplementation(() => {
    if (steps.includes('reserve')) operations.urgentCount = 1
  })
  await update(0, { getRemovedLeaseEndMs: () => 0 })
  expect(steps).toEqual(['read', 'read', 'reserve', 'read', 'reserve', 'read', 'write'])
})

test('an update reserves the row after two lost writes, although a release joins each round', async () => {
  const { steps, operations, update } = setUp({ failedWrites: [LOST, LOST] })
  operations.collect.mockImplementation(() => {
    operations.urgentCount += 1
  })
  await update()
  expect(steps).toEqual(['read', 'write', 'read', 'write', 'reserve', 'write'])
})

describe('an update whose first release joins it at any time', () => {
  const ROUND_MS = 1
  type Arrivals = { firstAtMs: number; intervalMs: number; count: number }
  const arrivals = fc.record<Arrivals>({
    firstAtMs: fc.integer({ min: 0, max: 30_000 }),
    intervalMs: fc.integer({ min: 1, max: 50 }),
    count: fc.integer({ min: 1, max: 150 }),
  })

  /** Resolves to the update's error, or to 'written'. */
  async function run(row: Parameters<typeof setUp>[0], { firstAtMs, intervalMs, count }: Arrivals): Promise<unknown> {
    const { operations, update, updater } = setUp(row)
    const outcome = update().then(
      () => 'written',
      (error) => error,
    )
    let releaseCount = 0
    operations.collect.mockImplementation(() => {
      operations.urgentCount = releaseCount
    })
    const release = () => {
      releaseCount += 1
      updater.expedite('k')
    }
    for (let i = 0; i < count; i++) setTimeout(release, firstAtMs + i * intervalMs)
    await vi.runAllTimersAsync()
    return outcome
  }

  beforeEach(() => {
    vi.useFakeTimers()
    // The system clock ignores fake timers.
    vi.spyOn(systemClock, 'now').mockImplementation(() => Date.now())
    vi.spyOn(systemClock, 'after').mockImplementation((delayMs, callback) => {
      const timer = setTimeout(callback, ROUND_MS + delayMs)
      return { cancel: () => clearTimeout(timer) }
    })
    vi.spyOn(Math, 'random').mockReturnValue(0.5)
    return () => {
      vi.restoreAllMocks()
      vi.useRealTimers()
    }
  })

  test('outlasts the longest reservation of another process', async () => {
    const property = fc.asyncProperty(arrivals, async (releases) => {
      const refusesUntilMs = Date.now() + releases.firstAtMs + RESERVATION_HORIZON_MS
      expect(await run({ isReserved: true, refusesUntilMs }, releases)).toBe('written')
    })
    await fc.assert(property, { seed: 1, numRuns: 25 })
  })

  test('fails if it loses every round', async () => {
    const property = fc.asyncProperty(arrivals, async (releases) => {
      expect(await run({ failedWrites: Array(2_000).fill(LOST) }, releases)).toBeInstanceOf(ContentionFailure)
    })
    await fc.assert(property, { seed: 1, numRuns: 25 })
  })
})

test('a renewal at the end of its lease ignores the reservation of another process once its own is refused', async () => {
  const { steps, update } = setUp({ isReserved: true, refusalCount: 1 })
  await update(1, { writeDeadlineMs: Date.now() })
  expect(steps).toEqual(['read', 'read', 'reserve', 'read', 'write'])
})

test.each([
  ['a renewal, which omits the queue', 1, ['read', 'write']],
  ['an update that has read the queue', 0, ['write']],
])('an update reads the row only if the cache lacks its queue: after %s', async (_, renewalCount, expectedSteps) => {
  const { steps, update } = setUp({})
  await update(renewalCount)
  steps.length = 0
  await update()
  expect(steps).toEqual(expectedSteps)
})

test.each([
  ['holder', 'waiter'],
  ['waiter', 'holder'],
])('if a round can reserve only one row, it reserves that of the holder: in a batch of a %s and a %s', async (...keys) => {
  const serverClock = new ServerClock(HOUR_MS)
  const reservedKeys: string[] = []
  const storage: RowStorage = {
    checksGuard: true,
    maxReservations: 1,
    async read(reads) {
      serverClock.recordSample(Date.now(), systemClock.now())
      for (const { key, reservation } of reads) if (reservation) reservedKeys.push(key)
      return new Map(reads.map(({ key }) => [key, { version: 1, document: { state: 'old' }, isReserved: true }]))
    },
    write: async (writes) => ({ versions: new Map(writes.map(({ key }) => [key, 2])), guarded: new Set() }),
  }
  const updater = new RowUpdater(storage, serverClock)
  onTestFinished(() => updater.close())
  const times = { expiresAtMs: Date.now() + HOUR_MS, writeDeadlineMs: Date.now() + HOUR_MS }
  const fields = { result: undefined, document: { state: 'new' }, isInUse: true, mayBeGuarded: false, newToken: undefined, messages: [] }
  const update = (key: string) =>
    updater.update(key, () => ({ ...fields, ...times }), { size: 1, renewalCount: 0, urgentCount: key === 'holder' ? 1 : 0, collect() {} })
  await Promise.all(keys.map(update))
  expect(reservedKeys).toEqual(['holder', 'waiter'])
})

describe('a batch that needs several requests', () => {
  /** Updates a long row and then a short one in one batch. Resolves to the keys of each request, and the outcome of each update. */
  async function updateBoth(shortRowFailure?: StoreFailure) {
    const serverClock = new ServerClock(HOUR_MS)
    const requests: string[][] = []
    const storage: RowStorage = {
      checksGuard: true,
      async read(reads) {
        serverClock.recordSample(Date.now(), systemClock.now())
        return new Map(reads.map(({ key }) => [key, { version: 1, document: { state: 'old' }, isReserved: false }]))
      },
      async write(writes) {
        const keys = writes.map(({ key }) => key)
        requests.push(keys)
        if (shortRowFailure && keys.includes('short')) return { ...LOST, failures: new Map([['short', shortRowFailure]]) }
        return { versions: new Map(keys.map((key) => [key, 2])), guarded: new Set() }
      },
    }
    const updater = new RowUpdater(storage, serverClock)
    onTestFinished(() => updater.close())
    const update = (key: string, length: number) => {
      const times = { expiresAtMs: Date.now() + HOUR_MS, writeDeadlineMs: Date.now() + HOUR_MS }
      const fields = { result: 'written', isInUse: true, mayBeGuarded: false, newToken: undefined, messages: [] }
      const apply = () => ({ ...fields, ...times, document: { state: 'x'.repeat(length) } })
      return updater.update(key, apply, { size: 1, renewalCount: 0, urgentCount: 0, collect: vi.fn() }).catch((error) => error)
    }
    const [long, short] = await Promise.all([update('long', FIRST_WRITE_LENGTH), update('short', 1)])
    return { requests, long, short }
  }

  test('writes the short rows first', async () => {
    expect(await updateBoth()).toEqual({ requests: [['short'], ['long']], long: 'written', short: 'written' })
  })

  test('sends no further request once the store is unreachable', async () => {
    const outage = new StoreFailure('unreachable', 'connection lost')
    expect(await updateBoth(outage)).toEqual({ requests: [['short']], long: outage, short: outage })
  })

  test('continues after the store has refused a row', async () => {
    const refusal = new StoreFailure('refused', 'invalid value')
    expect(await updateBoth(refusal)).toEqual({ requests: [['short'], ['long']], long: 'written', short: refusal })
  })
})
