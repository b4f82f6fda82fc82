import { expect, onTestFinished, test, vi } from 'vitest'
import { Pruner } from '../../../../../src/store/engine/optimistic/pruner.js'
import { systemClock } from '../../../../../src/util/time/clock.js'
import { flushPromises } from '../../../../support/store/fake-store.js'

/** The first run is due after 30 seconds, or after 250 new names. */
function setUp(deletedCount: number) {
  let nowMs = 0
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  vi.spyOn(systemClock, 'now').mockImplementation(() => nowMs)
  onTestFinished(() => void vi.restoreAllMocks())
  const prune = vi.fn(async () => deletedCount)
  const pruner = new Pruner(prune)
  /** Resolves to the number of runs so far. */
  return async (atMs: number, newNameCount = 0) => {
    nowMs = atMs
    pruner.onWrite(newNameCount)
    await flushPromises()
    return prune.mock.calls.length
  }
}

test.each([
  [100, 60_000],
  [101, 500],
])('after a run that deleted %i names, the next is due in %i ms', async (deletedCount, intervalMs) => {
  const write = setUp(deletedCount)
  const runCounts = []
  for (const atMs of [0, 29_999, 30_000, 29_999 + intervalMs, 30_000 + intervalMs]) runCounts.push(await write(atMs))
  expect(runCounts).toEqual([0, 0, 1, 1, 2])
})

test('many new names start a run before it is due', async () => {
  const write = setUp(0)
  expect([await write(0, 249), await write(0, 1), await write(0, 499), await write(0, 1)]).toEqual([0, 1, 1, 2])
})
