import { describe, expect, test, vi } from 'vitest'
import { PERMIT_OWNER, type PermitChange } from '../../../src/limiter-contract.js'
import { LimiterHost } from '../../../src/locksmith/limiter-host.js'
import { ACQUIRE_DEFAULTS } from '../../../src/options/acquire.js'
import { FakeClock } from '../../../src/testing/index.js'

/** The services that a locksmith provides to its rate limiters. */

/** The store cannot replace permits in one step. It grants new ones with a lease of which `remainingMs` is left. */
function setUp(remainingMs = 0) {
  const clock = new FakeClock()
  const store = { release: vi.fn(async () => {}) }
  const identity = { label: undefined, host: 'host', pid: 1 }
  const acquire = async () => ({ remainingMs, storeId: 'new' })
  const options = { clock, store, identity, acquire, defaults: ACQUIRE_DEFAULTS }
  const host = new LimiterHost(options as unknown as ConstructorParameters<typeof LimiterHost>[0])
  const replace = (neededMs: number) => {
    const limiter = { limit: 10 } as PermitChange['limiter']
    const untilMs = clock.now() + neededMs
    return host.replace({ id: 'change', lockName: 'a', limiter, owner: PERMIT_OWNER, permits: 1, replaces: ['old'], untilMs })
  }
  return { clock, store, host, replace }
}

test('a canceled timer does not fire', async () => {
  const { clock, host } = setUp()
  const [canceled, kept] = [vi.fn(), vi.fn()]
  host.after(100, canceled).cancel()
  host.after(100, kept)
  await clock.advance(100)
  expect(canceled).not.toHaveBeenCalled()
  expect(kept).toHaveBeenCalledOnce()
})

describe('replacing permits in steps', () => {
  test('releases the old permits if the new ones last long enough', async () => {
    const { store, replace } = setUp(1_000)
    expect(await replace(1_000)).toEqual({ id: 'new' })
    expect(store.release).toHaveBeenCalledExactlyOnceWith('a', 'old')
  })

  test('keeps the old permits, and reports them as no longer replaceable, if the new ones may expire too soon', async () => {
    const { store, replace } = setUp(999)
    expect(await replace(1_000)).toEqual({ lostIds: ['old'] })
    expect(store.release).not.toHaveBeenCalled()
  })

  test('fails if the new permits have expired, but only while they are still needed', async () => {
    const { replace } = setUp(0)
    await expect(replace(1)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(await replace(0)).toEqual({ id: 'new' })
  })
})
