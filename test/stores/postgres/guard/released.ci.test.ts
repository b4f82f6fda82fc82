import { expect, test } from 'vitest'
import * as fence from '../../../../src/fence/index.js'
import type { HeldLock } from '../../../../src/index.js'
import { getRejection } from '../../../support/locksmiths.js'
import { useMixedFleet } from '../../../support/mixed-fleet.js'
import { requireRelease, V3_5_3 } from '../../../support/released.js'
import { usePostgres } from '../../../support/servers/postgres.js'

/** A transaction that 3.5.3 or the current version protects with `guard()` is safe from processes of the other one. */

const postgres = usePostgres()
const sides = useMixedFleet(V3_5_3, postgres)
const guards = { older: requireRelease(V3_5_3, 'fence').guard, newer: fence.guard }

test.each([
  ['older', 'newer'],
  ['newer', 'older'],
] as const)('the %s version commits before the %s version is granted the lock', async (writerVersion, otherVersion) => {
  const [locksmith, other] = [sides()[writerVersion].createLocksmith(), sides()[otherVersion].createLocksmith()]
  const client = await postgres.server.connect()
  /** Leaves the transaction open. */
  const write = async (lock: HeldLock) => {
    await client.query('BEGIN')
    await client.query('CREATE TABLE IF NOT EXISTS stock (amount integer)')
    await guards[writerVersion](lock, client)
  }
  try {
    const lock = await locksmith.acquire('guarded')
    await write(lock)
    expect(await other.forceRelease('guarded')).toBe(1)
    expect(await other.tryAcquire('guarded'), 'before the commit').toBeNull()
    const next = other.acquire('guarded')
    await client.query('COMMIT')
    await next
    expect(await getRejection(write(lock))).toMatchObject({ code: 'LOCK_LOST' })
  } finally {
    await client.end()
  }
})
