import { expect, test, vi } from 'vitest'
import { FakeClock } from '../../../../src/testing/fake-clock.js'
import type { HeapEntry } from '../../../../src/util/collections/deadline-heap.js'
import { DeadlineTimer } from '../../../../src/util/time/deadline-timer.js'

const START_MS = new FakeClock().now()
const entry = (): HeapEntry => ({ dueMs: 0, heapIndex: -1 })

function setUp() {
  const clock = new FakeClock()
  const firedAtMs: number[] = []
  const timer: DeadlineTimer<HeapEntry> = new DeadlineTimer(clock, () => {
    firedAtMs.push(clock.now() - START_MS)
    for (let first = timer.first; first !== undefined && first.dueMs <= clock.now(); first = timer.first) timer.remove(first)
  })
  return { clock, rings: firedAtMs, timer }
}

test('fires at each due time, using one underlying timer', async () => {
  const { clock, rings: firedAtMs, timer } = setUp()
  for (const dueMs of [300, 100, 200, 100]) timer.set(entry(), START_MS + dueMs)
  expect(clock.pending).toBe(1)
  await clock.advance(1_000)
  expect(firedAtMs).toEqual([100, 200, 300])
  expect(clock.pending).toBe(0)
})

test('fires again for an entry that is rescheduled from the callback', async () => {
  const clock = new FakeClock()
  const firedAtMs: number[] = []
  const entryA = entry()
  const timer: DeadlineTimer<HeapEntry> = new DeadlineTimer(clock, () => {
    firedAtMs.push(clock.now() - START_MS)
    if (firedAtMs.length < 4) timer.set(entryA, clock.now() + (firedAtMs.length === 2 ? 0 : 50))
    else timer.remove(entryA)
  })
  timer.set(entryA, START_MS + 50)
  await clock.advance(1_000)
  expect(firedAtMs).toEqual([50, 100, 100, 150])
})

test('clears the timer when it is empty, and rearms it for a new entry', async () => {
  const { clock, rings: firedAtMs, timer } = setUp()
  const [entryA, entryB] = [entry(), entry()]
  timer.set(entryA, START_MS + 100)
  timer.set(entryB, START_MS + 200)
  timer.remove(entryA)
  timer.stopIfEmpty()
  expect(clock.pending).toBe(1)
  timer.remove(entryB)
  timer.stopIfEmpty()
  expect(clock.pending).toBe(0)
  timer.set(entryA, START_MS + 300)
  await clock.advance(1_000)
  expect(firedAtMs).toEqual([300])
})

test('does not fire after close()', async () => {
  const { clock, rings: firedAtMs, timer } = setUp()
  timer.set(entry(), START_MS + 100)
  timer.close()
  timer.set(entry(), START_MS + 50)
  expect(clock.pending).toBe(0)
  await clock.advance(1_000)
  expect(firedAtMs).toEqual([])
})

test('keeps firing after the callback throws', async () => {
  const clock = new FakeClock()
  const firedAtMs: number[] = []
  const timer: DeadlineTimer<HeapEntry> = new DeadlineTimer(clock, () => {
    firedAtMs.push(clock.now() - START_MS)
    timer.remove(timer.first as HeapEntry)
    if (firedAtMs.length === 1) throw new Error('of the first')
  })
  timer.set(entry(), START_MS + 50)
  timer.set(entry(), START_MS + 100)
  await expect(clock.advance(60)).rejects.toThrow('of the first')
  await clock.advance(1_000)
  expect(firedAtMs).toEqual([50, 100])
})

test('fires on time if the process is paused while it sets the timer', async () => {
  const { clock, rings: firedAtMs, timer } = setUp()
  const staleMs = clock.now()
  await clock.advance(700)
  vi.spyOn(clock, 'now').mockReturnValueOnce(staleMs)
  timer.set(entry(), START_MS + 1_000)
  await clock.advance(2_000)
  expect(firedAtMs).toEqual([1_000])
})
