/** The server's date may be wrong, by seconds or by years, and is then corrected. */

import assert from 'node:assert/strict'
import { assertNotRefused, type StoreCase } from '../fixture.js'
import type { StoreHarness } from '../harness.js'
import { ACCEPT_CACHED_RESULT, needsCachedResults, readCachedResult, waitForCachedResult } from './cached-results.js'

const HOUR_MS = 3_600_000
const YEAR_MS = 365 * 24 * HOUR_MS
/**
 * Wrong dates, each followed by the right one: an hour late; ten years old or 1970, as on a machine that starts without a battery; then an
 * hour, years and centuries ahead.
 */
const DATES = [-HOUR_MS, -10 * YEAR_MS, -56 * YEAR_MS, HOUR_MS, 4 * YEAR_MS, 300 * YEAR_MS].flatMap((aheadMs) => [aheadMs, 0])

function needsClock(harness: StoreHarness): string | undefined {
  return harness.setClock === undefined ? 'the harness can not set the date of the server' : undefined
}

const leases: Omit<StoreCase, 'skip'>[] = [
  {
    name: 'a name can be locked whatever the date is and was, and its tokens grow',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      let last = 0
      for (const aheadMs of [0, ...DATES]) {
        await lab.setClock(aheadMs)
        // A free name, one with a waiter, and a free one again.
        const first = await assertNotRefused(() => here.claimGranted('work'))
        const next = await there.claimQueued('work')
        await lab.store.release('work', first.id)
        const { fencingToken } = await there.acceptGrant(next)
        await lab.peer.release('work', next.id)
        const third = await here.claimGranted('work')
        await lab.store.release('work', third.id)
        for (const token of [first.reply.fencingToken, fencingToken, third.reply.fencingToken]) {
          assert.ok(token > last, `the token ${token} after ${last}, with a date that is ${aheadMs} ms ahead`)
          assert.ok(Number.isSafeInteger(token), `${token} is exact`)
          last = token
        }
      }
    },
  },
  {
    name: 'a lease ends after its length at the latest, though the date is set back',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      for (const [beforeMs, afterMs] of [
        [0, -HOUR_MS],
        [24 * HOUR_MS, 0],
      ] as const) {
        await lab.setClock(beforeMs)
        await here.claimGranted('work', { ttlMs: 300 })
        await lab.setClock(afterMs)
        const { id } = await lab.pollUntil('the end of the lease', async () => {
          const claimed = await there.claim('work', { queue: false })
          return claimed.reply.status === 'granted' && claimed
        })
        await lab.peer.release('work', id)
      }
    },
  },
]

const outcomes: Omit<StoreCase, 'skip'>[] = [
  {
    name: 'an outcome is told for no longer than it is kept, though the date is set back',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      for (const [beforeMs, afterMs] of [
        [0, -HOUR_MS],
        [24 * HOUR_MS, 0],
      ] as const) {
        await lab.setClock(beforeMs)
        const { id } = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
        await lab.store.release('work', id, { outcome: { text: 'done', keepMs: 300 } })
        await lab.setClock(afterMs)
        await lab.pollUntil('the end of the outcome', async () => (await readCachedResult(there, 'work')) === undefined)
      }
    },
  },
  {
    name: 'who comes to wait after the date was set back is told no outcome from before',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const first = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const told = await there.claimQueued('work', ACCEPT_CACHED_RESULT)
      await lab.store.release('work', first.id, { outcome: { text: 'old', keepMs: 0 } })
      assert.equal(await waitForCachedResult(lab, there, told), 'old')
      await lab.setClock(-HOUR_MS)
      const second = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const waiter = await there.claimQueued('work', ACCEPT_CACHED_RESULT)
      assert.equal((await there.resend(waiter)).status, 'waiting')
      await lab.store.release('work', second.id, { outcome: { text: 'new', keepMs: 0 } })
      assert.equal(await waitForCachedResult(lab, there, waiter), 'new')
    },
  },
]

export const clockSkewCases: StoreCase[] = [
  ...leases.map((one) => ({ ...one, skip: needsClock })),
  ...outcomes.map((one) => ({ ...one, skip: (harness: StoreHarness) => needsClock(harness) ?? needsCachedResults(harness) })),
]
