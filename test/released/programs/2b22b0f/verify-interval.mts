// A store of the application's own sets the interval at which the lock of an owner is verified.

import assert from 'node:assert/strict'
import { createLocksmith, type LockStore } from 'halocksmith'
import { FakeClock, TestStore } from 'halocksmith/testing'

const clock = new FakeClock()
const inner: LockStore = new TestStore({ clock })
const store: LockStore = {
  clock,
  claimWindowMs: 5_000,
  checkEveryMs: 200,
  verifyEveryMs: 10_000,
  hasAnswered: true,
  listen: async () => async () => {},
  acquire: (...args) => inner.acquire(...args),
  renew: (...args) => inner.renew(...args),
  release: (...args) => inner.release(...args),
  query: (...args) => inner.query(...args),
  forceRelease: (...args) => inner.forceRelease(...args),
  close: () => inner.close(),
}

const [worker, operator] = [createLocksmith({ store }), createLocksmith({ store })]
const { signal } = await worker.acquire('cart', { owner: 'run-42', ttlMs: 600_000 })
assert.equal(await operator.forceRelease('cart'), 1)
await clock.advance(9_000)
assert.equal(signal.aborted, false)
await clock.advance(2_000)
assert.equal(signal.aborted, true)
await Promise.all([worker.close(), operator.close()])
console.log('ok')
