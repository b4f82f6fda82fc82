import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, inject, test, vi } from 'vitest'
import { type RedisServer, startRedis } from '../../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../../src/index.js'
import { systemClock } from '../../../../src/util/time/clock.js'
import { startWaitsAtFirstReply } from '../../../support/faults/waits.js'
import { getRejection } from '../../../support/locksmiths.js'
import { withModeOptions } from '../../../support/mode.mjs'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { activeResources, expectNoMoreResources } from '../../../support/util/leaks.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** Topology discovery from a list of nodes, on real servers. */

const program = inject('redisProgram')
// The long timeout keeps a busy machine from triggering a failover.
const replicaSet = useReplicaSet({ replicas: 2, sentinels: 3, downAfterMs: 60_000 })
const independent: RedisServer[] = []
const locksmiths: Locksmith[] = []
let resources: ReturnType<typeof activeResources>

beforeAll(async () => {
  if (program.path === null) return
  const settings = [[], [], [], ['--cluster-enabled', 'yes'], ['--requirepass', 'secret']]
  for (const args of settings) independent.push(await startRedis({ redis: program, args }))
})
beforeEach(() => {
  resources = activeResources()
})
afterEach(async () => {
  await Promise.all(locksmiths.splice(0).map((locksmith) => locksmith.close()))
  await expectNoMoreResources(resources)
})
afterAll(() => Promise.all(independent.map((server) => server.stop())))

function createTestLocksmith(options: LocksmithOptions): Locksmith {
  const locksmith = createLocksmith(withModeOptions(options))
  locksmiths.push(locksmith)
  return locksmith
}

/** Retries, because a server that does not report its role quickly is ignored. */
const getCurrentPrimary = () => replicaSet.set.whenPrimary()
const address = ({ port }: RedisServer): string => `127.0.0.1:${port}`
const primary = (index: number): RedisServer => independent[index] as RedisServer
/** Returns the servers on which the lock is held. */
async function findHoldingServers(servers: readonly RedisServer[], prefix = '__halocksmith:'): Promise<RedisServer[]> {
  const used = await Promise.all(servers.map(async (server) => (await server.command('HGET', `${prefix}{k}`, 'used')) !== null))
  return servers.filter((_, i) => used[i])
}

describe('discovers the topology', () => {
  test('of a single server, and reuses the discovery connection', async () => {
    const server = primary(0)
    const lock = await createTestLocksmith({ nodes: [address(server)], redis: { name: 'only-one' } }).acquire('k')
    const listConnections = async (): Promise<string[]> =>
      (await server.command('CLIENT', 'LIST')).split('\n').filter((line: string) => line.includes(' name=only-one '))
    await until(async () => (await listConnections()).some((line) => line.includes(' sub=1 ')), {
      description: 'the connection has subscribed',
    })
    expect(await listConnections()).toHaveLength(1)
    expect(await lock.release()).toEqual({ released: true })
  })

  test('of a primary and its replicas, in any order', async () => {
    for (const nodes of [replicaSet.set.addresses, [...replicaSet.set.addresses].reverse()]) {
      const lock = await createTestLocksmith({ nodes }).acquire('k')
      const currentPrimary = await getCurrentPrimary()
      expect(await findHoldingServers([currentPrimary])).toEqual([currentPrimary])
      expect(await lock.release()).toEqual({ released: true })
    }
  })

  test('of independent primaries, and acquires on a majority', async () => {
    const servers = independent.slice(0, 3)
    const locksmith = createTestLocksmith({ nodes: servers.map(address) })
    const lock = await locksmith.acquire('k')
    expect((await findHoldingServers(servers)).length).toBeGreaterThanOrEqual(2)
    expect(await lock.release()).toEqual({ released: true })
    expect(await getRejection(locksmith.semaphore('s', 2).acquire())).toMatchObject({ code: 'LOCK_OPTION' })
  })

  test('of sentinels', async () => {
    const lock = await createTestLocksmith({ nodes: replicaSet.set.sentinelAddresses }).acquire('k')
    const currentPrimary = await getCurrentPrimary()
    expect(await findHoldingServers([currentPrimary])).toEqual([currentPrimary])
    expect(await lock.release()).toEqual({ released: true })
  })

  test('when many claims arrive during discovery', async () => {
    const locksmith = createTestLocksmith({ nodes: replicaSet.set.addresses })
    const tokens = await Promise.all(Array.from({ length: 20 }, () => locksmith.using('k', (lock) => lock.fencingToken)))
    expect(new Set(tokens).size).toBe(20)
  })

  test('when the first call is query()', async () => {
    expect(await createTestLocksmith({ nodes: replicaSet.set.sentinelAddresses }).query()).toEqual({ held: [], pending: [] })
  })
})

