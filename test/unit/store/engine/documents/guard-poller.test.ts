import { expect, test, vi } from 'vitest'
import { GuardPoller } from '../../../../../src/store/engine/documents/guard-poller.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

test.each(['the transaction ends', 'the waiters leave', 'it is closed'])(
  'one loop checks a guard ever more rarely, until %s',
  async (end) => {
    const clock = new FakeClock()
    const isGuarded = vi.fn(async () => true)
    const advance = vi.fn(async (): Promise<void> => poller.onBlocked('k', 1))
    const poller = new GuardPoller(clock, isGuarded, advance)
    for (let i = 0; i < 10; i++) poller.onBlocked('k', 1)
    await clock.advance(10_000)
    expect(isGuarded.mock.calls.length).toBeLessThan(50)
    expect(advance).toHaveBeenCalledTimes(3)

    advance.mockClear().mockResolvedValue()
    isGuarded.mockResolvedValue(end !== 'the transaction ends')
    if (end === 'it is closed') poller.close()
    await clock.advance(end === 'the transaction ends' ? 250 : 3_250)
    isGuarded.mockClear()
    expect(advance).toHaveBeenCalledTimes(end === 'it is closed' ? 0 : 1)
    await clock.advance(10_000)
    expect(isGuarded).not.toHaveBeenCalled()
  },
)
