import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import type { Claim, Patience } from '../../../src/acquire/claim.js'
import type { Messages } from '../../../src/acquire/gate.js'
import { NameQueue } from '../../../src/acquire/name-queue.js'
import { WaitingRoom } from '../../../src/acquire/waiting-room.js'
import { StoreFailure } from '../../../src/store/store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { shownId } from '../../../src/util/claim-id.js'
import { eventsOf } from '../../support/locksmiths.js'
import { claimId, HAND_OVER } from '../../support/store/claims.js'
import { FakeStore, refused, turn, unreachable } from '../../support/store/fake-store.js'

const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 0, ttlMs: 30_000, priority: 0, info: '' }
const FOREVER: Patience = { waitMs: Number.POSITIVE_INFINITY }
const ONCE: Patience = { waitMs: 0 }

let clock: FakeClock
let store: FakeStore
let room: WaitingRoom
let listening: Promise<void> | undefined
const messages: Messages = {
  get isReady() {
    return listening === undefined
  },
  ready: () => listening,
}

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  store = new FakeStore()
  listening = undefined
  room = new WaitingRoom(store, 'session', clock, HAND_OVER, messages)
})

afterEach(() => {
  vi.restoreAllMocks()
})

const granted = (validForMs = 30_000) => ({ status: 'granted' as const, fencingToken: 7, validUntilMs: clock.now() + validForMs })
const waiting = (endsInMs = 60_000, ticket = 5) => ({ status: 'waiting' as const, ticket, nextEndMs: clock.now() + endsInMs })

/** An entry, and what has become of it so far. */
function enter(patience: Patience, claim: Partial<Claim> = {}) {
  const state = { outcome: 'undecided' as 'undecided' | 'resolved' | 'rejected', value: undefined as any }
  room.enter({ ...CLAIM, ...claim }, patience).then(
    (value) => Object.assign(state, { outcome: 'resolved', value }),
    (value) => Object.assign(state, { outcome: 'rejected', value }),
  )
  return state
}

/** A claim that stands in the queue. */
async function enqueue(patience: Patience = FOREVER, claim: Partial<Claim> = {}) {
  const entry = enter(patience, claim)
  const request = store.take('acquire')
  await request.reply(waiting())
  return Object.assign(entry, { id: request.args[0].id })
}

/** Nothing of the claims is left in it. */
function expectEmpty(): void {
  expect([room.isIdle, clock.pending]).toEqual([true, 0])
}

test('a server that answers is not said to be away because a next claim always waits', async () => {
  store.hasAnswered = false
  const messages = await eventsOf('halocksmith:warning', async () => {
    for (let i = 0; i < 50; i++) {
      enter(FOREVER, { name: `name-${i}` })
      await clock.advance(100)
      enter(FOREVER, { name: `next-${i}` })
      await store.take('acquire').reply(granted())
      store.hasAnswered = true
      const next = store.take('acquire')
      await clock.advance(100)
      await next.reply(granted())
    }
  })
  expect(messages).toEqual([])
})

