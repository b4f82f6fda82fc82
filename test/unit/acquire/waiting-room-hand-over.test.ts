import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { describe, expect, test, vi } from 'vitest'
import type { Claim } from '../../../src/acquire/claim.js'
import type { Tenure } from '../../../src/lease/tenure.js'
import { shownId } from '../../../src/util/claim-id.js'
import {
  clock,
  enter,
  expectEmpty,
  FIRST,
  FOREVER,
  grant,
  granted,
  handOver,
  hold,
  openWith,
  outcomes,
  room,
  store,
  waiting,
} from '../../support/acquire/room-scene.js'
import { claimId, HAND_OVER } from '../../support/store/claims.js'
import { turn } from '../../support/store/fake-store.js'

/** How a lock goes from claim to claim inside a process, and how often. */

describe('the claims of one name', () => {
  test('are one request, however many they are', async () => {
    const entries = Array.from({ length: 100_000 }, () => enter())
    await store.take('acquire').reply(waiting())
    expect(store.open).toEqual([])
    expect(clock.pending).toBe(1)
    room.onGranted('session.1', grant())
    await turn()
    expect(outcomes(entries.slice(0, 2))).toEqual(['resolved', 'undecided'])
    expect(store.take('acquire').args[0].id).toBe('session.2')
    expect(store.open).toEqual([])
  })

  test('are all told that they wait, once each', async () => {
    const ids: unknown[] = []
    const listener = (message: unknown) => ids.push((message as { id: string }).id)
    subscribe('halocksmith:waiting', listener)
    enter()
    enter()
    await store.take('acquire').reply(waiting())
    const controller = new AbortController()
    enter({}, { ...FOREVER, signal: controller.signal })
    controller.abort()
    await clock.advance(1_900)
    await store.take('acquire').reply(waiting())
    unsubscribe('halocksmith:waiting', listener)
    expect(ids).toEqual(['session.2', 'session.1', 'session.3'].map(shownId))
  })

  test('are told that they wait also when they get the lock before the server has answered', async () => {
    const tenure = await hold()
    const ids: unknown[] = []
    const listener = (message: unknown) => ids.push((message as { id: string }).id)
    subscribe('halocksmith:waiting', listener)
    enter()
    expect(await handOver(tenure)).toBe(true)
    unsubscribe('halocksmith:waiting', listener)
    expect(ids).toEqual([shownId('session.2')])
  })

  test('that the server knows nothing of are listed, in their order', async () => {
    enter()
    enter({ info: 'second' })
    enter({ info: 'third', priority: -1 })
    enter({ info: 'fourth' })
    enter({ name: 'b' })
    enter({ name: 'b', info: 'behind' })
    expect(room.unseated().map(({ claim }) => [claim.name, claim.info])).toEqual([
      ['a', 'second'],
      ['a', 'fourth'],
      ['a', 'third'],
      ['b', 'behind'],
    ])
  })
})

