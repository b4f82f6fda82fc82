import { expect, test } from 'vitest'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'

const HOUR_MS = 3_600_000
const openLocksmith = useLocksmiths()

describeEachStore((store) => {
  test('close({ drainMs }) lets a running call finish, and rejects a waiting one', async () => {
    const locksmith = store.create()
    const { using } = createRateLimiter(locksmith, 'api', { windowMs: HOUR_MS, maxCalls: 1 })
    const finish = await new Promise<() => void>((onStart) => void using(() => new Promise<void>(onStart)))
    const waiting = getRejection(using(() => {}))
    await waitForWaiters(store.create(), 'api:calls')

    const closing = locksmith.close({ drainMs: HOUR_MS }).then(() => 'closed')
    expect(await waiting).toMatchObject({ code: 'LOCK_CLOSED' })
    const pause = new Promise((resolve) => setTimeout(resolve, 100, 'open'))
    expect(await Promise.race([closing, pause])).toBe('open')
    finish()
    await closing
  })

  test('a call that ends during close() is charged its actual weight, and can pause the limiter', async () => {
    const locksmith = store.create()
    const limits = { windowMs: HOUR_MS, maxWeight: 100 }
    const { using, pause } = createRateLimiter(locksmith, 'api', limits)
    const other = createRateLimiter(store.create(), 'api', limits)
    let closing: Promise<void> | undefined
    await using({ weight: 1, actualWeight: () => 60 }, () => void (closing = locksmith.close({ drainMs: HOUR_MS })))
    await closing
    expect(await other.tryUsing({ weight: 50 }, () => {})).toMatchObject({ ran: false })
    await expect(pause(HOUR_MS)).rejects.toMatchObject({ code: 'LOCK_CLOSED' })

    const second = store.create()
    const limiter = createRateLimiter(second, 'api', limits)
    await limiter.using({ weight: 1 }, () => {
      closing = second.close({ drainMs: HOUR_MS })
      return limiter.pause(HOUR_MS)
    })
    await closing
    expect(await other.tryUsing({ weight: 1 }, () => {})).toMatchObject({ ran: false })
  })
})

test.each([
  { drainMs: 10_000, workMs: 5_000, closedAtMs: 5_000 },
  { drainMs: 10_000, workMs: 11_000, closedAtMs: 11_000 },
  { drainMs: 10_000, workMs: HOUR_MS, closedAtMs: 12_000 },
  { drainMs: 0, workMs: 1_000, closedAtMs: 1_000 },
  { drainMs: 0, workMs: HOUR_MS, closedAtMs: 2_000 },
])('with a drainMs of $drainMs, close() waits $closedAtMs ms for a call that fails after $workMs ms', async (times) => {
  const clock = new FakeClock(0)
  const locksmith = openLocksmith({ store: new TestStore({ clock }) })
  const { using } = createRateLimiter(locksmith, 'api', { windowMs: HOUR_MS, maxCalls: 1 })
  using(() => new Promise((_, reject) => clock.after(times.workMs, () => reject(new Error('failed'))))).catch(() => {})
  await clock.advance(0)

  const closing = locksmith.close({ drainMs: times.drainMs }).then(() => clock.now())
  await clock.advance(20_000)
  expect(await closing).toBeCloseTo(times.closedAtMs, -2)
})

test('a call that needs no quota does not start on a closed locksmith', async () => {
  const locksmith = openLocksmith({ store: new TestStore() })
  const { using } = createRateLimiter(locksmith, 'api', { windowMs: HOUR_MS, maxWeight: 1 })
  await locksmith.close()
  await expect(using({ weight: 0 }, () => {})).rejects.toMatchObject({ code: 'LOCK_CLOSED' })
})