describe('a claim', () => {
  test('is asked for with an id of its own and nothing forgotten', () => {
    enter(FOREVER)
    enter(ONCE)
    expect(store.take('acquire').args).toEqual([{ ...CLAIM, id: 'session.1', ticket: 0, queue: true }])
    expect(store.take('acquire').args).toEqual([{ ...CLAIM, id: 'session.2', ticket: 0, queue: false }])
  })

  test('that is granted at once is done', async () => {
    const entry = enter(FOREVER)
    await store.take('acquire').reply(granted())
    expect(entry.value).toMatchObject({
      claimId: claimId('session.1'),
      fencingToken: 7,
      tenure: { id: 'session.1', firstToken: 7, pushed: false, stray: false },
    })
    expectEmpty()
  })

  test('that meets nobody needs no queue and no timer', async () => {
    const lineUp = vi.spyOn(NameQueue.prototype, 'add')
    const entries = [enter(FOREVER), enter(FOREVER, { name: 'b' })]
    expect(clock.pending).toBe(0)
    for (const _ of entries) await store.take('acquire').reply(granted())
    expect(entries.map(({ outcome }) => outcome)).toEqual(['resolved', 'resolved'])
    expect(lineUp).not.toHaveBeenCalled()
    expectEmpty()
  })

  test('waits until it is heard that its turn has come', async () => {
    const entry = await enqueue()
    await clock.advance(500)
    expect(entry.outcome).toBe('undecided')
    const validUntilMs = clock.now() + 500
    room.onGranted(entry.id, { fencingToken: 9, validUntilMs })
    await turn()
    expect([String(entry.value.claimId), entry.value.fencingToken]).toEqual([entry.id, 9])
    expect(entry.value.tenure).toMatchObject({ id: entry.id, validUntilMs, pushed: true, stray: false })
    expectEmpty()
  })

  test('is told of as waiting, once', async () => {
    const messages: unknown[] = []
    const listener = (message: unknown) => messages.push(message)
    subscribe('halocksmith:waiting', listener)
    const { id } = await enqueue()
    await clock.advance(1_900)
    await store.take('acquire').reply(waiting())
    unsubscribe('halocksmith:waiting', listener)
    expect(messages).toEqual([{ name: 'a', id: shownId(id) }])
  })

  test('is told of as waiting also when its grant is read before the answer that it waits', async () => {
    const messages: unknown[] = []
    const listener = (message: unknown) => messages.push(message)
    subscribe('halocksmith:waiting', listener)
    const entry = enter(FOREVER)
    const request = store.take('acquire')
    room.onGranted(request.args[0].id, { fencingToken: 9, validUntilMs: clock.now() + 500 })
    await request.reply(waiting())
    unsubscribe('halocksmith:waiting', listener)
    expect(entry.value).toMatchObject({ fencingToken: 9 })
    expect(messages).toEqual([{ name: 'a', id: shownId(request.args[0].id) }])
    expectEmpty()
  })

  test('is asked for again with its place: regularly, and when a lease of the holders ends', async () => {
    const entry = enter(FOREVER)
    await store.take('acquire').reply(waiting(500, 77))
    await clock.advance(511)
    const again = store.take('acquire')
    expect(again.args[0]).toMatchObject({ id: 'session.1', ticket: 77 })
    await again.reply(waiting())
    await clock.advance(1_289)
    await store.take('acquire').reply(granted())
    expect(entry.value).toMatchObject({ tenure: { pushed: false } })
    expectEmpty()
  })

  test('with a short lease is asked for more often: whoever goes first may die with one as short', async () => {
    enter(FOREVER, { ttlMs: 1_000 })
    await store.take('acquire').reply(waiting())
    await clock.advance(449)
    expect(store.open).toEqual([])
    await clock.advance(1)
    expect(store.open).toEqual(['acquire'])
  })

  test('is not asked for twice at a time', async () => {
    const { id } = await enqueue()
    room.onChanged(id)
    room.onChanged(id)
    room.onRestored()
    expect(store.open).toEqual(['acquire'])
  })

  test('is not asked for before the session hears its grants', async () => {
    let heard = () => {}
    listening = new Promise((resolve) => (heard = resolve))
    enter(FOREVER)
    await turn()
    expect(store.open).toEqual([])
    heard()
    await turn()
    expect(store.open).toEqual(['acquire'])
  })

  test('that is in conflict with the limit in use says both', async () => {
    const entry = enter(FOREVER, { mode: 'counted', limit: 3 })
    await store.take('acquire').reply({ status: 'conflict', limit: 0 })
    expect(entry.value).toMatchObject({ code: 'LOCK_CONFLICT', key: 'a' })
    expect(entry.value.message).toBe('the name "a" is in use without a limit (by readers); it was asked for with the limit 3')
    expectEmpty()
  })

  test('whose place is taken by other data is in conflict', async () => {
    const entry = enter(FOREVER)
    await store.take('acquire').fail(new StoreFailure('conflict', 'p:{a} holds data of another type'))
    expect(entry.value).toMatchObject({ code: 'LOCK_CONFLICT', key: 'a', message: 'p:{a} holds data of another type' })
    expectEmpty()
    expect(store.open).toEqual([])
  })
})

