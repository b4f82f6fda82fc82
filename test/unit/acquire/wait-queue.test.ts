import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { type Claim, isHandoffCompatible } from '../../../src/acquire/claim.js'
import { PollScheduler } from '../../../src/acquire/poll-timer.js'
import { PendingClaim, QueueSlot, WaitQueue } from '../../../src/acquire/wait-queue.js'
import { LONG_WAIT } from '../../../src/options/roles.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { ClaimId } from '../../../src/util/claim-id.js'

const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 1, ttlMs: 30_000, priority: 0, info: '' }
const PERMIT: Claim = { ...CLAIM, mode: 'counted', limit: 3 }
const READER: Claim = { ...CLAIM, mode: 'counted', limit: 0 }

let clock: FakeClock
let polledIds: string[]
let queue: WaitQueue
let count = 0

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  polledIds = []
  count = 0
  queue = new WaitQueue('a', new PollScheduler(clock), true, (slot) => polledIds.push(slot.id))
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

function addSlot(pending: PendingClaim, ticket = 0): QueueSlot {
  const slot = new QueueSlot(pending, true, ticket)
  pending.slot = slot
  queue.addSlot(slot)
  return slot
}

/** Enqueues the claims and creates a slot for each one that needs a request. Returns the request kind of each claim. */
function enqueueAll(...claims: Claim[]): (string | undefined)[] {
  return claims.map((claim) => {
    const pending = enqueue(claim)
    const requestKind = queue.getRequestKind(pending)
    if (requestKind !== undefined) addSlot(pending)
    return requestKind
  })
}

describe('request selection', () => {
  test('selects only the first of several exclusive claims', () => {
    expect(enqueueAll(CLAIM, CLAIM, CLAIM)).toEqual(['enqueue', undefined, undefined])
  })

  test('selects a new highest-priority claim even if another claim has a slot', () => {
    expect(enqueueAll(CLAIM, { ...CLAIM, priority: -1 }, { ...CLAIM, priority: 1 })).toEqual(['enqueue', undefined, 'enqueue'])
  })

  test('selects as many semaphore claims as fit within the limit', () => {
    expect(enqueueAll(PERMIT, PERMIT, PERMIT, PERMIT)).toEqual(['enqueue', 'try', 'try', undefined])
    expect(enqueueAll({ ...PERMIT, priority: 1, permits: 2 })).toEqual(['enqueue'])
  })

  test('selects all readers', () => {
    expect(enqueueAll(READER, READER, READER, READER)).toEqual(['enqueue', 'try', 'try', 'try'])
  })

  test('selects only the first claim once the store has reported that no permit is free', () => {
    queue.isFull = true
    expect(enqueueAll(READER, READER)).toEqual(['enqueue', undefined])
  })

  test('selects no claim behind one that has different parameters or no slot', () => {
    expect(enqueueAll(READER, CLAIM, READER, READER)).toEqual(['enqueue', undefined, undefined, undefined])
    queue = new WaitQueue('a', new PollScheduler(clock), true, () => undefined)
    expect(enqueueAll(PERMIT, { ...PERMIT, permits: 2 }, PERMIT)).toEqual(['enqueue', undefined, undefined])
    queue = new WaitQueue('a', new PollScheduler(clock), true, () => undefined)
    expect(enqueueAll(PERMIT, { ...PERMIT, ttlMs: 5 }, PERMIT)).toEqual(['enqueue', undefined, undefined])
    queue = new WaitQueue('a', new PollScheduler(clock), true, () => undefined)
    expect(enqueueAll(PERMIT, { ...PERMIT, minReplicas: 1 }, PERMIT)).toEqual(['enqueue', undefined, undefined])
  })

  test('selects a reader among semaphore claims at any position, so that the conflict is reported immediately', () => {
    expect(enqueueAll(CLAIM, PERMIT, READER)).toEqual(['enqueue', undefined, 'enqueue'])
  })

  test('selects no claim behind one with another limit', () => {
    expect(enqueueAll(PERMIT, { ...PERMIT, limit: 4 }, { ...PERMIT, limit: 4 })).toEqual(['enqueue', undefined, undefined])
  })

  test('lets claims with different limits join the queue in the store together, if they keep their order of arrival', () => {
    expect(enqueueAll(...[3, 4, 3].map((limit) => ({ ...PERMIT, limit, role: LONG_WAIT })))).toEqual(['enqueue', 'enqueue', 'enqueue'])
  })
})

describe('claims that keep their order of arrival and request different numbers of permits', () => {
  const createClaims = (length: number): Claim[] =>
    Array.from({ length }, (_, index) => ({ ...PERMIT, permits: 1 + (index % 2), role: LONG_WAIT }))

  test('join the queue in the store together, up to 32 at a time', () => {
    expect(enqueueAll(...createClaims(34))).toEqual([...Array(32).fill('enqueue'), undefined, undefined])
  })

  test('wait locally once the store has reported that no permit is free', () => {
    queue.isFull = true
    expect(enqueueAll(...createClaims(3))).toEqual(['enqueue', undefined, undefined])
  })
})

