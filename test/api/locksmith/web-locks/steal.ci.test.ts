import { describe, expect, test } from 'vitest'
import type { WebLock } from '../../../../src/index.js'
import { getRejection } from '../../../support/locksmiths.js'
import { describeEachStore } from '../../../support/stores.js'
import { until } from '../../../support/util/until.js'
import { getModes, startRequest } from '../../../support/web-locks.js'

/** The `steal` option, and how the previous holder is notified. */

const ABORTED = { name: 'AbortError', code: 20, message: expect.stringMatching(/^Lock "resource \d+" was stolen or lost$/) }

describeEachStore((store) => {
  const { create, uniqueName } = store

  describe('a steal', () => {
    test('of a free lock behaves like a normal request', async () => {
      const { locks } = create()
      expect(await locks.request(uniqueName(), { steal: true }, (lock) => lock?.mode)).toBe('exclusive')
    })

    test.each(['the same process', 'another process'])(
      "by %s takes the lock: the holder's request rejects immediately while its callback keeps running",
      async (where) => {
        const local = create().locks
        const thief = where === 'the same process' ? local : create().locks
        const name = uniqueName()
        const victim = startRequest(local, name)
        const lock = (await victim.granted) as WebLock
        const stolen = startRequest(thief, name, { steal: true })
        await stolen.granted
        const error = await getRejection(victim.done)
        expect(error).toBeInstanceOf(DOMException)
        expect(error).toMatchObject(ABORTED)
        expect(error.cause).toMatchObject({ code: 'LOCK_LOST' })
        expect(lock.signal.aborted).toBe(true)
        // The victim's late result is ignored, and the thief still holds the lock.
        victim.end(Promise.reject(new Error('too late')))
        expect(await getModes(local, name)).toEqual({ held: ['exclusive'], pending: [] })
        stolen.end('loot')
        expect(await stolen.done).toBe('loot')
      },
    )

    test('overtakes all waiters, which keep their order', async () => {
      const [local, other] = [create().locks, create().locks]
      const name = uniqueName()
      const victims = [startRequest(local, name, { mode: 'shared' }), startRequest(other, name, { mode: 'shared' })]
      await Promise.all(victims.map(({ granted }) => granted))
      const order: number[] = []
      const rest: Promise<unknown>[] = []
      for (const [n, locks] of [local, other, local, other].entries()) {
        rest.push(locks.request(name, () => void order.push(n)))
        await getModes(locks, name)
      }
      const thief = startRequest(local, name, { steal: true })
      await thief.granted
      for (const { done } of victims) expect(await getRejection(done)).toMatchObject(ABORTED)
      expect(await getModes(other, name)).toEqual({ held: ['exclusive'], pending: Array(4).fill('exclusive') })
      expect(order).toEqual([])
      thief.end()
      await Promise.all(rest)
      expect(order).toEqual([0, 1, 2, 3])
    })

    test.each(['one process', 'two processes'])(
      'can itself be stolen: of many concurrent steals in %s, the last keeps the lock',
      async (where) => {
        // No renewal is due during the test, so only a notification can reveal the loss.
        const local = create({ ttlMs: 600_000 }).locks
        const other = where === 'one process' ? local : create({ ttlMs: 600_000 }).locks
        const name = uniqueName()
        // Connect first, so that both send their requests at the same time.
        await Promise.all([local, other].map((locks) => locks.request(name, { mode: 'shared' }, () => {})))
        const thieves = [local, other, local, other, local, other].map((locks) => startRequest(locks, name, { steal: true }))
        const tokens = await Promise.all(thieves.map(async ({ granted }) => (await granted)?.fencingToken ?? 0))
        const last = Math.max(...tokens)
        const winner = thieves[tokens.indexOf(last)]!
        for (const thief of thieves) if (thief !== winner) expect(await getRejection(thief.done)).toMatchObject(ABORTED)
        winner.end('last')
        expect(await winner.done).toBe('last')
      },
    )

    test('is reported when the callback returns before the notification is processed', async () => {
      const [local, other] = [create().locks, create().locks]
      const name = uniqueName()
      const victim = startRequest(local, name)
      await victim.granted
      const thief = startRequest(other, name, { steal: true })
      // The callback returns in the same tick as the notification arrives, in either order.
      void thief.granted.then(() => victim.end('done'))
      expect(await getRejection(victim.done)).toMatchObject(ABORTED)
      thief.end()
      await thief.done
    })

    test('also takes a lock that was not acquired through the Web Locks API', async () => {
      const [local, other] = [create(), create()]
      const name = uniqueName()
      const lock = await local.acquire(name)
      await other.locks.request(name, { steal: true }, () => {})
      await until(() => lock.signal.aborted, { description: "the holder's signal aborts" })
      expect(lock.state).toBe('lost')
    })
  })
})