describe('a lock that its holder leaves', () => {
  test('goes on in order of arrival, under one id, with growing tokens, and asks nobody', async () => {
    let tenure = await hold()
    const entries = [enter(), enter(), enter()]
    await store.take('acquire').reply(waiting())
    const tokens = [tenure.firstToken]
    for (const [i, entry] of entries.entries()) {
      expect(await handOver(tenure)).toBe(true)
      expect(outcomes(entries)).toEqual(entries.map((_, k) => (k <= i ? 'resolved' : 'undecided')))
      expect(entry.value).toMatchObject({ claimId: claimId(`session.${i + 2}`), tenure: { id: 'session.1' } })
      tenure = entry.value.tenure
      tokens.push(entry.value.fencingToken)
    }
    expect(tokens).toEqual([FIRST, FIRST + 990, FIRST + 1_980, FIRST + 2_970])
    // Nobody is left who could sit there.
    expect(store.open).toEqual(['release'])
    expect(store.take('release').args).toEqual(['a', 'session.2', { withdraw: true }])
  })

  test('goes to the highest priority first', async () => {
    const tenure = await hold()
    const [low, high, higher] = [enter(), enter({ priority: 1 }), enter({ priority: 2 })]
    for (let i = 0; i < 3; i++) await store.take('acquire').reply(waiting(i + 1))
    store.answer('release', () => ({ status: 'absent' }))
    await handOver(tenure)
    expect(outcomes([low, high, higher])).toEqual(['undecided', 'undecided', 'resolved'])
    await handOver(tenure)
    expect(outcomes([low, high])).toEqual(['undecided', 'resolved'])
    await handOver(tenure)
    expect(low.outcome).toBe('resolved')
    expectEmpty()
  })

  test("is nobody's here when nobody waits for it", async () => {
    const tenure = await hold()
    enter({ name: 'b' })
    expect(await handOver(tenure)).toBe(false)
    expect(tenure.hasLaterToken).toBe(false)
  })

  test.each<[string, Partial<Claim>]>([
    ['for another time', { ttlMs: 20_000 }],
    ['as a reader', { mode: 'counted', limit: 0 }],
    ['as one of several', { mode: 'counted', limit: 5 }],
  ])('does not go to a claim that wants it %s, nor past it', async (_, other) => {
    const tenure = await hold()
    const entries = [enter(other), enter()]
    await store.take('acquire').reply(waiting())
    expect(await handOver(tenure)).toBe(false)
    expect(outcomes(entries)).toEqual(['undecided', 'undecided'])
  })

  test.each<[string, Partial<Claim>]>([
    ['more permits', { permits: 2 }],
    ['the whole name', { mode: 'exclusive', limit: 1 }],
    ['another lease', { ttlMs: 20_000 }],
  ])('that was counted does not go to a claim that wants %s', async (_, other) => {
    const permit = { mode: 'counted', limit: 3 } as const
    const tenure = await hold(permit)
    enter({ ...permit, ...other })
    expect(await handOver(tenure)).toBe(false)
  })

  test('goes on to what the holder of a single attempt left', async () => {
    const attempt = enter({}, { waitMs: 0 })
    await store.take('acquire').reply(granted())
    const next = enter()
    await store.take('acquire').reply(waiting())
    expect(await handOver(attempt.value.tenure)).toBe(true)
    expect(next.outcome).toBe('resolved')
  })

  test("does not go to a single attempt, which is the server's to answer", async () => {
    const tenure = await hold()
    const attempt = enter({}, { waitMs: 0 })
    expect(await handOver(tenure)).toBe(false)
    await store.take('acquire').reply({ status: 'busy' })
    expect(attempt).toMatchObject({ outcome: 'resolved', value: null })
  })
})

test('where locks are not handed on, each claim has a place of its own in the queue', async () => {
  openWith({ most: 0, forMs: 50 })
  const entries = [enter(), enter(), enter()]
  for (let i = 0; i < 3; i++) await store.take('acquire').reply(waiting(i + 1))
  expect(room.unseated()).toEqual([])
  room.onGranted('session.2', grant())
  await turn()
  expect(outcomes(entries)).toEqual(['undecided', 'resolved', 'undecided'])
  expect(await handOver(entries[1]?.value.tenure)).toBe(false)
})

