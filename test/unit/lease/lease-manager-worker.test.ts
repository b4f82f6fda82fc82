import { beforeEach, expect, test, vi } from 'vitest'
import { Lease } from '../../../src/lease/lease.js'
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

function addLease(autoExtend = true): Lease {
  const terms = { name: 'a', claimId: 's.1', info: '', ttlMs: TTL_MS, autoExtend, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  const lease = new Lease(terms, { sharedGrant: createSharedGrant(clock.now(), { id: 's.1', ttlMs: TTL_MS }), fencingToken: 7 }, clock)
  manager.track(lease)
  return lease
}

/** Simulates a blocked event loop: advances the time without running timers. */
function block(ms: number): number {
  const nowMs = clock.now() + ms
  vi.spyOn(clock, 'now').mockReturnValue(nowMs)
  return nowMs
}

const renewed = (validUntilMs: number): RenewalReport => ({ id: 's.1', renewed: { validUntilMs, leaseMs: TTL_MS, tookMs: 5 } })

test('keeps a lease held if the worker renewed it, and emits an event for each renewal', async () => {
  const lease = addLease()
  const nowMs = block(20_000)
  reports.push(renewed(nowMs - 1_000), renewed(nowMs + 2_000))
  const events = await collectEvents('halocksmith:renewed', async () => expect(lease.state).toBe('held'))
  expect(events).toHaveLength(2)
  expect(lease.remainingMs).toBe(2_000 - 40)
  expect(lease.signal.aborted).toBe(false)
})

test('marks a lease lost before its deadline if the worker found the lock gone', () => {
  const lease = addLease()
  reports.push({ id: 's.1' })
  expect(lease.signal.aborted).toBe(true)
  expect(lease.lossError?.message).toContain('the store no longer has it')
})

test('marks a lease unknown if the worker failed to renew it, and lost at its deadline', () => {
  const lease = addLease()
  reports.push({ id: 's.1', problem: 'connection refused' })
  expect(lease.state).toBe('unknown')
  block(TTL_MS)
  expect(lease.lossError?.message).toContain('because no renewal succeeded')
})

test('does not extend a lease with autoExtend: false', () => {
  const lease = addLease(false)
  reports.push(renewed(block(TTL_MS) + 2_000))
  expect(lease.state).toBe('lost')
})
