import { describe, expect, test } from 'vitest'
import {
  CLAIM,
  clock,
  enter,
  expectEmpty,
  FIRST,
  FOREVER,
  grant,
  granted,
  handOver,
  hold,
  outcomes,
  room,
  store,
  waiting,
} from '../../support/acquire/room-scene.js'
import { type Asked, turn, unreachable } from '../../support/store/fake-store.js'

/** How readers and claims on permits wait in a process, and go on from one to the next. */

describe('counted claims', () => {
  const permit = { mode: 'counted', limit: 3 } as const
  const reader = { mode: 'counted', limit: 0 } as const

  const asked = () => {
    const requests = []
    while (store.open.includes('acquire')) requests.push(store.take('acquire'))
    return requests
  }

  test('are asked for at once while there may be room: one with a place, the others as attempts', () => {
    for (let i = 0; i < 6; i++) enter(permit)
    expect(asked().map(({ args: [{ id, queue }] }) => [id, queue])).toEqual([
      ['session.1', true],
      ['session.2', false],
      ['session.3', false],
    ])
  })

  test('stand back when an attempt finds no room, and come when it is their turn', async () => {
    const entries = Array.from({ length: 4 }, () => enter(permit))
    const [first, second, third] = asked()
    await first?.reply(granted())
    await second?.reply({ status: 'busy' })
    // It is the first now: it asks with a place.
    expect(store.take('acquire').args[0]).toMatchObject({ id: 'session.2', queue: true })
    await third?.reply({ status: 'busy' })
    expect(outcomes(entries)).toEqual(['resolved', 'undecided', 'undecided', 'undecided'])
    expect(store.open).toEqual([])
    // And nobody tries beside those that wait.
    enter(permit)
    expect(store.open).toEqual([])
  })

  test('that stand back after an attempt that was withdrawn ask under another id', async () => {
    const entries = [enter(permit), enter(permit)]
    const [first, second] = asked()
    await first?.reply(granted())
    await second?.reply({ status: 'busy', isRepeated: true })
    const withdrawn = [store.take('release'), store.take('release')].map(({ args: [, id] }) => id)
    expect(withdrawn).toEqual(['session.2', 'session.2'])
    const again = store.take('acquire')
    expect(again.args[0]).toMatchObject({ id: 'session.3', queue: true })
    await again.reply(granted())
    expect(outcomes(entries)).toEqual(['resolved', 'resolved'])
  })

  test('that came into room that was there bring the next, as far as there may be more', async () => {
    const entries = Array.from({ length: 5 }, () => enter(permit))
    const [first, second, third] = asked()
    await first?.reply(waiting())
    await second?.reply({ status: 'busy' })
    await third?.reply({ status: 'busy' })
    expect(store.open).toEqual([])
    room.onChanged('session.1')
    await store.take('acquire').reply(granted())
    expect(entries[0]?.outcome).toBe('resolved')
    expect(asked().map(({ args: [{ id, queue }] }) => [id, queue])).toEqual([
      ['session.2', true],
      ['session.3', false],
      ['session.4', false],
    ])
  })

  test('that had to wait for their turn bring one: whoever is next', async () => {
    Array.from({ length: 3 }, () => enter({ ...permit, permits: 2 }))
    await store.take('acquire').reply(waiting())
    room.onGranted('session.1', grant())
    await turn()
    expect(asked().map(({ args: [{ id, queue }] }) => [id, queue])).toEqual([['session.2', true]])
  })

  test('that read come all together after a writer, whoever told the first of them', async () => {
    const writer = await hold()
    const readers = Array.from({ length: 10 }, () => enter(reader))
    await store.take('acquire').reply(waiting())
    for (const request of asked()) await request.reply({ status: 'busy' })
    expect(store.open).toEqual([])
    expect(await handOver(writer)).toBe(false)
    room.onGranted('session.2', grant())
    await turn()
    const requests = asked()
    expect(requests).toHaveLength(9)
    for (const request of requests) await request.reply(granted())
    expect(new Set(outcomes(readers))).toEqual(new Set(['resolved']))
    expectEmpty()
  })

  test('that read ask for the places that they would have had, not for later ones', async () => {
    enter(reader)
    const [first] = asked()
    for (let i = 0; i < 2; i++) {
      await clock.advance(10)
      enter(reader)
    }
    for (const request of asked()) await request.reply({ status: 'busy' })
    await first?.reply({ ...waiting(), newTicket: 5_000 })
    await clock.advance(980)
    room.onGranted('session.1', grant())
    await turn()
    const [second, third] = asked()
    expect([second, third].map((request) => request?.args[0].ticket)).toEqual([15_000, 25_000])
    // The server's clock was set forward meanwhile, by a minute.
    await second?.reply({ ...waiting(), newTicket: 61_005_000 })
    await third?.reply({ status: 'busy' })
    room.onGranted('session.2', grant())
    await turn()
    expect(store.take('acquire').args[0].ticket).toBe(60_025_000)
  })

  test('that read and are asked for at once have new places', async () => {
    enter(reader)
    await store.take('acquire').reply({ ...waiting(), newTicket: 5_000 })
    enter({ ...reader, inOrder: true })
    expect(store.take('acquire').args[0]).toMatchObject({ queue: true, ticket: 0 })
  })

  test('that read come up to the next writer', async () => {
    for (const claim of [reader, reader, CLAIM, reader]) enter(claim)
    const [first, second] = asked()
    await first?.reply(waiting())
    await second?.reply({ status: 'busy' })
    room.onGranted('session.1', grant())
    await turn()
    expect(asked().map(({ args: [{ id }] }) => id)).toEqual(['session.2'])
  })

  test('with another limit than those before are told at once that they are in conflict', async () => {
    enter(permit)
    enter(permit)
    const other = enter({ ...permit, limit: 4 })
    const [, , request] = asked()
    expect(request?.args[0]).toMatchObject({ id: 'session.3', limit: 4, queue: true })
    await request?.reply({ status: 'conflict', limit: 3 })
    expect(other.value).toMatchObject({ code: 'LOCK_CONFLICT' })
  })

  test('hand their permits on to those that want as many', async () => {
    const tenure = await hold({ ...permit, permits: 2 })
    const entries = Array.from({ length: 20 }, () => enter({ ...permit, permits: 2 }))
    await store.take('acquire').reply(waiting(1))
    for (let i = 1; i <= 15; i++) {
      expect(await handOver(tenure)).toBe(true)
      expect(entries[i - 1]?.value).toMatchObject({ fencingToken: FIRST + i, tenure: { id: 'session.1' } })
    }
    // No token is left.
    expect(await handOver(tenure)).toBe(false)
  })

  test.each([
    ['is busy', (request: Asked<'acquire'>) => request.reply({ status: 'busy' }), []],
    ['is not answered', (request: Asked<'acquire'>) => request.fail(unreachable()), ['release', 'release']],
  ])('that are given up while an attempt is under way which %s', async (_, answer, left) => {
    const controller = new AbortController()
    enter(permit)
    enter(permit, { ...FOREVER, signal: controller.signal })
    const [first, second] = asked()
    await first?.reply(waiting())
    controller.abort()
    await turn()
    expect(store.open).toEqual([])
    await answer(second as Asked<'acquire'>)
    expect(store.open).toEqual(left)
  })

  test('that are handed permits while they are asked for are taken back', async () => {
    const tenure = await hold(permit)
    const [first, second] = [enter(permit), enter(permit)]
    const requests = asked()
    expect(requests).toHaveLength(2)
    await handOver(tenure)
    await handOver(tenure)
    expect(outcomes([first, second])).toEqual(['resolved', 'resolved'])
    // The place is given up at once, the attempt when it turns out to be needed: a busy one leaves nothing behind.
    expect(store.take('release').args).toEqual(['a', 'session.2', { withdraw: true }])
    expect(store.open).toEqual([])
    for (const request of requests) await request.reply(granted())
    expect(store.take('release').args).toEqual(['a', 'session.3', { withdraw: true }])
    expect(outcomes([first, second])).toEqual(['resolved', 'resolved'])
    expect(first.value.fencingToken).toBe(FIRST + 1)
  })

  test('leave no attempt to who comes in the same turn: that one is asked for itself', async () => {
    const tenure = await hold(permit)
    enter(permit)
    enter(permit)
    expect(asked()).toHaveLength(2)
    await clock.advance(1)
    expect([room.handOver('a', tenure), room.handOver('a', tenure)]).toEqual([true, true])
    // The place of the first goes back at once.
    expect(store.take('release').args).toEqual(['a', 'session.2', { withdraw: true }])
    enter(permit)
    expect(store.take('acquire').args).toMatchObject([{ id: 'session.4', queue: true }])
  })
})
