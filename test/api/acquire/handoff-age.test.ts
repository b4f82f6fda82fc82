import { expect, test } from 'vitest'
import type { HeldLock, Locksmith } from '../../../src/index.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { DEFAULT_HANDOFF } from '../../support/mode.mjs'
import { skipAhead } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** Other processes do not add the time of a long hold to the `heldMs` of the next holder in the same process. */

/** The servers do not skip ahead, so the first holder must reach an age that exceeds the error in estimating their clocks. */
const FIRST_AGE_MS = 250
const CLOCK_ERROR_MS = 200

describeEachStore(({ create }) => {
  test.each<[string, (locksmith: Locksmith) => Promise<HeldLock>]>([
    ['a mutex', (locksmith) => locksmith.acquire('n')],
    ['a semaphore', (locksmith) => locksmith.semaphore('n', 2).acquire({ permits: 2 })],
  ])('heldMs of %s starts again after a hold of over five seconds', async (_, acquire) => {
    const [locksmith, observer] = [create(DEFAULT_HANDOFF), create()]
    const getHeldMs = async () => (await observer.query({ name: 'n' })).held[0]?.heldMs ?? Number.NaN
    const first = await acquire(locksmith)
    const next = acquire(locksmith)
    await waitForWaiters(observer, 'n', 1)
    await until(async () => (await getHeldMs()) > FIRST_AGE_MS)
    await skipAhead(5_001)

    const releasedAtMs = performance.now()
    await first.release()
    const second = await next
    const heldMs = await getHeldMs()
    expect(heldMs).toBeLessThanOrEqual(performance.now() - releasedAtMs + CLOCK_ERROR_MS)
    await second.release()
  })
})
