import { expect, onTestFinished, test, vi } from 'vitest'
import type { RecordRow } from '../../../../../src/store/engine/records/record-codec.js'
import { RecordWatcher } from '../../../../../src/store/engine/records/record-watcher.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { systemClock } from '../../../../../src/util/time/clock.js'

const SESSION = 'session'
/** The first waiter polls every few milliseconds. */
const MAX_LATE_MS = 5
/** The updates of other locks that start during a poll. */
const UPDATES_PER_ROUND = 128

/** Has only what the watcher needs to find the position of the session's waiter, and whether it has become the holder. */
function createRow(turnsLeft: number): RecordRow {
  const isHolder = turnsLeft === 0
  const ids = Array.from({ length: turnsLeft }, (_, index) => (index === turnsLeft - 1 ? `${SESSION}.1` : `other.${index}`))
  const queue = isHolder ? null : JSON.stringify(ids.map((id) => [id]))
  const state = JSON.stringify([[100 - turnsLeft, isHolder ? `${SESSION}.1` : 'holder.1']])
  const version = 100 - turnsLeft
  return { version, history: [version], heldUntilMs: Number.POSITIVE_INFINITY, document: { state, queue } }
}

/** Waits behind holders that keep the lock for these times. Resolves to how late the waiter noticed its turn, and after how many polls. */
async function waitBehind(holdsMs: readonly number[], hasBacklog = false): Promise<{ lateMs: number; pollCount: number }> {
  const clock = new FakeClock()
  vi.spyOn(systemClock, 'now').mockImplementation(() => clock.now())
  vi.spyOn(systemClock, 'after').mockImplementation((delayMs, fire) => clock.after(delayMs, fire))
  onTestFinished(() => void vi.restoreAllMocks())

  let turnsLeft = holdsMs.length
  let totalMs = 0
  for (const holdMs of holdsMs) {
    totalMs += holdMs
    clock.after(totalMs, () => turnsLeft--)
  }

  const turnAtMs = clock.now() + totalMs
  const result = { lateMs: Number.POSITIVE_INFINITY, pollCount: 0 }
  const watcher: RecordWatcher = new RecordWatcher({
    checkEveryMs: 2_000,
    async read() {
      result.pollCount++
      for (let i = 0; i < UPDATES_PER_ROUND; i++) watcher.countUpdate()
      if (turnsLeft === 0) result.lateMs = clock.now() - turnAtMs
      return [createRow(turnsLeft)]
    },
    getServerTimeMs: () => 0,
    isRetryingRenewal: () => false,
    hasBacklog: () => hasBacklog,
    onChange() {},
  })
  watcher.listeners.set(SESSION, { onMessage() {}, onRestored() {}, onDisconnected() {}, onWarning() {} })
  for (let i = 0; i < UPDATES_PER_ROUND; i++) watcher.countUpdate()
  watcher.track('key', createRow(turnsLeft))
  await clock.advance(totalMs + 500)
  watcher.close()
  return result
}

test.each([3, 4, 5, 6])('a waiter is awake for its turn if the last %i holders are a third faster than the first', async (fastCount) => {
  const { lateMs } = await waitBehind([...new Array(4).fill(30), ...new Array(fastCount).fill(20)])
  expect(lateMs).toBeLessThanOrEqual(MAX_LATE_MS)
})

test('a waiter far back polls less often than the lock changes hands', async () => {
  const { lateMs, pollCount } = await waitBehind(new Array(30).fill(20))
  expect(lateMs).toBeLessThanOrEqual(MAX_LATE_MS)
  expect(pollCount).toBeLessThan(30)
})

test('a single waiter is awake for its turn while the updates of other locks have a backlog', async () => {
  const { lateMs } = await waitBehind([20], true)
  expect(lateMs).toBeLessThanOrEqual(MAX_LATE_MS)
})
