import { utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { BUSY } from '../../../../../src/store/sqlite/database/lock-database.js'
import { TransactionQueue, type TryTransaction } from '../../../../../src/store/sqlite/database/transaction-queue.js'
import { ContentionFailure } from '../../../../../src/store/store.js'
import type { Clock } from '../../../../../src/util/time/clock.js'
import { createTempDir } from '../../../../support/file/temp-dir.js'

/** A queue whose work appends to a list. Time passes only when work takes time, or when the queue sleeps, which adds `blockMs`. */
function setUp(dir = 'locks', onAttempt = (_count: number) => {}) {
  const state = { nowMs: 0, busyUntilMs: 0, attempts: 0, sleeps: 0, blockMs: 0, committed: [] as string[][] }
  const clock: Clock = {
    now: () => state.nowMs,
    after(delayMs, fire) {
      state.nowMs += delayMs + state.blockMs
      state.sleeps += 1
      const immediate = setImmediate(fire)
      return { cancel: () => clearImmediate(immediate) }
    },
  }
  const queue = new TransactionQueue<string[]>(dir, clock, () => state.sleeps * state.blockMs)
  const connect = (): TryTransaction<string[]> => (work) => {
    onAttempt(++state.attempts)
    if (state.nowMs < state.busyUntilMs) return BUSY
    const writes: string[] = []
    work(writes)
    return state.committed.push(writes)
  }
  const firstConnection = connect()
  const write = (value: string, durationMs = 0, connection = firstConnection) =>
    queue.run(connection, (writes) => {
      state.nowMs += durationMs
      writes.push(value)
      if (value === 'bad') throw new Error('bad work')
      return value
    })
  return { state, queue, write, connect }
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

test('waits longer while other processes commit, and does not call that a stall', async () => {
  const dir = createTempDir()
  const wal = join(dir, 'locks.db-wal')
  writeFileSync(wal, '')
  const { state, queue, write } = setUp(dir, (count) => {
    utimesSync(wal, count, count)
    expect(queue.lastError).toBeUndefined()
  })
  state.busyUntilMs = 5_000
  expect(await write('a')).toBe('a')
  state.busyUntilMs = Number.POSITIVE_INFINITY
  const failed = write('b')
  await expect(failed).rejects.toThrow(/other processes keep the database locked/)
  await expect(failed).rejects.toBeInstanceOf(ContentionFailure)
  expect(queue.lastCommitAtMs).toBe(state.nowMs)
})

test('does not mistake its own blocked event loop for a stalled writer', async () => {
  const dir = createTempDir()
  const { state, queue, write } = setUp(dir)
  state.busyUntilMs = 500
  const written = write('a')
  state.nowMs = 1_000
  expect(queue.lastCommitAtMs).toBeUndefined()
  writeFileSync(join(dir, 'locks.db-wal'), '')
  expect(queue.lastError).toBeUndefined()
  await written
})

test.each([
  { loop: 'busy', blockMs: 300, sleeps: 2 },
  { loop: 'idle', blockMs: 0, sleeps: 19 },
])('makes 20 attempts with $sleeps sleeps if its event loop is $loop', async ({ blockMs, sleeps }) => {
  const dir = createTempDir()
  const wal = join(dir, 'locks.db-wal')
  writeFileSync(wal, '')
  const { state, write } = setUp(dir, (count) => {
    utimesSync(wal, count, count)
    state.nowMs += 0.3
    state.busyUntilMs = count < 20 ? Number.POSITIVE_INFINITY : 0
  })
  state.blockMs = blockMs
  await write('a')
  expect(state.sleeps).toBe(sleeps)
})

test('gives each connection its own transactions, and lets only one of them retry', async () => {
  const { state, write, connect } = setUp()
  state.busyUntilMs = 500
  await Promise.all(Array.from({ length: 100 }, (_, i) => write(`${i}`, 0, connect())))
  expect(state.committed).toEqual(Array.from({ length: 100 }, (_, i) => [`${i}`]))
  expect(state.attempts).toBeLessThan(200)
})

test('commits synchronously while the process exits', () => {
  const { state, queue, write } = setUp()
  for (const value of ['a', 'b']) void write(value)
  queue.onProcessExit()
  for (const value of ['c', 'd']) void write(value)
  expect(state.committed.flat()).toEqual(['a', 'b', 'c', 'd'])
})
