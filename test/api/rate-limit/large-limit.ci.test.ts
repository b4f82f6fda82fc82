/** A limit can exceed the 10,000 holders that a database keeps for one lock. */

import { expect, test } from 'vitest'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { describeEachStore } from '../../support/stores.js'

const MAX_CALLS = 12_000

describeEachStore((store) => {
  test('a burst uses a limit of 12,000 calls exactly', { timeout: 180_000 }, async () => {
    const { using, tryUsing, status } = createRateLimiter(store.create(), 'api', { windowMs: 86_400_000, maxCalls: MAX_CALLS })
    await Promise.all(Array.from({ length: MAX_CALLS }, () => using(() => {})))
    expect([(await tryUsing(() => {})).ran, (await status()).calls]).toEqual([false, MAX_CALLS])
  })
})