describe('rejects an invalid node list, naming each node and its role', () => {
  test.each<[string, () => LocksmithOptions, () => string[]]>([
    [
      'a sentinel among data nodes',
      // With two nodes, discovery waits for both. With more, a consistent majority would suffice without the slow node.
      () => ({ nodes: [replicaSet.set.sentinelAddresses[0] as string, address(primary(1))] }),
      () => [`${replicaSet.set.sentinelAddresses[0]} is a sentinel of mymaster`, `${address(primary(1))} is a primary`],
    ],
    [
      'a Cluster node among standalone nodes',
      () => ({ nodes: [address(primary(0)), address(primary(3))] }),
      () => [`${address(primary(3))} is a Cluster node`, `${address(primary(0))} is a primary`],
    ],
    [
      'independent primaries mixed with a replica set',
      () => ({ nodes: [address(primary(0)), address(primary(1)), ...replicaSet.set.addresses.slice(1)] }),
      () => [`${address(primary(1))} is a primary`],
    ],
    ['data nodes as sentinels', () => ({ sentinels: [address(primary(0))] }), () => ['sentinels must list sentinels']],
    [
      'a sentinelName that the sentinels do not know',
      () => ({ sentinels: replicaSet.set.sentinelAddresses, sentinelName: 'other' }),
      () => ['sentinelName', 'monitor mymaster', '"other"'],
    ],
    [
      'failover by promotion on independent servers',
      () => ({ nodes: independent.slice(0, 3).map(address), failover: 'promote' }),
      () => ['failover', 'independent servers'],
    ],
    ['sentinelName without sentinels', () => ({ nodes: [address(primary(0))], sentinelName: 'm' }), () => ['not sentinels']],
  ])('%s', async (_, options, getExpectedTexts) => {
    const locksmith = createTestLocksmith(options())
    for (const attempt of [() => locksmith.acquire('k'), () => locksmith.tryAcquire('k'), () => locksmith.query()]) {
      const error = await getRejection(attempt())
      expect(error).toMatchObject({ code: 'LOCK_OPTION' })
      for (const text of getExpectedTexts()) expect(error.message).toContain(text)
    }
  })

  test('replicas without their primary', async () => {
    const currentPrimary = await getCurrentPrimary()
    const replicas = replicaSet.set.nodes.filter((node) => node !== currentPrimary).map(address)
    const error = await getRejection(createTestLocksmith({ nodes: replicas }).acquire('k'))
    expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'nodes' })
    expect(error.message).toContain(`${replicas[0]} is a replica of ${address(currentPrimary)}`)
    expect((await getRejection(createTestLocksmith({ nodes: replicas.slice(1) }).acquire('k'))).code).toBe('LOCK_OPTION')
  })

  test('and succeeds on the next use once the list is valid', async () => {
    const [a, b] = [primary(0), primary(1)]
    await b.command('REPLICAOF', '127.0.0.1', primary(2).port)
    try {
      await until(async () => (await b.command('ROLE'))[3] === 'connected')
      const locksmith = createTestLocksmith({ nodes: [address(a), address(b)] })
      expect((await getRejection(locksmith.acquire('k'))).code).toBe('LOCK_OPTION')
      await b.command('REPLICAOF', '127.0.0.1', a.port)
      await until(async () => (await b.command('ROLE'))[3] === 'connected')
      await (await locksmith.acquire('k')).release()
    } finally {
      // Restart, because REPLICAOF NO ONE would keep the replication history that the two servers share.
      await b.restart()
    }
  })
})

