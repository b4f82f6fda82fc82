import { describe, expect, test } from 'vitest'
import type { WebLock } from '../../../../src/index.js'
import { describeEachStore } from '../../../support/stores.js'
import { getModes, startRequest } from '../../../support/web-locks.js'

describeEachStore((store) => {
  const { create, uniqueName } = store

  /** The Web Locks API: grant order, callback arguments and results, and `query()`. */

  describe('the order of requests', () => {
    test('grants the first requests of a new locksmith in order', async () => {
      const { locks } = create()
      const [a, b] = [uniqueName(), uniqueName()]
      const order: number[] = []
      const record = (n: number) => () => void order.push(n)
      await Promise.all([
        locks.request(a, { ifAvailable: true }, record(1)),
        locks.request(b, record(2)),
        locks.request(a, record(3)),
        locks.request(b, { mode: 'shared' }, record(4)),
        locks.request(b, { mode: 'shared' }, record(5)),
        locks.request(b, record(6)),
      ])
      expect(order.filter((n) => n === 1 || n === 3)).toEqual([1, 3])
      expect(order.filter((n) => n !== 1 && n !== 3)).toEqual([2, 4, 5, 6])
    })

    test('grants requests from several processes in order', async () => {
      const all = [create(), create(), create()].map(({ locks }) => locks)
      const name = uniqueName()
      const first = startRequest(all[0]!, name)
      await first.granted
      const order: number[] = []
      const rest: Promise<unknown>[] = []
      for (let n = 0; n < 12; n++) {
        const locks = all[[0, 0, 1, 2][n % 4]!]!
        rest.push(locks.request(name, { mode: n % 5 === 0 ? 'shared' : 'exclusive' }, () => void order.push(n)))
        // Make the next request, possibly from another process, only after this one is queued.
        expect((await getModes(locks, name)).pending).toHaveLength(n + 1)
      }
      first.end()
      await Promise.all(rest)
      expect(order).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11])
    })

    test.each(['one process', 'two processes'])('does not let requests overtake a waiting exclusive request (%s)', async (topology) => {
      const local = create().locks
      const other = topology === 'one process' ? local : create().locks
      const name = uniqueName()
      const readers = [startRequest(local, name, { mode: 'shared' }), startRequest(other, name, { mode: 'shared' })]
      await Promise.all(readers.map(({ granted }) => granted))
      const writer = startRequest(other, name)
      expect(await getModes(other, name)).toEqual({ held: ['shared', 'shared'], pending: ['exclusive'] })
      // The lock is held in shared mode and this request is shared too, so only the queue blocks it.
      expect(await local.request(name, { mode: 'shared', ifAvailable: true }, (lock) => lock)).toBeNull()
      const late = [
        startRequest(local, name, { mode: 'shared' }),
        startRequest(other, name, { mode: 'shared' }),
        startRequest(local, name, { mode: 'shared' }),
      ]
      expect((await getModes(local, name)).held).toEqual(['shared', 'shared'])
      await getModes(other, name)
      for (const reader of readers) reader.end()
      expect(await writer.granted).toMatchObject({ mode: 'exclusive' })
      expect(await getModes(local, name)).toEqual({ held: ['exclusive'], pending: ['shared', 'shared', 'shared'] })
      writer.end()
      // No reader releases until all of them hold the lock.
      await Promise.all(late.map(({ granted }) => granted))
      expect(await getModes(local, name)).toEqual({ held: ['shared', 'shared', 'shared'], pending: [] })
      for (const reader of late) reader.end()
    })

    test('does not hand the lock off to a local mutex ahead of requests from other processes', async () => {
      const [local, other] = [create(), create()]
      const name = uniqueName()
      const order: string[] = []
      const holder = startRequest(local.locks, name)
      await holder.granted
      const waiting = other.locks.request(name, () => void order.push('request'))
      await getModes(other.locks, name)
      const later = local.using(name, () => void order.push('mutex'))
      holder.end()
      await Promise.all([waiting, later])
      expect(order).toEqual(['request', 'mutex'])
    })
  })

  describe('the callback', () => {
    test('receives the name and mode, and holds the lock until its return value settles', async () => {
      const [local, other] = [create().locks, create().locks]
      const name = uniqueName()
      const isFree = () => other.request(name, { ifAvailable: true }, (lock) => lock !== null)
      const holder = startRequest(local, name, { mode: 'shared' })
      const lock = (await holder.granted) as WebLock
      expect(lock).toMatchObject({ name, mode: 'shared', fencingToken: expect.any(Number) })
      expect(lock.signal.aborted).toBe(false)
      expect(await isFree()).toBe(false)
      holder.end('its result')
      expect(await holder.done).toBe('its result')
      expect(await isFree()).toBe(true)
    })

    test('can return a value or a thenable, and throw any value synchronously or asynchronously', async () => {
      const { locks } = create()
      const name = uniqueName()
      expect(await locks.request(name, ({ mode }: any) => mode)).toBe('exclusive')
      // biome-ignore lint/suspicious/noThenProperty: the test needs a thenable
      const thenable = { then: (resolve: (value: number) => void) => resolve(7) }
      expect(await locks.request(name, () => thenable as PromiseLike<number>)).toBe(7)
      // biome-ignore lint/suspicious/noThenProperty: a thrown thenable must not be called
      const thrown = { then: () => expect.unreachable() }
      const throws = () => {
        throw thrown
      }
      // Compare inside the handler, because resolving a promise with the thenable would call it.
      const isThrown = (error: unknown) => error === thrown
      expect(await locks.request(name, throws).then(() => false, isThrown)).toBe(true)
      expect(await locks.request(name, async () => throws()).then(() => false, isThrown)).toBe(true)
      expect(await locks.request(name, { ifAvailable: true }, throws).then(() => false, isThrown)).toBe(true)
      // Every request has released the lock.
      expect(await locks.request(name, { ifAvailable: true }, (lock) => lock !== null)).toBe(true)
    })

    test('receives null with ifAvailable only while the lock is held', async () => {
      const [local, other] = [create().locks, create().locks]
      const name = uniqueName()
      const holder = startRequest(local, name, { ifAvailable: true })
      expect(await holder.granted).not.toBeNull()
      for (const locks of [local, other]) {
        for (const mode of ['exclusive', 'shared'] as const) {
          expect(await locks.request(name, { mode, ifAvailable: true }, (lock) => [lock])).toEqual([null])
        }
        expect(await locks.request(name, { ifAvailable: true }, () => Promise.reject(1)).catch((error) => error)).toBe(1)
      }
      holder.end()
      await holder.done
      expect(await other.request(name, { ifAvailable: true }, (lock) => lock?.name)).toBe(name)
    })
  })

  describe('query', () => {
    test('includes all earlier requests, even those made in the same tick', async () => {
      const { locks } = create()
      const [a, b] = [uniqueName(), uniqueName()]
      const all = [
        startRequest(locks, a),
        startRequest(locks, a, { mode: 'shared' }),
        startRequest(locks, a),
        startRequest(locks, b, { mode: 'shared' }),
      ]
      const { held, pending } = await locks.query()
      const isOwnName = ({ name }: { name: string }) => name === a || name === b
      const clientId = held[0]?.clientId
      expect(clientId).toEqual(expect.any(String))
      expect(held.filter(isOwnName).sort((x, y) => (x.name < y.name ? -1 : 1))).toEqual([
        { name: a, mode: 'exclusive', clientId },
        { name: b, mode: 'shared', clientId },
      ])
      expect(pending.filter(isOwnName)).toEqual([
        { name: a, mode: 'shared', clientId },
        { name: a, mode: 'exclusive', clientId },
      ])
      for (const { end } of all) end()
      await Promise.all(all.map(({ done }) => done))
      expect(await getModes(locks, a)).toEqual({ held: [], pending: [] })
    })

    test('reports a different clientId for each process', async () => {
      const [local, other] = [create().locks, create().locks]
      const name = uniqueName()
      const all = [local, other, local].map((locks) => startRequest(locks, name, { mode: 'shared' }))
      await Promise.all(all.map(({ granted }) => granted))
      const ids = (await other.query()).held.filter((info) => info.name === name).map(({ clientId }) => clientId)
      expect(ids).toHaveLength(3)
      expect(new Set(ids).size).toBe(2)
      for (const { end } of all) end()
    })
  })
})
