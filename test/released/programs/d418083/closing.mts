// A loop that ends on LOCK_CLOSED, also inside a callback that `close()` is draining.

import assert from 'node:assert/strict'
import { createLocksmith, isLockError } from 'halocksmith'

const locksmith = createLocksmith({ url: process.env.REDIS_URL })
const stepCount = await locksmith.using('import', async (lock) => {
  for (let count = 0; ; count++) {
    if (count === 3) void locksmith.close({ drainMs: 60_000 })
    try {
      await locksmith.using('step', () => {})
    } catch (error) {
      if (!isLockError(error, 'LOCK_CLOSED')) throw error
      lock.assertHeld()
      return count
    }
  }
})
assert.equal(stepCount, 3)
await locksmith.close()
console.log('ok')
