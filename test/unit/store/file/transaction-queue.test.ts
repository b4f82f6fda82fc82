import { expect, test } from 'vitest'
import { BUSY } from '../../../../src/store/file/lock-database.js'
import { TransactionQueue } from '../../../../src/store/file/transaction-queue.js'
import type { Clock } from '../../../../src/util/time/clock.js'

/** A queue whose work appends to a list. Time passes only when work takes time, or when the queue sleeps. */
function setUp() {
  const state = { nowMs: 0, busyUntilMs: 0, attempts: 0, committed: [] as string[][] }
  const clock: Clock = {
    now: () => state.nowMs,
    after(delayMs, fire) {
      state.nowMs += delayMs
      const immediate = setImmediate(fire)
      return { cancel: () => clearImmediate(immediate) }
    },
  }
  const queue = new TransactionQueue<string[]>('locks', clock, (work) => {
    state.attempts += 1
    if (state.nowMs < state.busyUntilMs) return BUSY
    const writes: string[] = []
    work(writes)
    return state.committed.push(writes)
  })
  const write = (value: string, durationMs = 0) =>
    queue.run((writes) => {
      state.nowMs += durationMs
      writes.push(value)
      if (value === 'bad') throw new Error('bad work')
      return value
    })
  return { state, queue, write }
}

test('commits sequential work synchronously', async () => {
  const { state, write } = setUp()
  for (const value of ['a', 'b', 'c']) {
    const written = write(value)
    expect(state.committed.at(-1)).toEqual([value])
    await written
  }
})

test('commits concurrent work in one transaction, in order', async () => {
  const { state, write } = setUp()
  expect(await Promise.all(['a', 'b', 'c', 'd'].map((value) => write(value)))).toEqual(['a', 'b', 'c', 'd'])
  expect(state.committed).toEqual([['a'], ['b', 'c', 'd']])
})

test('fails only the work that throws', async () => {
  const { state, write } = setUp()
  const results = await Promise.all(['a', 'b', 'bad', 'c', 'd'].map((value) => write(value).catch((error) => error.message)))
  expect(results).toEqual(['a', 'b', 'bad work', 'c', 'd'])
  expect(state.committed).toEqual([['a'], ['b'], ['c', 'd']])
})

test('yields to the event loop during a backlog, which does not time out', async () => {
  const { state, write } = setUp()
  const firstTick = new Promise((resolve) => setImmediate(() => resolve(state.committed.length)))
  await Promise.all(Array.from({ length: 10 }, () => write('slow', 1_000)))
  expect(await firstTick).toBe(2)
  expect(state.committed).toHaveLength(10)
})

test('keeps the order while the database is locked', async () => {
  const { state, write } = setUp()
  state.busyUntilMs = 500
  await Promise.all([write('a'), write('b')])
  expect(state.committed).toEqual([['a', 'b']])
})

test('retries less and less often, and then names the cause', async () => {
  const { state, write } = setUp()
  state.busyUntilMs = Number.POSITIVE_INFINITY
  await expect(write('a')).rejects.toThrow(/stalled in a write transaction/)
  expect(state.attempts).toBeLessThan(150)
})

test('commits synchronously while the process exits', () => {
  const { state, queue, write } = setUp()
  for (const value of ['a', 'b']) void write(value)
  queue.onProcessExit()
  for (const value of ['c', 'd']) void write(value)
  expect(state.committed.flat()).toEqual(['a', 'b', 'c', 'd'])
})
