import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { Checks } from '../../../src/acquire/check-timer.js'
import type { Claim } from '../../../src/acquire/claim.js'
import { NameQueue, PendingClaim, Seat } from '../../../src/acquire/name-queue.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { ClaimId } from '../../../src/util/claim-id.js'

const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 1, ttlMs: 30_000, priority: 0, info: '' }
const PERMIT: Claim = { ...CLAIM, mode: 'counted', limit: 3 }
const READER: Claim = { ...CLAIM, mode: 'counted', limit: 0 }

let clock: FakeClock
let polledIds: string[]
let queue: NameQueue
let count = 0

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  polledIds = []
  count = 0
  queue = new NameQueue('a', new Checks(clock), true, (slot) => polledIds.push(slot.id))
})

afterEach(() => {
  vi.restoreAllMocks()
})

function enqueue(claim: Claim): PendingClaim {
  const noop = () => undefined
  const pending = new PendingClaim(new ClaimId('s', ++count), claim, { waitMs: Number.POSITIVE_INFINITY }, clock, noop, noop)
  queue.add(pending)
  return pending
}

function addSlot(pending: PendingClaim): Seat {
  const slot = new Seat(pending, true)
  pending.seat = slot
  queue.addSeat(slot)
  return slot
}

/** Enqueues the claims and creates a slot for each one that needs a request. Returns the request kind of each claim. */
function enqueueAll(...claims: Claim[]): (string | undefined)[] {
  return claims.map((claim) => {
    const pending = enqueue(claim)
    const requestKind = queue.due(pending)
    if (requestKind !== undefined) addSlot(pending)
    return requestKind
  })
}

describe('request selection', () => {
  test('selects only the first of several exclusive claims', () => {
    expect(enqueueAll(CLAIM, CLAIM, CLAIM)).toEqual(['place', undefined, undefined])
  })

  test('selects a new highest-priority claim even if another claim has a slot', () => {
    expect(enqueueAll(CLAIM, { ...CLAIM, priority: -1 }, { ...CLAIM, priority: 1 })).toEqual(['place', undefined, 'place'])
  })

  test('selects as many semaphore claims as fit within the limit', () => {
    expect(enqueueAll(PERMIT, PERMIT, PERMIT, PERMIT)).toEqual(['place', 'attempt', 'attempt', undefined])
    expect(enqueueAll({ ...PERMIT, priority: 1, permits: 2 })).toEqual(['place'])
  })

  test('selects all readers', () => {
    expect(enqueueAll(READER, READER, READER, READER)).toEqual(['place', 'attempt', 'attempt', 'attempt'])
  })

  test('selects only the first claim once the store has reported that no permit is free', () => {
    queue.full = true
    expect(enqueueAll(READER, READER)).toEqual(['place', undefined])
  })

  test('selects no claim behind one that has different parameters or no slot', () => {
    expect(enqueueAll(READER, CLAIM, READER, READER)).toEqual(['place', undefined, undefined, undefined])
    queue = new NameQueue('a', new Checks(clock), true, () => undefined)
    expect(enqueueAll(PERMIT, { ...PERMIT, permits: 2 }, PERMIT)).toEqual(['place', undefined, undefined])
    queue = new NameQueue('a', new Checks(clock), true, () => undefined)
    expect(enqueueAll(PERMIT, { ...PERMIT, ttlMs: 5 }, PERMIT)).toEqual(['place', undefined, undefined])
    queue = new NameQueue('a', new Checks(clock), true, () => undefined)
    expect(enqueueAll(PERMIT, { ...PERMIT, minReplicas: 1 }, PERMIT)).toEqual(['place', undefined, undefined])
  })

  test('selects a claim with a different limit at any position, so that the conflict is reported immediately', () => {
    expect(enqueueAll(CLAIM, PERMIT, { ...PERMIT, limit: 4 }, READER)).toEqual(['place', undefined, 'place', 'place'])
  })
})

test('selects every claim when handoff is disabled', () => {
  queue = new NameQueue('a', new Checks(clock), false, () => undefined)
  expect(enqueueAll(CLAIM, CLAIM, PERMIT, READER)).toEqual(['place', 'place', 'place', 'place'])
})

describe('polling', () => {
  test('polls every claim that has a slot', async () => {
    const [first, , third] = [enqueue(CLAIM), enqueue(CLAIM), enqueue(CLAIM)]
    addSlot(first)
    addSlot(third)
    queue.check.checkWithin(1_000)
    await clock.advance(1_000)
    expect(polledIds).toEqual(['s.1', 's.3'])
  })

  test('polls one slot when the lease of the holder expires', async () => {
    addSlot(enqueue(CLAIM))
    addSlot(enqueue(CLAIM))
    queue.check.expectLeaseEnd(clock.now() + 500)
    await clock.advance(511)
    expect(polledIds).toEqual(['s.1'])
  })

  test('tolerates slots that are removed during the poll', async () => {
    queue = new NameQueue('a', new Checks(clock), true, (slot) => {
      polledIds.push(slot.id)
      queue.removeSeat(slot)
    })
    addSlot(enqueue(CLAIM))
    addSlot(enqueue(CLAIM))
    queue.check.checkWithin(1_000)
    await clock.advance(1_000)
    expect(polledIds).toEqual(['s.1', 's.2'])
  })
})

test('records when contention was first reported, and resets the time when contention ends', () => {
  expect(queue.crowdedSinceMs).toBeUndefined()
  const sinceMs = clock.now()
  queue.setCrowded(true)
  vi.spyOn(clock, 'now').mockReturnValue(sinceMs + 100)
  queue.setCrowded(true)
  expect(queue.crowdedSinceMs).toBe(sinceMs)
  queue.setCrowded(false)
  expect(queue.crowdedSinceMs).toBe(Number.POSITIVE_INFINITY)
  queue.setCrowded(true)
  expect(queue.crowdedSinceMs).toBe(sinceMs + 100)
})