describe('with nodes that are unreachable at startup', () => {
  const CLOSED_PORT = '127.0.0.1:1'

  test('a consistent majority suffices', async () => {
    const nodes = [...replicaSet.set.addresses, CLOSED_PORT, '127.0.0.1:2']
    await (await createTestLocksmith({ nodes }).acquire('k')).release()
    await (await createTestLocksmith({ nodes: [...replicaSet.set.sentinelAddresses.slice(1), CLOSED_PORT] }).acquire('k')).release()
  })

  test('three of five independent primaries suffice', async () => {
    const nodes = [CLOSED_PORT, ...independent.slice(0, 3).map(address), '127.0.0.1:2']
    // Uses a separate prefix, because a server that has voted and then restarted empty would be quarantined.
    const lock = await createTestLocksmith({ nodes, prefix: 'five:' }).acquire('k')
    expect((await findHoldingServers(independent.slice(0, 3), 'five:')).length).toBe(3)
    await lock.release()
  })

  test('one sentinel suffices with the sentinels option', async () => {
    const sentinels = [CLOSED_PORT, '127.0.0.1:2', replicaSet.set.sentinelAddresses[0] as string]
    await (await createTestLocksmith({ sentinels }).acquire('k')).release()
  })

  test('an unresponsive node causes only a short delay', async () => {
    const [hung] = await replicaSet.set.replicas()
    await hung?.pause()
    // Timers of a second or more never fire, so the request hangs if it depends on one. Unlike a limit on its duration, this allows stalls.
    const after = systemClock.after.bind(systemClock)
    using _timers = vi
      .spyOn(systemClock, 'after')
      .mockImplementation((delayMs, ...rest) => (delayMs < 1_000 ? after(delayMs, ...rest) : { cancel() {} }))
    await (await settles(createTestLocksmith({ nodes: replicaSet.set.addresses }).acquire('k'))).release()
  })

  test('without a majority, the error lists each node’s failure and no password', async () => {
    startWaitsAtFirstReply()
    const nodes = [CLOSED_PORT, { host: '127.0.0.1', port: 2, password: 'secret' }, address(primary(0))]
    const error = await getRejection(createTestLocksmith({ nodes }).acquire('k', { waitMs: 100 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(error.message).toContain('2 of 3 nodes must respond')
    for (const text of ['127.0.0.1:1', '127.0.0.1:2', 'ECONNREFUSED', `${address(primary(0))} is a primary`]) {
      expect(error.message).toContain(text)
    }
    expect(JSON.stringify([error.message, error.cause?.message])).not.toContain('secret')
  })

  test('rejects immediately on a wrong password', async () => {
    const nodes = [{ host: '127.0.0.1', port: primary(4).port, password: 'wrong' }]
    const error = await getRejection(createTestLocksmith({ nodes }).acquire('k'))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(error.message).toContain('WRONGPASS')
  })

  test('a user without permission for INFO can use one server, but cannot discover several', async () => {
    const user = { username: 'quiet', password: 'secret' }
    for (const server of [primary(0), primary(1)]) {
      await server.command('ACL', 'SETUSER', 'quiet', 'on', '>secret', '~*', '&*', '+@all', '-info')
    }
    await (await createTestLocksmith({ nodes: [address(primary(0))], redis: user }).acquire('k')).release()
    const error = await getRejection(createTestLocksmith({ nodes: [primary(0), primary(1)].map(address), redis: user }).acquire('k'))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(error.message).toMatch(/NOPERM.*'info'/)
    expect(error.message).not.toContain('secret')
  })

  test('waits for a node that starts within waitMs', async () => {
    const server = primary(2)
    await server.kill()
    const locksmith = createTestLocksmith({ nodes: [address(server)] })
    const acquiring = locksmith.acquire('k', { waitMs: 10_000 })
    await server.start()
    await (await acquiring).release()
  })

  test('close() during discovery settles all pending calls', async () => {
    const server = primary(1)
    await server.pause()
    try {
      const locksmith = createLocksmith(withModeOptions({ nodes: [address(server), CLOSED_PORT] }))
      const outcomes = [getRejection(locksmith.acquire('k')), getRejection(locksmith.query()), getRejection(locksmith.tryAcquire('k'))]
      await locksmith.close()
      const codes = (await Promise.all(outcomes)).map(({ code }) => code)
      expect(codes.filter((code) => code !== 'LOCK_CLOSED' && code !== 'LOCK_UNAVAILABLE')).toEqual([])
    } finally {
      server.resume()
    }
  })
})

describe('when nodes change their role', () => {
  const [a, b, c] = [() => primary(0), () => primary(1), () => primary(2)]
  const nodes = () => [a(), b(), c()].map(address)

  afterEach(async () => {
    await Promise.all([b(), c()].map((server) => server.restart()))
  })

  async function demote(server: RedisServer): Promise<void> {
    await server.command('REPLICAOF', '127.0.0.1', a().port)
    await until(async () => (await server.command('ROLE'))[3] === 'connected')
  }

  test('warns if one of three primaries becomes a replica, and continues on the others', async () => {
    const locksmith = createTestLocksmith({ nodes: nodes(), prefix: 'one:' })
    await (await locksmith.acquire('k')).release()
    await demote(c())
    const warnings: unknown[] = []
    const onWarning = (message: unknown) => void warnings.push(message)
    subscribe('halocksmith:warning', onWarning)
    try {
      await until(async () => {
        await (await locksmith.acquire('k')).release()
        return warnings.length > 0
      })
    } finally {
      unsubscribe('halocksmith:warning', onWarning)
    }
    expect(warnings[0]).toMatchObject({ code: 'NODES' })
    expect((warnings[0] as { message: string }).message).toContain(`${address(c())} is a replica of ${address(a())}`)
    await (await locksmith.acquire('k')).release()
  })

  test('follows the primary if all nodes become one replica set', async () => {
    const locksmith = createTestLocksmith({ nodes: nodes(), prefix: 'all:' })
    await (await locksmith.acquire('k')).release()
    await Promise.all([demote(b()), demote(c())])
    const lock = await locksmith.acquire('k', { waitMs: 10_000 })
    expect(lock.fencingToken).toBeGreaterThan(0)
    await until(async () => (await findHoldingServers([a()], 'all:')).length === 1)
    expect(await lock.release()).toEqual({ released: true })
    // A replica set supports semaphores, and independent servers do not.
    await (await locksmith.semaphore('s', 2).acquire()).release()
  })
})