describe('one attempt', () => {
  test('that finds the lock busy is null, and leaves nothing behind', async () => {
    const entry = enter(ONCE)
    await store.take('acquire').reply({ status: 'busy' })
    expect(entry).toMatchObject({ outcome: 'resolved', value: null })
    expect(store.open).toEqual([])
    expectEmpty()
  })

  test('that is not answered fails, and is taken back', async () => {
    const entry = enter(ONCE)
    await store.take('acquire').fail(unreachable())
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'a', cause: { kind: 'unreachable' } })
    expect(entry.value.message).toBe('the lock "a" could not be asked for: no connection')
    // The first may find its grant; only one that finds nothing keeps out the request, should it come later.
    for (let i = 0; i < 2; i++) {
      const release = store.take('release')
      expect(release.args).toEqual(['a', 'session.1', { withdraw: true }])
      await release.reply({ status: 'absent' })
    }
    expectEmpty()
  })

  test('that could not be sent is not taken back', async () => {
    listening = Promise.reject(unreachable())
    const entry = enter(ONCE)
    await turn()
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(store.open).toEqual([])
    expectEmpty()
  })
})

describe('the end of the wait', () => {
  test('of a busy lock is null, and the claim is taken back', async () => {
    const entry = await enqueue({ waitMs: 1_500 })
    await clock.advance(1_499)
    expect(entry.outcome).toBe('undecided')
    await clock.advance(1)
    expect(entry).toMatchObject({ outcome: 'resolved', value: null })
    await store.take('release').reply({ status: 'absent' })
    expectEmpty()
  })

  test('does not come for a claim that was granted before', async () => {
    const entry = await enqueue({ waitMs: 1_500 })
    room.onGranted(entry.id, { fencingToken: 9, validUntilMs: clock.now() + 5_000 })
    await turn()
    expect(entry.outcome).toBe('resolved')
    expectEmpty()
  })

  test('when the server can not be reached says so, with the cause', async () => {
    const entry = enter({ waitMs: 150 })
    await store.take('acquire').fail(unreachable('connect ECONNREFUSED'))
    await clock.advance(100)
    await store.take('acquire').fail(unreachable('connect ECONNREFUSED'))
    await clock.advance(50)
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: { message: 'connect ECONNREFUSED' } })
  })

  test('after the connection was lost says so, unless an answer came since', async () => {
    const [lost, answered] = [await enqueue({ waitMs: 1_000 }), await enqueue({ waitMs: 1_000 }, { name: 'b' })]
    room.onDisconnected(new Error('reset'))
    room.onChanged(answered.id)
    await store.take('acquire').reply(waiting())
    await clock.advance(1_000)
    expect(lost.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('reset') })
    expect(answered).toMatchObject({ outcome: 'resolved', value: null })
  })

  test.each([
    ['that is there, and was not read because the process stood still, counts', 100, { outcome: 'resolved', value: null }],
    ['that comes later does not', 0, { outcome: 'rejected', value: expect.objectContaining({ code: 'LOCK_UNAVAILABLE' }) }],
  ])('an answer %s', async (_, lateMs, end) => {
    let stoodStillMs = 0
    const real = { now: () => clock.now() + stoodStillMs, after: clock.after.bind(clock) }
    room = new WaitingRoom(store, 'session', real, HAND_OVER, messages)
    const entry = enter({ waitMs: 150 })
    const request = store.take('acquire')
    stoodStillMs = lateMs
    // Due together: a timer fires first, and what came meanwhile is read behind it.
    clock.after(150, () => void request.reply(waiting()))
    await clock.advance(150)
    expect(entry).toMatchObject(end)
  })

  test('leaves the very first connection a quarter of a second, once', async () => {
    store.hasAnswered = false
    const entry = enter({ waitMs: 50 })
    await clock.advance(249)
    expect(entry.outcome).toBe('undecided')
    await clock.advance(1)
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('no answer') })
    const again = enter({ waitMs: 50 })
    await clock.advance(50)
    expect(again.value).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })

  test.each([
    [5, 25],
    [50, 50],
  ])('of %d ms comes at most %d ms after the very first answer', async (waitMs, withinMs) => {
    store.hasAnswered = false
    const entry = enter({ waitMs })
    await clock.advance(150)
    store.hasAnswered = true
    await store.take('acquire').reply(waiting())
    expect(entry.outcome).toBe('undecided')
    await clock.advance(withinMs)
    expect(entry).toMatchObject({ outcome: 'resolved', value: null })
  })

  test('counts it when it has failed', async () => {
    store.hasAnswered = false
    const entry = enter({ waitMs: 50 })
    await store.take('acquire').fail(unreachable())
    await clock.advance(50)
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })

  test('may be years away', async () => {
    const entry = await enqueue({ waitMs: 365 * 24 * 3_600_000 })
    expect(entry.outcome).toBe('undecided')
    expect(clock.pending).toBe(2)
  })
})