describe('how often', () => {
  /** How often the lock is handed on, one a millisecond, of `claims` that wait. */
  async function countHandOvers(tenure: Tenure, most = 40): Promise<number> {
    let count = 0
    while (count < most && (await handOver(tenure))) count += 1
    return count
  }

  test('without end while this process is the only one that waits', async () => {
    const tenure = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(1))
    expect(await countHandOvers(tenure)).toBe(40)
  })

  test('sixteen times once the queue holds more than is ours', async () => {
    const tenure = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(2))
    expect(await countHandOvers(tenure)).toBe(16)
    // The seat has gone from claim to claim; it is still the one place in the queue.
    expect(store.open).toEqual([])
  })

  test('for a while only, where as many are tried beside the one that waits as the queue holds', async () => {
    const tenure = await hold({ mode: 'counted', limit: 0 })
    for (let i = 0; i < 3; i++) enter({ mode: 'counted', limit: 0 })
    await store.take('acquire').reply(waiting(2))
    await clock.advance(HAND_OVER.forMs)
    expect(await handOver(tenure)).toBe(false)
  })

  test('sixteen times where the store does not say how many wait', async () => {
    const tenure = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply({ status: 'waiting', ticket: 5, nextEndMs: clock.now() + 60_000 })
    expect(await countHandOvers(tenure)).toBe(16)
  })

  test('sixteen times more once a hint says that others wait', async () => {
    const tenure = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(1))
    expect(await countHandOvers(tenure, 20)).toBe(20)
    room.onOthersWait('session.2')
    expect(await countHandOvers(tenure)).toBe(16)
  })

  test('a hint is not undone by a reply that it overtook, but by the next', async () => {
    const tenure = await hold()
    for (let i = 0; i < 100; i++) enter()
    const request = store.take('acquire')
    room.onOthersWait('session.2')
    expect(store.open).toEqual([])
    await request.reply(waiting(1))
    expect(await countHandOvers(tenure)).toBe(16)
    room.onChanged('session.2')
    await store.take('acquire').reply(waiting(1))
    expect(await countHandOvers(tenure, 20)).toBe(20)
  })

  test('a hint for a claim that is unknown is nothing', async () => {
    const tenure = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(1))
    room.onOthersWait('session.1')
    room.onOthersWait('session.3')
    expect(await countHandOvers(tenure, 30)).toBe(30)
  })

  test.each([
    [true, 16],
    [undefined, 16],
    [false, 40],
  ])('a grant that came to one of many says of others: %s', async (othersWait, times) => {
    const entries = Array.from({ length: 100 }, () => enter())
    await store.take('acquire').reply(granted({ othersWait }))
    expect(await countHandOvers(entries[0]?.value.tenure)).toBe(times)
  })

  test('sixteen times while no word of the server has come for those who wait', async () => {
    const tenure = await hold()
    for (let i = 0; i < 100; i++) enter()
    expect(await countHandOvers(tenure)).toBe(16)
  })

  test('sixteen times by two claims that take turns, each of which is gone before the reply to it', async () => {
    store.answer('release', () => ({ status: 'absent' }))
    const tenure = await hold()
    let count = 0
    for (; count < 40; count++) {
      const next = enter()
      const request = store.take('acquire')
      if (!(await handOver(tenure))) break
      expect(next.outcome).toBe('resolved')
      await request.reply(waiting(2))
    }
    expect(count).toBe(16)
  })

  test('for as long as it was set up to', async () => {
    openWith({ most: 1_000, forMs: 5 })
    const tenure = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(2))
    expect(await countHandOvers(tenure)).toBe(4)
  })

  test('never, if it was set up so', async () => {
    openWith({ most: 0, forMs: 50 })
    const tenure = await hold()
    const entry = enter()
    await store.take('acquire').reply(waiting(1))
    expect(await handOver(tenure)).toBe(false)
    room.onGranted('session.2', grant())
    await turn()
    expect(entry.outcome).toBe('resolved')
  })

  test('32 times in one turn of the event loop, the rest in the next', async () => {
    const tenure = await hold()
    const entries = Array.from({ length: 50 }, () => enter())
    await store.take('acquire').reply(waiting(1))
    let nowMs = clock.now()
    // Time that passes without a turn.
    vi.spyOn(clock, 'now').mockImplementation(() => nowMs)
    for (let i = 0; i < 40; i++) {
      nowMs += 0.02
      expect(room.handOver('a', tenure)).toBe(true)
    }
    await Promise.resolve()
    expect(entries.filter(({ outcome }) => outcome === 'resolved')).toHaveLength(32)
    await turn()
    expect(entries.filter(({ outcome }) => outcome === 'resolved')).toHaveLength(40)
    const tokens = entries.slice(0, 40).map(({ value }) => value.fencingToken)
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b))
    expect(new Set(tokens).size).toBe(40)
  })
})
