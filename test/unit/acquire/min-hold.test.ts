import { describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'

describe.each([MemoryStore, TestStore])('on a $name, a waiter starts when minHoldMs ends', (Store) => {
  function setUp(): { clock: FakeClock; create: () => Locksmith } {
    const clock = new FakeClock(0)
    const store = new Store({ clock })
    const create = (): Locksmith => {
      const locksmith = createLocksmith({ store })
      onTestFinished(() => locksmith.close())
      return locksmith
    }
    return { clock, create }
  }
  /** Removes the random delay of the polls. */
  const roundDown = (timeMs: number): number => Math.floor(timeMs / 100) * 100

  test.each(['one locksmith', 'several locksmiths'])('with %s', async (kind) => {
    const { clock, create } = setUp()
    const shared = kind === 'one locksmith' ? create() : undefined
    const calls = [1, 2, 3].map(() => (shared ?? create()).using('sms', { minHoldMs: 100 }, () => roundDown(clock.now())))
    await clock.advance(10_000)
    expect(await Promise.all(calls)).toEqual([0, 100, 200])
  })

  test('after the waiter ahead of it has timed out', async () => {
    const { clock, create } = setUp()
    const lock = await create().acquire('sms', { minHoldMs: 300 })
    const impatient = create().tryAcquire('sms', { waitMs: 100 })
    const patient = create().using('sms', () => roundDown(clock.now()))
    await clock.advance(10)
    await lock.release()
    await clock.advance(10_000)
    expect([await impatient, await patient]).toEqual([null, 300])
  })
})
