/** Claims on one semaphore with different limits, as they occur while a new limit is deployed. For each claim its own limit counts. */

import assert from 'node:assert/strict'
import { countedClaim, type StoreCase, type StoreFixture } from '../fixture.js'
import type { TestSession } from '../session.js'

const OLD = countedClaim(1, 2)
const NEW = countedClaim(1, 4)

async function takeAll(session: TestSession, count: number, claim: typeof OLD | typeof NEW): Promise<string[]> {
  const ids: string[] = []
  for (let i = 0; i < count; i++) ids.push((await session.claimGranted('deploy', claim)).id)
  return ids
}

async function waiting(lab: StoreFixture): Promise<string[]> {
  return (await lab.getWaiters('deploy')).map(({ id }) => id)
}

const cases: Omit<StoreCase, 'skip' | 'needsLimits'>[] = [
  {
    name: 'a larger one lets more in beside those of the smaller, and never more than it allows',
    async run(lab) {
      const [older, newer] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const ids = [...(await takeAll(older, 2, OLD)), ...(await takeAll(newer, 2, NEW))]
      for (const claim of [NEW, OLD, countedClaim(3, 4)]) {
        assert.equal((await newer.claim('deploy', { ...claim, queue: false })).reply.status, 'busy')
      }
      assert.equal((await lab.getHolders('deploy')).length, 4)
      for (const id of ids) assert.deepEqual(await lab.store.release('deploy', id), { status: 'released' })
      await lab.assertFree('deploy')
    },
  },
  {
    name: 'a claim of the smaller one waits until there is room by its own',
    async run(lab) {
      const [older, newer] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const [first = '', second = '', third = '', last = ''] = await takeAll(newer, 4, NEW)
      const waiter = await older.claimQueued('deploy', OLD)
      for (const id of [first, second]) await lab.peer.release('deploy', id)
      assert.deepEqual(await older.getNotifiedIds([waiter]), [])
      assert.equal((await older.resend(waiter)).status, 'waiting', 'also when it asks again')
      await lab.peer.release('deploy', third)
      await older.acceptGrant(waiter)
      assert.deepEqual((await lab.getHolders('deploy')).map(({ id }) => id).sort(), [waiter.id, last].sort())
    },
  },
  {
    name: 'they wait in one queue, and a release lets in all who fit by now',
    async run(lab) {
      const [older, newer] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const [first = ''] = await takeAll(older, 2, OLD)
      const next = await older.claimQueued('deploy', OLD)
      const behind = [await newer.claimQueued('deploy', NEW), await newer.claimQueued('deploy', NEW)] as const
      const last = await newer.claimQueued('deploy', NEW)
      assert.equal((await newer.claim('deploy', { ...NEW, queue: false })).reply.status, 'busy', 'nobody overtakes')
      await lab.store.release('deploy', first)
      await older.acceptGrant(next)
      for (const waiter of behind) await newer.acceptGrant(waiter)
      assert.deepEqual(await waiting(lab), [last.id])
      await lab.store.release('deploy', next.id)
      await newer.acceptGrant(last)
    },
  },
  {
    name: 'whoever gives up lets those behind in, who fit by a larger one',
    async run(lab) {
      const [older, newer] = [await lab.openSession(), await lab.openSession(lab.peer)]
      await takeAll(older, 2, OLD)
      const first = await older.claimQueued('deploy', OLD)
      const behind = await newer.claimQueued('deploy', NEW)
      await lab.store.release('deploy', first.id, { withdraw: true })
      await newer.acceptGrant(behind)
      assert.deepEqual(await waiting(lab), [])
    },
  },
]

export const limitCases: StoreCase[] = cases.map((one) => ({
  ...one,
  needsLimits: true,
  skip: (harness) => (harness.canChangeLimit ? undefined : 'the harness does not say that claims may name different limits'),
}))
