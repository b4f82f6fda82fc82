import { expect, test } from 'vitest'
import type { Lease } from '../../../src/lease/lease.js'
import { LeasesByName } from '../../../src/lease/leases-by-name.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'

test.each([
  { kind: 'a mutex', mode: 'exclusive', limit: 1, conflicts: true },
  { kind: 'a semaphore with one permit', mode: 'counted', limit: 1, conflicts: true },
  { kind: 'a semaphore with two permits', mode: 'counted', limit: 2, conflicts: false },
  { kind: 'a read lock', mode: 'counted', limit: 0, conflicts: false },
] as const)('two leases of $kind conflict: $conflicts', ({ mode, limit, conflicts }) => {
  const leases = new LeasesByName()
  const create = (id: string) => ({ terms: { name: 'a' }, sharedGrant: createSharedGrant(0, { id, mode, limit }) }) as Lease
  const [first, second] = [create('s.1'), create('s.2')]
  leases.add(first)
  leases.add(second)
  expect(leases.getConflicting(second)).toEqual(conflicts ? [first] : undefined)
})
