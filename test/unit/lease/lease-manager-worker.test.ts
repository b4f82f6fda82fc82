import { beforeEach, expect, test, vi } from 'vitest'
import type { Lease } from '../../../src/lease/lease.js'
import type { LeaseHandle } from '../../../src/lease/lease-handle.js'
import { LeaseManager } from '../../../src/lease/lease-manager.js'
import type { RenewalReport } from '../../../src/lease/renewal-worker.js'
import type { RenewalWorkerClient } from '../../../src/lease/renewal-worker-client.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'
import { collectEvents } from '../../support/locksmiths.js'
import { FakeStore } from '../../support/store/fake-store.js'
import { createContext } from '../../support/store/lock-manager.js'

/** Reports from the renewal worker take effect as soon as a lock is inspected after a blocked event loop, before any timer or promise runs. */

const TTL_MS = 3_000

let clock: FakeClock
let reports: RenewalReport[]
let manager: LeaseManager

beforeEach(() => {
  clock = new FakeClock()
  reports = []
  const workerClient: Partial<RenewalWorkerClient> = {
    track: () => {},
    untrack: () => {},
    drainReports: () => reports.splice(0).values() as never,
  }
  manager = new LeaseManager(createContext(new FakeStore(), clock), { worker: workerClient as RenewalWorkerClient })
})

function addHandle(autoExtend = true): LeaseHandle {
  const terms = { name: 'a', claimId: 's.1', info: '', ttlMs: TTL_MS, autoExtend, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  return manager.open(terms, { sharedGrant: createSharedGrant(clock.now(), { id: 's.1', ttlMs: TTL_MS }), fencingToken: 7 })
}

const addLease = (...args: Parameters<typeof addHandle>): Lease => addHandle(...args).lease

/** Simulates a blocked event loop: advances the time without running timers. */
function block(ms: number): number {
  const nowMs = clock.now() + ms
  vi.spyOn(clock, 'now').mockReturnValue(nowMs)
  return nowMs
}

const renewed = (validUntilMs: number): RenewalReport => ({ id: 's.1', renewed: { validUntilMs, leaseMs: TTL_MS, tookMs: 5 } })

test('keeps a lease held if the worker renewed it, and emits an event for each renewal', async () => {
  const handle = addHandle()
  const nowMs = block(20_000)
  reports.push(renewed(nowMs - 1_000), renewed(nowMs + 2_000))
  const events = await collectEvents('halocksmith:renewed', async () => expect(handle.state).toBe('held'))
  expect(events).toHaveLength(2)
  expect(handle.remainingMs).toBe(2_000 - 40)
  expect(handle.signal.aborted).toBe(false)
})

test('marks a lease lost before its deadline if the worker found the lock gone', () => {
  const handle = addHandle()
  reports.push({ id: 's.1' })
  expect(handle.signal.aborted).toBe(true)
  expect(handle.lossError?.message).toContain('the store no longer has it')
})

test('marks a lease unknown if the worker failed to renew it, and lost at its deadline', () => {
  const handle = addHandle()
  reports.push({ id: 's.1', problem: 'connection refused' })
  expect(handle.state).toBe('unknown')
  block(TTL_MS)
  expect(handle.lossError?.message).toContain('because no renewal succeeded')
})

test('does not extend a lease with autoExtend: false', () => {
  const lease = addLease(false)
  reports.push(renewed(block(TTL_MS) + 2_000))
  expect(lease.state).toBe('lost')
})

test.each([
  [TTL_MS, 7, 'held'],
  [TTL_MS, 8, 'lost'],
  [1, 7, 'held'],
  [1, 8, 'lost'],
])("after the worker's renewal of %i ms has found the token %i, a lease with the token 7 is %s", (leaseMs, fencingToken, state) => {
  const lease = addLease()
  reports.push({ id: 's.1', renewed: { validUntilMs: block(100) + leaseMs, leaseMs, fencingToken, tookMs: 5 } })
  expect(lease.state).toBe(state)
})
