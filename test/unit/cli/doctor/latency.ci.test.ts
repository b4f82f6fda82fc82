import { expect, onTestFinished, test, vi } from 'vitest'
import { warning } from '../../../../src/cli/commands/doctor/finding.js'
import { measureLatency } from '../../../../src/cli/commands/doctor/latency.js'
import { createLocksmith, onLockEvent } from '../../../../src/index.js'
import { FakeClock, TestStore } from '../../../../src/testing/index.js'

const time = vi.hoisted(() => ({ nowMs: 0 }))
vi.mock(import('../../../../src/util/time/native-timers.js'), async (original) => ({
  ...(await original()),
  monotonicMs: () => time.nowMs,
}))

const SLOW_WAKEUP = warning('waiters are not notified', 'They are late.', 'Fix it.')

test.each([
  ['a fast handoff is measured once', [20, 900], 'handing off a lock to a waiter takes 20 ms'],
  ['one slow handoff gives no warning', [900, 20], 'handing off a lock to a waiter takes 20 ms'],
  ['two slow handoffs give the warning', [900, 900], SLOW_WAKEUP.what],
])('%s', async (_title, handoffsMs, what) => {
  const store = new TestStore({ clock: new FakeClock() })
  const locksmith = createLocksmith({ store })
  onTestFinished(() => locksmith.close())
  const remainingMs = [...handoffsMs]
  let isWaiting = false
  onTestFinished(
    onLockEvent('halocksmith:waiting', () => {
      isWaiting = true
    }),
  )
  onTestFinished(
    onLockEvent('halocksmith:granted', () => {
      if (isWaiting) time.nowMs += remainingMs.shift() as number
      isWaiting = false
    }),
  )
  expect((await measureLatency(locksmith, { store }, SLOW_WAKEUP))[1]?.what).toBe(what)
})
