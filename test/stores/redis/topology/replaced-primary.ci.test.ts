// S14: a process keeps its connection to the primary, while the servers that decide on a failover are out of its reach.

import { describe, expect, onTestFinished, test } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import type { Locksmith } from '../../../../src/index.js'
import { FailoverClient } from '../../../../src/store/redis/topology/failover-client.js'
import { FakeClock } from '../../../../src/testing/fake-clock.js'
import { getRejection, waitForWaiters } from '../../../support/locksmiths.js'
import { measureStall } from '../../../support/processes/stall.js'
import { ACL_RULES } from '../../../support/servers/acl-rules.js'
import { useFailoverLocksmiths } from '../../../support/servers/failover-locksmiths.js'
import { type RedisProxy, startProxy } from '../../../support/servers/proxy.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { eventually, until } from '../../../support/util/until.js'

const TTL_MS = 3_000
/** How long a primary is trusted after it was cut off, and the resolution of its clock. */
const TRUSTED_FOR_MS = 3_000 + 200
const SLOW = { timeoutMs: 15_000, intervalMs: 50 }
const REPLACED = /may have been replaced/

const servers = useReplicaSet({ replicas: 2, sentinels: 3, downAfterMs: 3_000 })
const makeLocksmith = useFailoverLocksmiths(() => ({ onWarning() {} }))

/** Creates a locksmith that reaches each sentinel through a proxy. It has only the documented permissions, less `denied`. */
async function connect(...denied: string[]): Promise<{ locksmith: Locksmith; proxies: RedisProxy[] }> {
  for (const node of servers.set.nodes) await node.command('ACL', 'SETUSER', 'locks', 'on', '>secret', ...ACL_RULES, ...denied)
  const proxies = await Promise.all(servers.set.sentinels.map((sentinel) => startProxy(sentinel)))
  const sentinels = proxies.map(({ host, port }) => `${host}:${port}`)
  return { locksmith: makeLocksmith({ sentinels, redis: { username: 'locks', password: 'secret' } }), proxies }
}

async function countInfoCalls(server: RedisServer): Promise<number> {
  const [, calls, rejected] = /^cmdstat_info:calls=(\d+).*rejected_calls=(\d+)/m.exec(await server.command('INFO', 'commandstats')) ?? []
  return Number(calls) + Number(rejected)
}

/** Extends a lock until the extensions are accompanied by `INFO`, which shows that the primary is no longer confirmed. */
async function extendUntilChecked(extend: () => Promise<unknown>): Promise<void> {
  const primary = await servers.set.primary()
  await until(async () => {
    const before = await countInfoCalls(primary)
    for (let i = 0; i < 20; i++) await extend()
    return (await countInfoCalls(primary)) - before > 20
  }, SLOW)
}

async function expectLossWithinLease(locksmith: Locksmith, cutOff: () => Promise<unknown>): Promise<void> {
  const lock = await locksmith.acquire('k', { ttlMs: TTL_MS })
  await cutOff()
  const cutAtMs = performance.now()
  const { stallMs } = await measureStall(() => until(() => lock.signal.aborted, SLOW))
  expect(performance.now() - cutAtMs).toBeLessThan(TRUSTED_FOR_MS + TTL_MS + stallMs)
  await eventually(async () => expect((await getRejection(locksmith.tryAcquire('other'))).message).toMatch(REPLACED), SLOW)
}

describe('a holder that is cut off with the primary', () => {
  test.for([0, 1])('and %i of three sentinels loses its lock within a lease', async (reachableCount) => {
    const { locksmith, proxies } = await connect()
    const [replica] = (await servers.set.replicas()) as [RedisServer]
    await expectLossWithinLease(locksmith, async () => {
      for (const proxy of proxies.slice(reachableCount)) proxy.blackHole()
      await replica.pause()
    })
  })

  test("loses its lock within a lease with failover: 'promote'", async () => {
    const locksmith = makeLocksmith({ nodes: servers.set.addresses, failover: 'promote', failoverAfterMs: 60_000 })
    const replicas = await servers.set.replicas()
    await expectLossWithinLease(locksmith, () => Promise.all(replicas.map((replica) => replica.pause())))
  })

  test('gets no renewal after a failover, and finds the new primary when the partition ends', async () => {
    const { locksmith, proxies } = await connect()
    const lock = await locksmith.acquire('k', { ttlMs: 60_000 })
    await servers.set.whenLinked()
    for (const proxy of proxies) proxy.blackHole()
    await extendUntilChecked(() => lock.extend())

    const oldPrimary = await servers.set.primary()
    await servers.set.failover()
    expect((await getRejection(lock.extend())).message).toMatch(REPLACED)
    expect(await oldPrimary.command('ROLE')).toContain('master')

    for (const proxy of proxies) proxy.heal('reset')
    await eventually(() => lock.extend(), SLOW)
    expect(await lock.release()).toEqual({ released: true })
  })

  test('continues when the replica returns, and so does a waiter, which has ignored its notification', async () => {
    const { locksmith, proxies } = await connect()
    const primary = await servers.set.primary()
    const direct = makeLocksmith({ url: primary.url })
    const [own, blocking] = [await locksmith.acquire('own', { ttlMs: 60_000 }), await direct.acquire('k')]
    let isGranted = false
    const waiting = locksmith.using('k', { ttlMs: TTL_MS, waitMs: 60_000 }, () => {
      isGranted = true
    })
    await waitForWaiters(direct, 'k', 1)
    const [replica] = (await servers.set.replicas()) as [RedisServer]
    for (const proxy of proxies) proxy.blackHole()
    await replica.pause()
    await eventually(() => getRejection(own.extend()), SLOW)

    await blocking.release()
    await getRejection(own.extend())
    expect(isGranted).toBe(false)

    replica.resume()
    await waiting
    await own.extend()
  })
})

