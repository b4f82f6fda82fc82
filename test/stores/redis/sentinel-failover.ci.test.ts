import { describe, expect, test } from 'vitest'
import type { RedisServer } from '../../../scripts/servers/redis-server.mjs'
import { startWaitsAtFirstReply } from '../../support/faults/waits.js'
import { collectEvents, getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { measureStall } from '../../support/processes/stall.js'
import { readLockState, useFailoverLocksmiths, waitForSubscribers } from '../../support/servers/failover-locksmiths.js'
import { useReplicaSet } from '../../support/servers/replicas.js'
import { until } from '../../support/util/until.js'

/** Locks and waiters during a Sentinel failover. */

const servers = useReplicaSet({ replicas: 2, sentinels: 3 })
const makeLocksmith = useFailoverLocksmiths(() => ({ sentinels: servers.set.sentinelAddresses, graceMs: 1_000 }))

const FAILOVERS = [
  ['an operator triggers a failover', (set: typeof servers.set) => set.failover()],
  [
    'the primary is killed',
    async (set: typeof servers.set) => {
      const oldPrimary = await set.primary()
      await oldPrimary.kill()
      return set.whenPromoted(oldPrimary)
    },
  ],
  [
    'the primary hangs',
    async (set: typeof servers.set) => {
      const oldPrimary = await set.primary()
      await oldPrimary.pause()
      return set.whenPromoted(oldPrimary)
    },
  ],
] as const

describe.each(FAILOVERS)('%s', (_, failOver) => {
  test('switches within 2 s of the promotion; locks become unknown, then held; tokens increase', async () => {
    const locksmith = makeLocksmith()
    const lock = await locksmith.acquire('k')
    await servers.set.whenLinked()
    const unknownEvents = await collectEvents('halocksmith:unknown', async () => {
      const heldEvents = await collectEvents('halocksmith:held', async () => {
        const newPrimary = await failOver(servers.set)
        const promotedAtMs = performance.now()
        const { stallMs } = await measureStall(() => waitForSubscribers(newPrimary))
        expect(performance.now() - promotedAtMs).toBeLessThan(2_000 + stallMs)
        await until(() => lock.state === 'held')
      })
      expect(heldEvents).not.toEqual([])
    })
    expect(unknownEvents[0]).toMatchObject({ name: 'k', fencingToken: lock.fencingToken })
    expect(lock.signal.aborted).toBe(false)
    const newPrimary = await servers.set.primary()
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
    expect(await readLockState(newPrimary, 'k')).toContain('token')
    const again = await locksmith.acquire('k')
    expect(again.fencingToken).toBeGreaterThan(lock.fencingToken)
    await again.release()
  })

  test('waiters keep their queue positions and acquire in order', async () => {
    const [holder, first, second] = [makeLocksmith(), makeLocksmith(), makeLocksmith()]
    const lock = await holder.acquire('k')
    const order: string[] = []
    const tokens: number[] = [lock.fencingToken]
    const enter = (label: string) => async (held: { fencingToken: number }) => {
      order.push(label)
      tokens.push(held.fencingToken)
    }
    const a = first.using('k', enter('first'))
    await waitForWaiters(holder, 'k', 1)
    const b = second.using('k', enter('second'))
    await waitForWaiters(holder, 'k', 2)
    await servers.set.whenLinked()
    const newPrimary = await failOver(servers.set)
    await waitForSubscribers(newPrimary, 3)
    await waitForWaiters(holder, 'k', 2)
    expect(await lock.release()).toEqual({ released: true })
    await Promise.all([a, b])
    expect(order).toEqual(['first', 'second'])
    expect(tokens).toEqual([...tokens].sort((x, y) => x - y))
    expect(new Set(tokens).size).toBe(3)
  })
})

describe('passwords', () => {
  // The long timeout keeps a busy machine from triggering a failover.
  const protectedServers = useReplicaSet({
    replicas: 1,
    sentinels: 1,
    password: 'of-the-nodes',
    sentinelPassword: 'of-the-sentinels',
    downAfterMs: 60_000,
  })

  test('for data nodes are shared, and sentinels have their own', async () => {
    const [sentinel] = protectedServers.set.sentinels as [RedisServer]
    const sentinelNode = { host: sentinel.host, port: sentinel.port, password: 'of-the-sentinels' }
    const lock = await makeLocksmith({ sentinels: [sentinelNode], redis: { password: 'of-the-nodes' } }).acquire('k')
    expect(await lock.release()).toEqual({ released: true })
    for (const options of [
      { sentinels: [sentinelNode], redis: { password: 'wrong' } },
      { sentinels: [{ ...sentinelNode, password: 'wrong' }], redis: { password: 'of-the-nodes' } },
    ]) {
      // An authentication error is reported immediately; waitMs only allows a slow reply to be retried.
      const error = await getRejection(makeLocksmith(options).acquire('k', { waitMs: 10_000 }))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
      expect(error.message).toMatch(/WRONGPASS|NOAUTH/)
      expect(error.message).not.toMatch(/of-the-|wrong"/)
    }
  })
})

describe('while the former primary is still writable', () => {
  test('writes go to the new primary', async () => {
    const locksmith = makeLocksmith()
    await (await locksmith.acquire('k')).release()
    const oldPrimary = await servers.set.primary()
    const newPrimary = await servers.set.failover()
    await waitForSubscribers(newPrimary)
    const lock = await locksmith.acquire('k')
    expect(await readLockState(newPrimary, 'k')).toContain('used')
    expect(await readLockState(oldPrimary, 'k')).not.toContain('used')
    expect(await oldPrimary.command('ROLE')).toContain('master')
    await lock.release()
  })

  test('a lock that never reached the new primary is lost, and the next grant has a larger token', async () => {
    const locksmith = makeLocksmith()
    await (await locksmith.acquire('other')).release()
    const lock = await locksmith.acquire('k')
    const oldPrimary = await servers.set.primary()
    await servers.set.whenLinked()
    // Simulate a grant that was not replicated in time. This precedes the failover, because the locksmith may reach the new primary before
    // the test does.
    for (const replica of await servers.set.replicas()) {
      await replica.command('CONFIG', 'SET', 'replica-read-only', 'no')
      await replica.command('DEL', '__halocksmith:{k}')
      await replica.command('CONFIG', 'SET', 'replica-read-only', 'yes')
    }
    await waitForSubscribers(await servers.set.failover())
    await until(() => lock.signal.aborted)
    expect(lock.state).toBe('lost')
    // The former primary's state is ignored.
    expect(await readLockState(oldPrimary, 'k')).toContain('used')
    expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
    // A new holder may have overlapped with the old one; only the fencing token distinguishes them.
    expect((await locksmith.acquire('k')).fencingToken).toBeGreaterThan(lock.fencingToken)
  })
})

describe('the sentinels', () => {
  test('may fail as long as one is left', async () => {
    const locksmith = makeLocksmith()
    const lock = await locksmith.acquire('k')
    await servers.set.whenLinked()
    const newPrimary = await servers.set.failover()
    await waitForSubscribers(newPrimary)
    await Promise.all(servers.set.sentinels.slice(1).map((sentinel) => sentinel.kill()))
    await lock.extend()
    await lock.release()
    await (await makeLocksmith().acquire('k')).release()
  })

  test('are not needed while the primary is healthy', async () => {
    const locksmith = makeLocksmith()
    const lock = await locksmith.acquire('k')
    await Promise.all(servers.set.sentinels.map((sentinel) => sentinel.kill()))
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
    startWaitsAtFirstReply()
    const error = await getRejection(makeLocksmith().acquire('k', { waitMs: 100 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    for (const address of servers.set.sentinelAddresses) expect(error.message).toContain(address)
  })

  test('require sentinelName if they monitor several primaries', async () => {
    const replicas = await servers.set.replicas()
    const watch = ['MONITOR', 'second', '127.0.0.1', (replicas[0] as RedisServer).port, 2] as const
    await Promise.all(servers.set.sentinels.map((sentinel) => sentinel.command('SENTINEL', ...watch)))
    const error = await getRejection(makeLocksmith().acquire('k'))
    expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'sentinelName' })
    expect(error.message).toMatch(/mymaster, second|second, mymaster/)
    const lock = await makeLocksmith({ sentinelName: 'mymaster' }).acquire('k')
    expect(await readLockState(await servers.set.primary(), 'k')).toContain('used')
    await lock.release()
  })

  test('may be listed in nodes', async () => {
    const locksmith = makeLocksmith({ sentinels: undefined, nodes: servers.set.sentinelAddresses })
    const lock = await locksmith.acquire('k')
    await servers.set.whenLinked()
    await waitForSubscribers(await servers.set.failover())
    await until(() => lock.state === 'held')
    expect(await lock.release()).toEqual({ released: true })
  })
})
