import { expect, test } from 'vitest'
import type { WebLock } from '../../../src/index.js'
import { errorOf } from '../../support/locksmiths.js'
import { until } from '../../support/util/until.js'
import { modesOf, onEachStore, request } from '../../support/web-locks.js'

/** `steal`, and what whoever had the lock hears of it. */

const ABORTED = { name: 'AbortError', code: 20, message: expect.stringMatching(/^the lock "resource \d+" was stolen or lost$/) }

onEachStore('a steal', (make, fresh) => {
  test('of a free lock is like any request', async () => {
    const { locks } = make()
    expect(await locks.request(fresh(), { steal: true }, (lock) => lock?.mode)).toBe('exclusive')
  })

  test.each(['the same process', 'another process'])(
    'by %s takes the lock: its request rejects at once, while its callback runs on',
    async (where) => {
      const one = make().locks
      const thief = where === 'the same process' ? one : make().locks
      const name = fresh()
      const victim = request(one, name)
      const lock = (await victim.granted) as WebLock
      const stolen = request(thief, name, { steal: true })
      await stolen.granted
      const error = await errorOf(victim.done)
      expect(error).toBeInstanceOf(DOMException)
      expect(error).toMatchObject(ABORTED)
      expect(error.cause).toMatchObject({ code: 'LOCK_LOST' })
      expect(lock.signal.aborted).toBe(true)
      // What it comes to now is nobody's business, and the thief still has the lock.
      victim.end(Promise.reject(new Error('too late')))
      expect(await modesOf(one, name)).toEqual({ held: ['exclusive'], pending: [] })
      stolen.end('loot')
      expect(await stolen.done).toBe('loot')
    },
  )

  test('goes before all who wait, and they keep their order behind it', async () => {
    const [one, other] = [make().locks, make().locks]
    const name = fresh()
    const victims = [request(one, name, { mode: 'shared' }), request(other, name, { mode: 'shared' })]
    await Promise.all(victims.map(({ granted }) => granted))
    const order: number[] = []
    const rest: Promise<unknown>[] = []
    for (const [n, locks] of [one, other, one, other].entries()) {
      rest.push(locks.request(name, () => void order.push(n)))
      await modesOf(locks, name)
    }
    const thief = request(one, name, { steal: true })
    await thief.granted
    for (const { done } of victims) expect(await errorOf(done)).toMatchObject(ABORTED)
    expect(await modesOf(other, name)).toEqual({ held: ['exclusive'], pending: Array(4).fill('exclusive') })
    expect(order).toEqual([])
    thief.end()
    await Promise.all(rest)
    expect(order).toEqual([0, 1, 2, 3])
  })

  test.each(['one process', 'two processes'])(
    'is itself stolen by the next: of %s, of many at once the last has the lock',
    async (where) => {
      // No renewal is due before the test is over: they hear of it, and do not find out.
      const one = make({ ttlMs: 600_000 }).locks
      const other = where === 'one process' ? one : make({ ttlMs: 600_000 }).locks
      const name = fresh()
      // Connected, so that both ask at the same time.
      await Promise.all([one, other].map((locks) => locks.request(name, { mode: 'shared' }, () => {})))
      const thieves = [one, other, one, other, one, other].map((locks) => request(locks, name, { steal: true }))
      const tokens = await Promise.all(thieves.map(async ({ granted }) => (await granted)?.fencingToken ?? 0))
      const last = Math.max(...tokens)
      const winner = thieves[tokens.indexOf(last)]!
      for (const thief of thieves) if (thief !== winner) expect(await errorOf(thief.done)).toMatchObject(ABORTED)
      winner.end('last')
      expect(await winner.done).toBe('last')
    },
  )

  test('that the callback could not hear of is told when it ends', async () => {
    const [one, other] = [make().locks, make().locks]
    const name = fresh()
    const victim = request(one, name)
    await victim.granted
    const thief = request(other, name, { steal: true })
    // In one turn with the news, whichever is read first.
    void thief.granted.then(() => victim.end('done'))
    expect(await errorOf(victim.done)).toMatchObject(ABORTED)
    thief.end()
    await thief.done
  })

  test('also takes a lock that nobody got as a web lock', async () => {
    const [one, other] = [make(), make()]
    const name = fresh()
    const lock = await one.acquire(name)
    await other.locks.request(name, { steal: true }, () => {})
    await until(() => lock.signal.aborted, { what: 'the holder has heard of it' })
    expect(lock.state).toBe('lost')
  })
})
