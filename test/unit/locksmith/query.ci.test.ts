import { expect, onTestFinished, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import type { LossMonitor } from '../../../src/store/loss-monitor.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'

/** What `query()` reports besides the holders and waiters. */

const GRACE_PERIOD = { cause: 'flush', remainingMs: 5_000 } as const

/** Creates a locksmith that holds the lock `a`. */
async function setUp(findGracePeriod: LossMonitor['findGracePeriod']) {
  const clock = new FakeClock()
  const lossMonitor: LossMonitor = { getServer: () => undefined, watch: () => () => {}, check: async () => undefined, findGracePeriod }
  const locksmith = createLocksmith({ store: Object.assign(new TestStore({ clock }), { lossMonitor }) })
  onTestFinished(() => locksmith.close())
  await locksmith.acquire('a')
  return { clock, locksmith }
}

const LISTING = { held: [expect.objectContaining({ name: 'a' })], pending: [] }

test('reports a running grace period with the listing, unless the query is for one name', async () => {
  const { locksmith } = await setUp(async () => GRACE_PERIOD)
  expect(await locksmith.query()).toStrictEqual({ ...LISTING, gracePeriod: GRACE_PERIOD })
  expect(await locksmith.query({ name: 'a' })).toStrictEqual(LISTING)
})

test.each<[string, LossMonitor['findGracePeriod']]>([
  ['fails', () => Promise.reject(new Error('no connection'))],
  ['gets no answer', () => new Promise(() => {})],
])('returns the listing alone if the read of the grace period %s', async (_, findGracePeriod) => {
  const { clock, locksmith } = await setUp(findGracePeriod)
  const listing = locksmith.query()
  await clock.advance(5_000)
  expect(await listing).toStrictEqual(LISTING)
})
