// A store of the application's own, with only the required members.

import assert from 'node:assert/strict'
import { createLocksmith, type LocksmithOptions } from 'halocksmith'

const holders = new Map<string, string>()
let lastToken = 0

const store: NonNullable<LocksmithOptions['store']> = {
  claimWindowMs: 5_000,
  checkEveryMs: 2_000,
  hasAnswered: true,
  listen: async () => async () => {},
  async acquire({ name, id, ttlMs }) {
    if (holders.has(name)) return { status: 'busy' }
    holders.set(name, id)
    return { status: 'granted', fencingToken: ++lastToken, validUntilMs: performance.now() + ttlMs }
  },
  renew: async (name, id, ttlMs) =>
    holders.get(name) === id ? { status: 'held', validUntilMs: performance.now() + ttlMs } : { status: 'lost' },
  release: async (name, id) => ({ status: holders.get(name) === id && holders.delete(name) ? 'released' : 'absent' }),
  query: async () => ({ held: [], pending: [] }),
  forceRelease: async (name) => Number(holders.delete(name)),
  close: async () => {},
}

const locksmith = createLocksmith({ store })
assert.equal(await locksmith.using('k', () => locksmith.tryAcquire('k')), null)
assert.equal(await locksmith.using('k', (lock) => lock.fencingToken), 2)
await locksmith.close()
console.log('ok')
