// A call that has guarded its transaction resolves after a loss, because a retry would repeat that transaction.

import { expect, test } from 'vitest'
import { guard } from '../../../src/fence/guard.js'
import type { HeldLock } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { findRequestId, withRequestId } from '../../support/store/guard-replies.js'

const REENTRANT = { reentrant: true } as const
const openLocksmith = useLocksmiths()
const client = { query: async (text: string, values: string[]) => ({ rows: withRequestId([{ xid: '1' }], findRequestId(text, values)) }) }

function setUp() {
  const clock = new FakeClock()
  const store = Object.assign(new TestStore({ clock }), { guardRow: (key: string) => ({ table: '"public"."locks"', key }) })
  const locksmith = openLocksmith({ store, onWarning() {} })
  const guardAndLose = async (lock: HeldLock) => {
    await guard(lock, client)
    await locksmith.forceRelease('a')
    await clock.advance(0)
    return 'committed'
  }
  return { read: locksmith.readWriteLock('a').read, guardAndLose }
}

test('the only nested reader is taken to have called guard()', async () => {
  const { read, guardAndLose } = setUp()
  const nested = read.using({ ...REENTRANT, throwIfLost: false }, () => read.using(REENTRANT, guardAndLose))
  await expect(nested).resolves.toBe('committed')
})

test("a nested reader rejects although its sibling has called guard(), which does not protect the reader's work", async () => {
  const { read, guardAndLose } = setUp()
  const [, unguarded] = await read.using({ ...REENTRANT, throwIfLost: false }, () => {
    let start = () => {}
    const started = new Promise<void>((resolve) => (start = resolve))
    const guarding = read.using({ ...REENTRANT, throwIfLost: false }, (lock) => started.then(() => guardAndLose(lock)))
    const sibling = read.using(REENTRANT, () => {
      start()
      return guarding
    })
    return Promise.allSettled([guarding, sibling])
  })
  expect(unguarded).toMatchObject({ status: 'rejected', reason: { code: 'LOCK_LOST' } })
})
