/** Claims on one semaphore with different limits, as they occur while a new limit is deployed. For each claim its own limit counts. */

import assert from 'node:assert/strict'
import { counted, type Lab, type StoreCase } from './lab.js'
import type { Session } from './session.js'

const OLD = counted(1, 2)
const NEW = counted(1, 4)

async function takeAll(session: Session, count: number, claim: typeof OLD | typeof NEW): Promise<string[]> {
  const ids: string[] = []
  for (let i = 0; i < count; i++) ids.push((await session.take('deploy', claim)).id)
  return ids
}

async function waiting(lab: Lab): Promise<string[]> {
  return (await lab.pending('deploy')).map(({ id }) => id)
}

const cases: Omit<StoreCase, 'skip' | 'needsLimits'>[] = [
  {
    name: 'a larger one lets more in beside those of the smaller, and never more than it allows',
    async run(lab) {
      const [older, newer] = [await lab.session(), await lab.session(lab.peer)]
      const ids = [...(await takeAll(older, 2, OLD)), ...(await takeAll(newer, 2, NEW))]
      for (const claim of [NEW, OLD, counted(3, 4)]) {
        assert.equal((await newer.ask('deploy', { ...claim, queue: false })).reply.status, 'busy')
      }
      assert.equal((await lab.held('deploy')).length, 4)
      for (const id of ids) assert.deepEqual(await lab.store.release('deploy', id), { status: 'released' })
      await lab.assertFree('deploy')
    },
  },
  {
    name: 'a claim of the smaller one waits until there is room by its own',
    async run(lab) {
      const [older, newer] = [await lab.session(), await lab.session(lab.peer)]
      const [first = '', second = '', third = '', last = ''] = await takeAll(newer, 4, NEW)
      const waiter = await older.wait('deploy', OLD)
      for (const id of [first, second]) await lab.peer.release('deploy', id)
      assert.deepEqual(await older.heardOf([waiter]), [])
      assert.equal((await older.again(waiter)).status, 'waiting', 'also when it asks again')
      await lab.peer.release('deploy', third)
      await older.enters(waiter)
      assert.deepEqual((await lab.held('deploy')).map(({ id }) => id).sort(), [waiter.id, last].sort())
    },
  },
  {
    name: 'they wait in one queue, and a release lets in all who fit by now',
    async run(lab) {
      const [older, newer] = [await lab.session(), await lab.session(lab.peer)]
      const [first = ''] = await takeAll(older, 2, OLD)
      const next = await older.wait('deploy', OLD)
      const behind = [await newer.wait('deploy', NEW), await newer.wait('deploy', NEW)] as const
      const last = await newer.wait('deploy', NEW)
      assert.equal((await newer.ask('deploy', { ...NEW, queue: false })).reply.status, 'busy', 'nobody overtakes')
      await lab.store.release('deploy', first)
      await older.enters(next)
      for (const waiter of behind) await newer.enters(waiter)
      assert.deepEqual(await waiting(lab), [last.id])
      await lab.store.release('deploy', next.id)
      await newer.enters(last)
    },
  },
  {
    name: 'whoever gives up lets those behind in, who fit by a larger one',
    async run(lab) {
      const [older, newer] = [await lab.session(), await lab.session(lab.peer)]
      await takeAll(older, 2, OLD)
      const first = await older.wait('deploy', OLD)
      const behind = await newer.wait('deploy', NEW)
      await lab.store.release('deploy', first.id, { withdraw: true })
      await newer.enters(behind)
      assert.deepEqual(await waiting(lab), [])
    },
  },
]

export const limitCases: StoreCase[] = cases.map((one) => ({
  ...one,
  needsLimits: true,
  skip: (harness) => (harness.canChangeLimit ? undefined : 'the harness does not say that claims may name different limits'),
}))
