import { describe, expect, test } from 'vitest'
import { HybridClock } from '../../../../../src/store/redis/quorum/hybrid-clock.js'
import { pollQuorum } from '../../../../../src/store/redis/quorum/poll.js'
import { mergeSnapshots } from '../../../../../src/store/redis/quorum/query.js'
import { type HolderRecord, StoreFailure, type WaiterRecord } from '../../../../../src/store/store.js'

const nodes = ['a:1', 'b:2', 'c:3'].map((label) => ({ label }))
const never = new Promise<never>(() => {})
const unreachable = (message: string) => Promise.reject(new StoreFailure('unreachable', message))

describe('a poll', () => {
  const majority = (replies: Promise<number>[]) =>
    pollQuorum(
      nodes,
      (_, i) => replies[i] as Promise<number>,
      (collected) => collected.countReplies() >= 2 || undefined,
    )

  test('is decided by a majority, regardless of the other servers', async () => {
    expect(await majority([never, Promise.resolve(0), Promise.resolve(0)])).toBe(true)
    expect(await majority([unreachable('x'), Promise.resolve(0), Promise.resolve(0)])).toBe(true)
  })

  test('fails as soon as a majority is impossible, and names every server that did not reply', async () => {
    await expect(majority([unreachable('refused'), unreachable('b:2: reset'), never])).rejects.toMatchObject({
      kind: 'unreachable',
      message: 'fewer than 2 of 3 servers responded: a:1: refused; b:2: reset; c:3: no response',
    })
  })

  test('fails with a retryable error unless a majority fails permanently', async () => {
    const refused = Promise.reject(new StoreFailure('refused', 'NOAUTH'))
    refused.catch(() => {})
    await expect(majority([refused, unreachable('x'), Promise.resolve(1)])).rejects.toMatchObject({ kind: 'unreachable' })
    await expect(majority([refused, refused, Promise.resolve(1)])).rejects.toMatchObject({ kind: 'refused' })
  })

  test('fails if all replies arrive without a decision', async () => {
    await expect(
      pollQuorum(
        nodes,
        async () => 1,
        () => undefined,
      ),
    ).rejects.toBeInstanceOf(StoreFailure)
  })
})

describe('HybridClock timestamps', () => {
  test('increase monotonically and follow the wall clock', () => {
    let wallMs = 1.7e12
    const clock = new HybridClock(() => wallMs)
    expect([clock.next(), clock.next()]).toEqual([1.7e15, 1.7e15 + 1])
    wallMs += 1_000
    expect(clock.next()).toBe(1.7e15 + 1_000_000)
    wallMs -= 1_500
    expect(clock.next()).toBe(1.7e15 + 1_000_001)
  })

  test('exceed every observed timestamp', () => {
    const clock = new HybridClock(() => 1.7e12)
    clock.observe(1.8e15)
    expect(clock.next()).toBe(1.8e15 + 1)
    clock.observe(3)
    expect(clock.next()).toBe(1.8e15 + 2)
  })
})

describe('merging the snapshots of several servers', () => {
  const holder = (id: string, fencingToken: number, expiresInMs: number): HolderRecord => {
    return { name: 'n', id, mode: 'exclusive', permits: 1, limit: 1, info: '', ageMs: 0, fencingToken, expiresInMs }
  }
  const waiter = (id: string, position: number): WaiterRecord => {
    return { name: 'n', id, mode: 'exclusive', permits: 1, limit: 1, info: '', ageMs: 0, priority: 0, position }
  }

  test('reports the holders on a majority, with the expiry that a majority guarantees', () => {
    const snapshots = [3_000, 1_000, 2_000].map((ms, i) => ({
      held: [holder('a', 5 + i, ms), ...(i === 0 ? [holder('ghost', 9, 9_000)] : [])],
      pending: [],
    }))
    expect(mergeSnapshots(snapshots, 2)).toEqual({ held: [holder('a', 7, 2_000)], pending: [] })
  })

  test('reports waiters on a majority and minority holders as pending, and renumbers their positions', () => {
    const snapshots = [
      { held: [holder('a', 5, 1_000)], pending: [waiter('b', 1), waiter('c', 2), waiter('lone', 3)] },
      { held: [holder('a', 5, 1_000)], pending: [waiter('b', 1), waiter('c', 2)] },
      { held: [holder('b', 6, 1_000)], pending: [waiter('a', 1), waiter('c', 2)] },
    ]
    const { held, pending } = mergeSnapshots(snapshots, 2)
    expect(held.map(({ id }) => id)).toEqual(['a'])
    expect(pending).toEqual([waiter('b', 1), waiter('c', 2)])
  })
})
