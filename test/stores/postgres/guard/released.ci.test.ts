import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import * as fence from '../../../../src/fence/index.js'
import type { HeldLock } from '../../../../src/index.js'
import { getRejection } from '../../../support/locksmiths.js'
import { useMixedFleet } from '../../../support/mixed-fleet.js'
import { limitInCi, ON_ALL_STORES, unpackRelease } from '../../../support/released.js'
import { usePostgres } from '../../../support/servers/postgres.js'

/** A transaction that one version protects with `guard()` is safe from processes that lock with the other version. */

const postgres = usePostgres()

describe.each(limitInCi(ON_ALL_STORES, 2))('$commit and the current version', (release) => {
  const sides = useMixedFleet(release, postgres)
  const { guard } = createRequire(import.meta.url)(join(dirname(unpackRelease(release)), 'fence/index.js')) as typeof fence
  const guards = { older: guard, newer: fence.guard }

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
})
