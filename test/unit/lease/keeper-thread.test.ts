import { beforeEach, expect, test, vi } from 'vitest'
import { Keeper } from '../../../src/lease/keeper.js'
import { Lease } from '../../../src/lease/lease.js'
import type { Report } from '../../../src/lease/renewer.js'
import type { RenewingThread } from '../../../src/lease/thread.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { makeTenure } from '../../support/lease/tenures.js'
import { eventsOf } from '../../support/locksmiths.js'
import { FakeStore } from '../../support/store/fake-store.js'

/** Reports from the renewal worker take effect as soon as a lock is inspected after a blocked event loop, before any timer or promise runs. */

const TTL_MS = 3_000

let clock: FakeClock
let reports: Report[]
let manager: Keeper

beforeEach(() => {
  clock = new FakeClock()
  reports = []
  const workerClient: Partial<RenewingThread> = { list: () => {}, leave: () => {}, reports: () => reports.splice(0).values() as never }
  manager = new Keeper(new FakeStore(), clock, 's', workerClient as RenewingThread)
})

function addLease(autoExtend = true): Lease {
  const terms = { name: 'a', claimId: 's.1', info: '', ttlMs: TTL_MS, autoExtend, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  const lease = new Lease(terms, makeTenure(clock.now(), { id: 's.1', ttlMs: TTL_MS }), 7, clock)
  manager.keep(lease)
  return lease
}

/** Simulates a blocked event loop: advances the time without running timers. */
function block(ms: number): number {
  const nowMs = clock.now() + ms
  vi.spyOn(clock, 'now').mockReturnValue(nowMs)
  return nowMs
}

const renewed = (validUntilMs: number): Report => ({ id: 's.1', renewed: { validUntilMs, leaseMs: TTL_MS, tookMs: 5 } })

test('keeps a lease held if the worker renewed it, and emits an event for each renewal', async () => {
  const lease = addLease()
  const nowMs = block(20_000)
  reports.push(renewed(nowMs - 1_000), renewed(nowMs + 2_000))
  const events = await eventsOf('halocksmith:renewed', async () => expect(lease.state).toBe('held'))
  expect(events).toHaveLength(2)
  expect(lease.remainingMs).toBe(2_000 - 40)
  expect(lease.signal.aborted).toBe(false)
})

test('marks a lease lost before its deadline if the worker found the lock gone', () => {
  const lease = addLease()
  reports.push({ id: 's.1' })
  expect(lease.signal.aborted).toBe(true)
  expect(lease.lossError?.message).toContain('the server no longer has it')
})

test('marks a lease unknown if the worker failed to renew it, and lost at its deadline', () => {
  const lease = addLease()
  reports.push({ id: 's.1', problem: 'connection refused' })
  expect(lease.state).toBe('unknown')
  block(TTL_MS)
  expect(lease.lossError?.message).toContain('and no renewal got through')
})

test('does not extend a lease with autoExtend: false', () => {
  const lease = addLease(false)
  reports.push(renewed(block(TTL_MS) + 2_000))
  expect(lease.state).toBe('lost')
})
