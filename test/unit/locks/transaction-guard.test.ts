import { expect, test } from 'vitest'
import type { Lease } from '../../../src/lease/lease.js'
import type { LeaseHandle } from '../../../src/lease/lease-handle.js'
import { areHandoffsDisabled, prepareGuardTarget } from '../../../src/locks/transaction-guard.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'
import { FakeStore } from '../../support/store/fake-store.js'

test('a guard can disable all handoffs of its store, but not of another', () => {
  const createStore = () => Object.assign(new FakeStore(), { guardRow: (key: string) => ({ table: 'locks', key }) })
  const [store, other] = [createStore(), createStore()]
  const target = prepareGuardTarget({ lease: { terms: { name: 'a' }, sharedGrant: createSharedGrant(0) } } as LeaseHandle, store)
  expect(areHandoffsDisabled(store)).toBe(false)
  target?.disableAllHandoffs()
  expect([areHandoffsDisabled(store), areHandoffsDisabled(other)]).toEqual([true, false])
})

test.each([
  ['process', false, false],
  ['process', true, true],
  ['restorer', false, true],
  ['owner', false, true],
])('a lock that belongs to its %s (restored: %s) may have transactions in another process: %s', (belongsTo, isRestored, isTransferred) => {
  const store = Object.assign(new FakeStore(), { guardRow: (key: string) => ({ table: 'locks', key }) })
  const lease = { terms: { name: 'a' }, belongsTo, sharedGrant: Object.assign(createSharedGrant(0), { isRestored }) } as Lease
  expect(prepareGuardTarget({ lease } as LeaseHandle, store)).toMatchObject({ isTransferred })
})
