/** Conformance cases for claims with different limits on one semaphore, as during a rolling deploy. Each is bound by its own limit. */

import assert from 'node:assert/strict'
import { countedClaim, type StoreCase, skipUnless } from '../fixture.js'
import type { TestSession } from '../session.js'

const OLD_LIMIT = countedClaim(1, 2)
const NEW_LIMIT = countedClaim(1, 4)

async function acquirePermits(session: TestSession, count: number, claim: typeof OLD_LIMIT | typeof NEW_LIMIT): Promise<string[]> {
  const ids: string[] = []
  for (let i = 0; i < count; i++) ids.push((await session.claimGranted('deploy', claim)).id)
  return ids
}

const cases: StoreCase[] = [
  {
    name: 'grants claims with a larger limit alongside those with a smaller limit, up to the larger limit',
    async run(fixture) {
      const [older, newer] = await fixture.openSessionPair()
      const ids = [...(await acquirePermits(older, 2, OLD_LIMIT)), ...(await acquirePermits(newer, 2, NEW_LIMIT))]
      for (const claim of [NEW_LIMIT, OLD_LIMIT, countedClaim(3, 4)]) await newer.claimBusy('deploy', claim)
      assert.equal((await fixture.getHolders('deploy')).length, 4)
      for (const id of ids) assert.deepEqual(await fixture.store.release('deploy', id), { status: 'released' })
      await fixture.assertFree('deploy')
    },
  },
  {
    name: 'queues a claim with a smaller limit until usage is below its own limit',
    async run(fixture) {
      const [older, newer] = await fixture.openSessionPair()
      const [first = '', second = '', third = '', last = ''] = await acquirePermits(newer, 4, NEW_LIMIT)
      const waiter = await older.claimQueued('deploy', OLD_LIMIT)
      for (const id of [first, second]) await fixture.peer.release('deploy', id)
      assert.deepEqual(await older.getNotifiedIds([waiter]), [])
      assert.equal((await older.resend(waiter)).status, 'waiting', 'the claim must stay queued when it is resent')
      await fixture.peer.release('deploy', third)
      await older.acceptGrant(waiter)
      assert.deepEqual((await fixture.getHolderIds('deploy')).sort(), [waiter.id, last].sort())
    },
  },
  {
    name: 'keeps claims with different limits in one queue, and grants all that fit on release',
    async run(fixture) {
      const [older, newer] = await fixture.openSessionPair()
      const [first = ''] = await acquirePermits(older, 2, OLD_LIMIT)
      const next = await older.claimQueued('deploy', OLD_LIMIT)
      const behind = [await newer.claimQueued('deploy', NEW_LIMIT), await newer.claimQueued('deploy', NEW_LIMIT)] as const
      const last = await newer.claimQueued('deploy', NEW_LIMIT)
      await newer.claimBusy('deploy', NEW_LIMIT, 'a new claim must not overtake waiters')
      await fixture.store.release('deploy', first)
      await older.acceptGrant(next)
      for (const waiter of behind) await newer.acceptGrant(waiter)
      assert.deepEqual(await fixture.getWaiterIds('deploy'), [last.id])
      await fixture.store.release('deploy', next.id)
      await newer.acceptGrant(last)
    },
  },
  {
    name: 'grants a waiter with a larger limit when the waiter ahead of it cancels',
    async run(fixture) {
      const [older, newer] = await fixture.openSessionPair()
      await acquirePermits(older, 2, OLD_LIMIT)
      const first = await older.claimQueued('deploy', OLD_LIMIT)
      const behind = await newer.claimQueued('deploy', NEW_LIMIT)
      await fixture.store.release('deploy', first.id, { withdraw: true })
      await newer.acceptGrant(behind)
      assert.deepEqual(await fixture.getWaiterIds('deploy'), [])
    },
  },
]

export const limitCases = skipUnless('canChangeLimit', cases).map((storeCase) => ({ ...storeCase, needsLimits: true }))
