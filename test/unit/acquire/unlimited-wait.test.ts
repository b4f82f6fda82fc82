import { expect, onTestFinished, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'

const DAY_MS = 86_400_000

test.each(['the lock is busy', 'the store is unreachable'])('without waitMs, using() waits for months while %s', async (cause) => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const locksmith = createLocksmith({ store, onWarning() {} })
  onTestFinished(() => locksmith.close())
  const lock = cause === 'the lock is busy' ? await createLocksmith({ store, onWarning() {} }).acquire('k', { ttlMs: 365 * DAY_MS }) : null
  if (lock === null) await store.disconnect()
  const outcomes: unknown[] = []
  void locksmith.using('k', () => outcomes.push('ran')).catch((error) => outcomes.push(error))
  for (let month = 0; month < 6; month++) {
    await clock.advance(10_000)
    // Skips the polls in between. The timers that are overdue fire next.
    Object.assign(clock, { nowMs: clock.now() + 30 * DAY_MS })
  }
  await clock.advance(10_000)
  expect(outcomes).toEqual([])
  await (lock === null ? store.reconnect() : lock.release())
  await clock.advance(10_000)
  expect(outcomes).toEqual(['ran'])
})
