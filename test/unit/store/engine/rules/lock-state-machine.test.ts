import { expect, test, vi } from 'vitest'
import { createSharedState } from '../../../../../src/store/engine/rules/lock-state.js'
import { LockStateMachine } from '../../../../../src/store/engine/rules/lock-state-machine.js'
import { VERIFY_TTL_MS } from '../../../../../src/store/store.js'
import { createRequest } from '../../../../support/store/claims.js'

/** Leases in a store whose time may lag behind that of its server. */

const NOW_MS = 1_000_000

test.each([
  ['adds a long lag to the lease', 10_000, 100, 10_100],
  ['adds a lag of a tenth of the lease', 500, 50, 550],
  ['ignores a negligible lag', 10_000, 99, 10_000],
  ['ignores the lag if it only verifies the lock', VERIFY_TTL_MS, 100, VERIFY_TTL_MS],
])('a renewal %s', (_, ttlMs, clockLagMs, leaseMs) => {
  const machine = new LockStateMachine('k', createSharedState(), {
    claimWindowMs: 100,
    waiterTtlMs: 200,
    toEpochUs: (nowMs) => nowMs * 1_000,
    getSession: () => 'a',
    isListening: () => true,
    notifyGranted: vi.fn(),
    notifyChanged: vi.fn(),
    notifyOthersWait: vi.fn(),
    clockLagMs,
  })
  machine.acquire(createRequest('a.1', { ttlMs: 1 }), NOW_MS)
  expect(machine.renew('a.1', ttlMs, NOW_MS)).toMatchObject({ status: 'held', validUntilMs: NOW_MS + leaseMs })
})
