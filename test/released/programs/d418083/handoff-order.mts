// On a memory store, the next waiter has started when `release()` resolves, whatever its metadata.

import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { createLocksmith } from 'halocksmith'
import { TestStore } from 'halocksmith/testing'

const locksmith = createLocksmith({ store: new TestStore() })
const lock = await locksmith.acquire('document', { metadata: { user: 'ann' } })
let hasStarted = false
const next = locksmith.using('document', { metadata: { user: 'bob' } }, () => {
  hasStarted = true
})
await setImmediate()
await lock.release()
assert.equal(hasStarted, true)
await next
await locksmith.close()
console.log('ok')
