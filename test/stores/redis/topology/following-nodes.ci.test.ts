import { describe, expect, test } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import { collectEvents, getRejection, waitForWaiters } from '../../../support/locksmiths.js'
import { readLockState, useFailoverLocksmiths, waitForSubscribers } from '../../../support/servers/failover-locksmiths.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { eventually, until } from '../../../support/util/until.js'

/** A primary with replicas and no sentinels: the locksmith follows whichever of its nodes is the primary. */

const servers = useReplicaSet({ replicas: 2 })
const createFollower = useFailoverLocksmiths(() => ({ nodes: servers.set.addresses, graceMs: 1_000 }))

async function getReplica(): Promise<RedisServer> {
  const [replica] = await servers.set.replicas()
  return replica as RedisServer
}

describe.each([
  ['an operator promotes a replica and demotes the former primary', false],
  ['an operator promotes a replica without demoting the former primary', true],
])('%s', (_, keepsFormerPrimary) => {
  const promote = async (next: RedisServer) => {
    await servers.set.whenLinked()
    const leaveAlone = keepsFormerPrimary ? [await servers.set.primary()] : []
    await servers.set.promote(next, { leaveAlone })
  }

  test('the locksmith switches, a held lock becomes unknown and then held, and tokens increase', async () => {
    const locksmith = createFollower()
    // No renewal is due during the test, so the locksmith has to notice the promotion by itself.
    const lock = await locksmith.acquire('k', { ttlMs: 600_000 })
    const next = await getReplica()
    const unknownEvents = await collectEvents('halocksmith:unknown', async () => {
      await promote(next)
      await waitForSubscribers(next)
      await until(() => lock.state === 'held')
    })
    expect(unknownEvents[0]).toMatchObject({ name: 'k' })
    expect(await lock.release()).toEqual({ released: true })
    const again = await locksmith.acquire('k')
    expect(again.fencingToken).toBeGreaterThan(lock.fencingToken)
    expect(await readLockState(next, 'k')).toContain('used')
    await again.release()
  })

  test('waiters stay queued, and are granted', async () => {
    const [holder, waiter] = [createFollower(), createFollower()]
    const lock = await holder.acquire('k')
    const waiting = waiter.acquire('k')
    await waitForWaiters(holder, 'k', 1)
    const next = await getReplica()
    await promote(next)
    await waitForSubscribers(next, 2)
    await waitForWaiters(holder, 'k', 1)
    expect(await lock.release()).toEqual({ released: true })
    const granted = await waiting
    expect(granted.fencingToken).toBeGreaterThan(lock.fencingToken)
    await granted.release()
  })
})

describe('when the primary is killed', () => {
  test('by default, claims wait until an operator promotes a replica', async () => {
    const locksmith = createFollower()
    await (await locksmith.acquire('k')).release()
    await servers.set.whenLinked()
    const formerPrimary = await servers.set.primary()
    await formerPrimary.kill()
    const acquiring = locksmith.acquire('k')
    // At first, the error may only report the lost connection.
    await eventually(async () => {
      const error = await getRejection(locksmith.acquire('other', { waitMs: 500 }))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
      expect(error.message).toContain(`is a replica of 127.0.0.1:${formerPrimary.port}`)
    })
    expect(await servers.set.replicas()).toHaveLength(2)
    const next = await getReplica()
    await servers.set.promote(next)
    const lock = await acquiring
    expect(await readLockState(next, 'k')).toContain('used')
    await lock.release()
  })

  test('held locks keep working after it restarts with its data', async () => {
    const locksmith = createFollower()
    const lock = await locksmith.acquire('k')
    await servers.set.whenLinked()
    const formerPrimary = await servers.set.primary()
    await formerPrimary.restart({ keepData: true })
    await until(() => lock.state === 'held', { timeoutMs: 10_000 })
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
  })

  test('it is not used again if it restarts as a primary after a promotion', async () => {
    const locksmith = createFollower()
    await (await locksmith.acquire('k')).release()
    await servers.set.whenLinked()
    const formerPrimary = await servers.set.primary()
    await formerPrimary.kill()
    const next = await getReplica()
    await servers.set.promote(next)
    await formerPrimary.restart()
    expect(await formerPrimary.command('ROLE')).toContain('master')
    for (const instance of [locksmith, createFollower()]) {
      const lock = await instance.acquire('k')
      expect(await readLockState(next, 'k')).toContain('used')
      expect(await readLockState(formerPrimary, 'k')).toEqual([])
      await lock.release()
    }
  })

  test('a new locksmith waits for a new primary', async () => {
    await servers.set.whenLinked()
    const formerPrimary = await servers.set.primary()
    await formerPrimary.kill()
    const acquiring = createFollower().acquire('k', { waitMs: 15_000 })
    const next = await getReplica()
    await servers.set.promote(next)
    const lock = await acquiring
    expect(await readLockState(next, 'k')).toContain('used')
    await lock.release()
  })
})

test('writes that a demoted primary rejects go to the new primary', async () => {
  const locksmith = createFollower()
  const formerPrimary = await servers.set.primary()
  const lock = await locksmith.acquire('k')
  await servers.set.whenLinked()
  const next = await getReplica()
  await servers.set.promote(next)
  expect(await formerPrimary.command('ROLE')).toContain('slave')
  // The request may be sent on the old connection or the new one.
  const other = await locksmith.acquire('other', { waitMs: 10_000 })
  expect(await readLockState(next, 'other')).toContain('used')
  await Promise.all([other.release(), lock.release()])
})

test('close() leaves no connection open', async () => {
  const locksmith = createFollower()
  await (await locksmith.acquire('k')).release()
  await locksmith.close()
  await until(async () => {
    const lists: string[] = await Promise.all(servers.set.nodes.map((node) => node.command('CLIENT', 'LIST', 'TYPE', 'normal')))
    // The only remaining connection is the harness's.
    return lists.every((list) => list.trim().split('\n').length === 1)
  })
})
