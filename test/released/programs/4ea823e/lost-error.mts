// Tells a lost lock from the AbortError that wraps it by its class.

import assert from 'node:assert/strict'
import { isLockError, LockError, LockLostError } from 'halocksmith'

const lost = new LockLostError('lost', { key: 'import' })
const errors: unknown[] = [lost, Object.assign(new Error('aborted', { cause: lost }), { name: 'AbortError' })]
for (const error of errors) {
  assert.ok(isLockError(error, 'LOCK_LOST'))
  assert.equal(error instanceof LockError ? error.key : error.cause.key, 'import')
}
console.log('ok')
