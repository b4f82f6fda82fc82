import { describe, expect, test } from 'vitest'
import type { RedisServer } from '../../../scripts/redis-server.mjs'
import { errorOf, eventsOf, waitersOf } from '../../support/locksmiths.js'
import { followed, stateOf, useFollowers } from '../../support/servers/followers.js'
import { useReplicaSet } from '../../support/servers/replicas.js'
import { eventually, until } from '../../support/util/until.js'

/** A primary with replicas and nobody who watches over them: the locksmith follows whoever is primary among its nodes. */

const servers = useReplicaSet({ replicas: 2 })
const follower = useFollowers(() => ({ nodes: servers.set.addresses }))

async function aReplica(): Promise<RedisServer> {
  const [replica] = await servers.set.replicas()
  return replica as RedisServer
}

describe.each([
  ['an operator promotes a replica, and makes a replica of the old primary', false],
  ['an operator promotes a replica while the old primary stays one', true],
])('%s', (_, stays) => {
  const promote = async (next: RedisServer) => {
    await servers.set.whenLinked()
    const leaveAlone = stays ? [await servers.set.primary()] : []
    await servers.set.promote(next, { leaveAlone })
  }

  test('the locksmith moves; what is held becomes unknown, then held; tokens grow', async () => {
    const locksmith = follower()
    // No renewal is due during the test, so the locksmith has to notice the promotion by itself.
    const lock = await locksmith.acquire('k', { ttlMs: 600_000 })
    const next = await aReplica()
    const doubted = await eventsOf('halocksmith:unknown', async () => {
      await promote(next)
      await followed(next)
      await until(() => lock.state === 'held')
    })
    expect(doubted[0]).toMatchObject({ name: 'k' })
    expect(await lock.release()).toEqual({ released: true })
    const again = await locksmith.acquire('k')
    expect(again.fencingToken).toBeGreaterThan(lock.fencingToken)
    expect(await stateOf(next, 'k')).toContain('used')
    await again.release()
  })

  test('waiters find their place', async () => {
    const [holder, waiter] = [follower(), follower()]
    const lock = await holder.acquire('k')
    const waiting = waiter.acquire('k')
    await waitersOf(holder, 'k', 1)
    const next = await aReplica()
    await promote(next)
    await followed(next, 2)
    await waitersOf(holder, 'k', 1)
    expect(await lock.release()).toEqual({ released: true })
    const granted = await waiting
    expect(granted.fencingToken).toBeGreaterThan(lock.fencingToken)
    await granted.release()
  })
})

describe('the primary is killed', () => {
  test('by default nobody promotes another: claims wait until somebody has, and are granted', async () => {
    const locksmith = follower()
    await (await locksmith.acquire('k')).release()
    await servers.set.whenLinked()
    const before = await servers.set.primary()
    await before.kill()
    const acquiring = locksmith.acquire('k')
    // That the connection is lost may be all that is known at first.
    await eventually(async () => {
      const impatient = await errorOf(locksmith.acquire('other', { waitMs: 500 }))
      expect(impatient).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
      expect(impatient.message).toContain(`is a replica of 127.0.0.1:${before.port}`)
    })
    expect(await servers.set.replicas()).toHaveLength(2)
    const next = await aReplica()
    await servers.set.promote(next)
    const lock = await acquiring
    expect(await stateOf(next, 'k')).toContain('used')
    await lock.release()
  })

  test('and comes back: claims go on', async () => {
    const locksmith = follower()
    const lock = await locksmith.acquire('k')
    await servers.set.whenLinked()
    const before = await servers.set.primary()
    await before.restart({ keepData: true })
    await until(() => lock.state === 'held', { timeoutMs: 10_000 })
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
  })

  test('and comes back as if nothing had happened, after another was promoted: it is not used', async () => {
    const locksmith = follower()
    await (await locksmith.acquire('k')).release()
    await servers.set.whenLinked()
    const before = await servers.set.primary()
    await before.kill()
    const next = await aReplica()
    await servers.set.promote(next)
    await before.restart()
    expect(await before.command('ROLE')).toContain('master')
    for (const one of [locksmith, follower()]) {
      const lock = await one.acquire('k')
      expect(await stateOf(next, 'k')).toContain('used')
      expect(await stateOf(before, 'k')).toEqual([])
      await lock.release()
    }
  })

  test('while a claim starts on the others: it waits for a primary', async () => {
    await servers.set.whenLinked()
    const before = await servers.set.primary()
    await before.kill()
    const acquiring = follower().acquire('k', { waitMs: 15_000 })
    const next = await aReplica()
    await servers.set.promote(next)
    const lock = await acquiring
    expect(await stateOf(next, 'k')).toContain('used')
    await lock.release()
  })
})

test('a primary that is made a replica: writes that it refuses go to the new one', async () => {
  const locksmith = follower()
  const before = await servers.set.primary()
  const lock = await locksmith.acquire('k')
  await servers.set.whenLinked()
  const next = await aReplica()
  await servers.set.promote(next)
  expect(await before.command('ROLE')).toContain('slave')
  // On the old connection, or the new one.
  const other = await locksmith.acquire('other', { waitMs: 10_000 })
  expect(await stateOf(next, 'other')).toContain('used')
  await Promise.all([other.release(), lock.release()])
})

test('no connection is left after close()', async () => {
  const locksmith = follower()
  await (await locksmith.acquire('k')).release()
  await locksmith.close()
  await until(async () => {
    const lists: string[] = await Promise.all(servers.set.nodes.map((node) => node.command('CLIENT', 'LIST', 'TYPE', 'normal')))
    // The harness' own, which asks.
    return lists.every((list) => list.trim().split('\n').length === 1)
  })
})
