import { expect, test, vi } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { refusedFailure, unreachableFailure } from '../../support/store/fake-store.js'

test.each([
  ['may have taken effect if the store did not reply', unreachableFailure('no reply'), 'no reply. The lock may have been released'],
  ['has no such doubt if the store refused it', refusedFailure('no rights'), 'no rights'],
])('a failed forceRelease() %s', async (_, failure, reason) => {
  const store = new TestStore({ clock: new FakeClock() })
  vi.spyOn(store, 'forceRelease').mockRejectedValue(failure)
  await using locksmith = createLocksmith({ store })
  await expect(locksmith.forceRelease('a')).rejects.toMatchObject({
    code: 'LOCK_UNAVAILABLE',
    message: `The request to the store failed: ${reason}`,
  })
})