test('selects every claim when handoff is disabled', () => {
  queue = new WaitQueue('a', new PollScheduler(clock), false, () => undefined)
  expect(enqueueAll(CLAIM, CLAIM, PERMIT, READER)).toEqual(['enqueue', 'enqueue', 'enqueue', 'enqueue'])
})

test.each([
  { place: 'at the place of its arrival', firstTicket: 1_000, ticket: 7_000 },
  { place: 'behind a first claim that joined later', firstTicket: 9_000, ticket: 9_001 },
])('the early slot of a reader joins the queue in the store $place', async ({ firstTicket, ticket }) => {
  addSlot(enqueue(READER), firstTicket)
  queue.ticketBaseline = { newTicket: 2_000, atMs: clock.now() }
  await clock.advance(5)
  const reader = enqueue(READER)
  reader.reportWaiting()
  expect(queue.estimateEarlyTicket(reader)).toBe(ticket)
})

test.each([
  { place: 'at the place of its arrival', previousTicket: 1_000, ticket: 7_000 },
  { place: 'behind a previous claim that joined later', previousTicket: 9_000, ticket: 9_001 },
  { place: 'at the end, if the ticket of the previous claim is unknown', previousTicket: 0, ticket: 0 },
])('a claim that has waited locally joins the queue in the store $place', async ({ previousTicket, ticket }) => {
  addSlot(enqueue({ ...PERMIT, role: LONG_WAIT }), previousTicket)
  queue.ticketBaseline = { newTicket: 2_000, atMs: clock.now() }
  await clock.advance(5)
  const pending = enqueue({ ...PERMIT, permits: 2, role: LONG_WAIT })
  pending.reportWaiting()
  expect(queue.estimateTicket(pending)).toBe(ticket)
})

describe('polling', () => {
  test('polls every claim that has a slot', async () => {
    const [first, , third] = [enqueue(CLAIM), enqueue(CLAIM), enqueue(CLAIM)]
    addSlot(first)
    addSlot(third)
    queue.pollTimer.pollWithin(1_000)
    await clock.advance(1_000)
    expect(polledIds).toEqual(['s.1', 's.3'])
  })

  test('polls one slot when the lease of the holder expires', async () => {
    addSlot(enqueue(CLAIM))
    addSlot(enqueue(CLAIM))
    queue.pollTimer.pollAtLeaseExpiry(clock.now() + 500)
    await clock.advance(511)
    expect(polledIds).toEqual(['s.1'])
  })

  test('tolerates slots that are removed during the poll', async () => {
    queue = new WaitQueue('a', new PollScheduler(clock), true, (slot) => {
      polledIds.push(slot.id)
      queue.removeSlot(slot)
    })
    addSlot(enqueue(CLAIM))
    addSlot(enqueue(CLAIM))
    queue.pollTimer.pollWithin(1_000)
    await clock.advance(1_000)
    expect(polledIds).toEqual(['s.1', 's.2'])
  })
})

test('records when contention was first reported, and resets the time when contention ends', () => {
  expect(queue.contention).toBe('unknown')
  const sinceMs = clock.now()
  queue.setContended(true)
  vi.spyOn(clock, 'now').mockReturnValue(sinceMs + 100)
  queue.setContended(true)
  expect(queue.contention).toBe(sinceMs)
  queue.setContended(false)
  expect(queue.contention).toBe('none')
  queue.setContended(true)
  expect(queue.contention).toBe(sinceMs + 100)
})

test('counts only the slots that join the queue in the store, and ignores a repeated removal', () => {
  const [first, second] = [addSlot(enqueue(PERMIT)), addSlot(enqueue(PERMIT))]
  const trySlot = new QueueSlot(enqueue(PERMIT), false)
  queue.addSlot(trySlot)
  expect(queue.queuedSlotCount).toBe(2)
  const counts = [trySlot, first, first, second].map((slot) => {
    queue.removeSlot(slot)
    return queue.queuedSlotCount
  })
  expect(counts).toEqual([2, 1, 1, 0])
})

test('a read lock is never handed off to a writer, even if all other parameters match', () => {
  expect(isHandoffCompatible(READER, READER)).toBe(true)
  expect(isHandoffCompatible(READER, { ...READER, mode: 'exclusive' })).toBe(false)
})

test.each([true, false])('after a busy probe, a slot needs canceling only if an earlier request is in doubt: %s', (inDoubt) => {
  const slot = addSlot(enqueue(CLAIM))
  slot.inDoubt = inDoubt
  slot.markSent(5, true)
  slot.markProbeBusy()
  expect(slot.sentAtMs).toBe(inDoubt ? 5 : undefined)
})