describe('a request that fails', () => {
  test('is made again after 100 ms, then ever later, up to the regular check', async () => {
    const entry = enter(FOREVER)
    for (const delayMs of [100, 200, 400, 800, 1_600, 2_000, 2_000]) {
      await store.take('acquire').fail(unreachable())
      // From a second on, it comes at the last multiple of 50 ms before that.
      const dueMs = clock.now() + delayMs * 0.9
      const atMs = delayMs < 1_000 ? dueMs : dueMs - (dueMs % 50)
      await clock.advance(atMs - clock.now() - 1)
      expect(store.open).toEqual([])
      await clock.advance(1)
    }
    await store.take('acquire').reply(granted())
    expect(entry.value).toMatchObject({ tenure: { stray: true } })
  })

  test('for good is told at once, and taken back', async () => {
    const entry = enter(FOREVER)
    await store.take('acquire').fail(refused())
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: { kind: 'refused' } })
    expect(store.open).toEqual(['release'])
    await store.take('release').fail(refused())
    expectEmpty()
  })

  test('in an unforeseen way is told at once', async () => {
    const entry = enter(FOREVER)
    await store.take('acquire').fail('a bare text')
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('a bare text') })
  })

  test('because it was withdrawn is told', async () => {
    const entry = enter(FOREVER)
    await store.take('acquire').reply({ status: 'withdrawn' })
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('withdrawn') })
    expectEmpty()
  })
})

describe('a request that fails after its claim was granted by a message, and that may come late', () => {
  async function grantedMeanwhile() {
    const entry = await enqueue()
    room.onChanged(entry.id)
    const request = store.take('acquire')
    room.onGranted(entry.id, { fencingToken: 9, validUntilMs: clock.now() + 5_000 })
    await turn()
    return { tenure: entry.value.tenure, request }
  }

  test('is left to the release of what is held', async () => {
    const { tenure, request } = await grantedMeanwhile()
    await request.fail(unreachable())
    expect(tenure.stray).toBe(true)
    expect(store.open).toEqual([])
  })

  test('is withdrawn where that has been released', async () => {
    const { tenure, request } = await grantedMeanwhile()
    tenure.isOver = true
    await request.fail(unreachable())
    expect([store.take('release').args[2], store.take('release').args[2]]).toEqual([{ withdraw: true }, { withdraw: true }])
  })
})