describe('locking continues', () => {
  test('without any sentinel while the primary has its replicas', async () => {
    const { locksmith } = await connect()
    const lock = await locksmith.acquire('k')
    await Promise.all(servers.set.sentinels.map((sentinel) => sentinel.kill()))
    await extendUntilChecked(() => lock.extend())
    await Promise.all(Array.from({ length: 500 }, (_, i) => locksmith.using(`name-${i % 50}`, () => {})))
    expect(await lock.release()).toEqual({ released: true })
  })

  test('without any sentinel or replica for a user without INFO', async () => {
    const { locksmith } = await connect('-info')
    const lock = await locksmith.acquire('k')
    await Promise.all([...servers.set.sentinels, ...(await servers.set.replicas())].map((server) => server.kill()))
    await extendUntilChecked(() => lock.extend())
    expect(await lock.release()).toEqual({ released: true })
  })
})

describe('a client', () => {
  /** Its resolver reports the primary of the set, and confirms it while `state.isReachable`. */
  async function createClient(RESP: 2 | 3 = 3) {
    const clock = new FakeClock()
    const state = { primary: await servers.set.primary(), isReachable: true }
    const evidence = { confirmedAtMs: 0, requiredReplicaCount: 2 }
    const findPrimary = async () => {
      if (state.isReachable) evidence.confirmedAtMs = clock.now()
      const { host, port } = state.primary
      return { options: { RESP, socket: { host, port } }, label: `${host}:${port}` }
    }
    const client = new FailoverClient({ resolver: { findPrimary, evidence, async close() {} }, options: { RESP }, clock })
    onTestFinished(() => client.close())
    await client.whenOpen()
    return { client, clock, state }
  }

  test.for([true, false])('checks the first reply after an idle time without a replica (confirmed: %s)', async (isReachable) => {
    const { client, clock, state } = await createClient()
    const [replica] = (await servers.set.replicas()) as [RedisServer]
    await replica.kill()
    await until(async () => (await state.primary.command('INFO', 'replication')).includes('connected_slaves:1'))
    state.isReachable = isReachable
    await clock.advance(600_000)
    expect(await client.command(['PING']).catch(({ message }) => message)).toMatch(isReachable ? 'PONG' : REPLACED)
  })

  test('sends no INFO while the primary is confirmed', async () => {
    const { client, state } = await createClient()
    await Promise.all(servers.set.sentinels.map((sentinel) => sentinel.kill()))
    const before = await countInfoCalls(state.primary)
    for (let i = 0; i < 100; i++) await client.command(['PING'])
    expect((await countInfoCalls(state.primary)) - before).toBeLessThan(10)
  })

  test('follows a failover that its Pub/Sub connection finds first', async () => {
    const { client, clock, state } = await createClient(2)
    await client.subscribe('channel', { message() {}, restored() {} })
    await Promise.all(servers.set.sentinels.map((sentinel) => sentinel.kill()))
    const oldPrimary = state.primary
    ;[state.primary] = (await servers.set.replicas()) as [RedisServer]
    await servers.set.promote(state.primary, { leaveAlone: [oldPrimary] })
    await oldPrimary.command('CLIENT', 'KILL', 'TYPE', 'pubsub')
    await eventually(async () => {
      await clock.advance(10)
      expect(await client.command(['INFO', 'server'])).toContain(`tcp_port:${state.primary.port}`)
    })
  })
})
