import { describe, expect, test } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import type { Locksmith } from '../../../../src/index.js'
import { startWaitsAtFirstReply } from '../../../support/faults/waits.js'
import { getRejection } from '../../../support/locksmiths.js'
import { spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { unpackRelease, V3_5_3 } from '../../../support/released.js'
import { type QuorumServers, startQuorumServers } from '../../../support/servers/quorum.js'
import { eventually, until } from '../../../support/util/until.js'

/** Q8: servers without a voter record. A server that was never reached looks the same as one that has lost its data. */

const VOTER = '__halocksmith:voter'
const OVER_ONE_LEASE_MS = 31_000

type DataLoss = (server: RedisServer) => Promise<unknown>
const RESTART: DataLoss = async (server) => {
  await server.kill()
  await server.start()
}
const FLUSH: DataLoss = (server) => server.command('FLUSHALL')

const at = <T>(all: readonly T[], index: number): T => all[index] as T

/** Returns a locksmith that cannot reach the given servers, and a function that makes them reachable. */
async function createPartitioned(group: QuorumServers, ...unreachable: readonly number[]) {
  const { proxies, nodes } = await group.startProxies()
  for (const index of unreachable) at(proxies, index).refuse()
  const locksmith = group.createLocksmith({ nodes })
  return { locksmith, accept: () => Promise.all(unreachable.map((index) => at(proxies, index).accept())) }
}

/** Backdates the time at which a server was first seen without a voter record by one lease. */
async function skipQuarantine(server: RedisServer): Promise<void> {
  const [runId = '', sinceUs] = String(await until(() => server.command('HGET', VOTER, 'blank'))).split('-')
  await server.command('HSET', VOTER, 'blank', `${runId}-${Number(sinceUs) - OVER_ONE_LEASE_MS * 1_000}`)
}

/** Acquires the first lock ever on these servers, while some of them are unreachable. */
async function acquireOnReachable(group: QuorumServers, locksmith: Locksmith, reached: readonly number[]) {
  const locking = locksmith.acquire('x', { autoExtend: false })
  for (const index of reached) await skipQuarantine(at(group.servers, index))
  return locking
}

async function expectNotGranted(locksmith: Locksmith): Promise<void> {
  const error = await getRejection(locksmith.acquire('x', { waitMs: 1_500 }))
  expect(error.code).toMatch(/^LOCK_(TIMEOUT|UNAVAILABLE)$/)
}

test.for([
  ['one of three is restarted, one was never reached', { count: 3, unreached: [2], lost: [1], loss: RESTART }],
  ['one of three is flushed, one was never reached', { count: 3, unreached: [2], lost: [1], loss: FLUSH }],
  ['two of five are restarted, two were never reached', { count: 5, unreached: [3, 4], lost: [1, 2], loss: RESTART }],
] as const)('never grants a held lock again, whichever servers are reachable: %s', async ([, scenario], { skip }) => {
  const { count, unreached, lost, loss } = scenario
  const group = await startQuorumServers(count, skip)
  const reached = Array.from(group.servers.keys()).filter((i) => !(unreached as readonly number[]).includes(i))
  const holder = await createPartitioned(group, ...unreached)
  const held = await acquireOnReachable(group, holder.locksmith, reached)
  for (const index of lost) await loss(at(group.servers, index))
  await expectNotGranted(group.createLocksmith())
  // This locksmith only reaches servers without a voter record.
  const intact = reached.filter((i) => !(lost as readonly number[]).includes(i))
  await expectNotGranted((await createPartitioned(group, ...intact)).locksmith)
  held.assertHeld()
})

test('a holder quarantines a server that lost its data, which protects locksmiths that know fewer servers', async ({ skip }) => {
  const group = await startQuorumServers(3, skip)
  const [, second] = group.servers as [RedisServer, RedisServer]
  const holder = await createPartitioned(group, 2)
  const held = await acquireOnReachable(group, holder.locksmith, [0, 1])
  await RESTART(second)
  await until(() => second.command('HGET', VOTER, 'until'), { description: 'the server is quarantined' })
  await expectNotGranted(group.createLocksmith({ nodes: group.nodes.slice(1) }))
  held.assertHeld()
})

describe('during an upgrade', () => {
  useWorkers()
  const spawnReleased = (nodes: readonly string[]) => spawnLockWorker({ locksmith: { nodes }, module: unpackRelease(V3_5_3) })

  test('a released version cannot acquire a held lock once the holder has detected the data loss', async ({ skip }) => {
    const group = await startQuorumServers(3, skip)
    const [, second] = group.servers as [RedisServer, RedisServer]
    const other = await spawnReleased(group.nodes)
    const held = await acquireOnReachable(group, (await createPartitioned(group, 2)).locksmith, [0, 1])
    await RESTART(second)
    await until(() => second.command('HGET', VOTER, 'until'), { description: 'the server is quarantined' })
    await expect(other.acquire({ name: 'x', options: { waitMs: 1_500 } })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    held.assertHeld()
  })

  test('this version cannot acquire a lock that a released version holds', async ({ skip }) => {
    const group = await startQuorumServers(3, skip)
    const { proxies, nodes } = await group.startProxies()
    proxies[2]?.refuse()
    const holder = await spawnReleased(nodes)
    const { handle } = await holder.acquire({ name: 'x' })
    await RESTART(at(group.servers, 1))
    await expectNotGranted(group.createLocksmith())
    expect(await holder.getState(handle)).toMatchObject({ held: true })
  })
})

test('new servers vote immediately if all are reachable, even with concurrent first claims', async ({ skip }) => {
  const { createLocksmith } = await startQuorumServers(5, skip)
  // A quarantined server would not vote for a full 30 s lease.
  const locks = Array.from({ length: 5 }, () => createLocksmith().using('first', { waitMs: 20_000 }, (lock) => lock.fencingToken))
  expect(new Set(await Promise.all(locks)).size).toBe(5)
})

test('new servers wait for an unreachable server, and the error says so', async ({ skip }) => {
  const group = await startQuorumServers(3, skip)
  const { locksmith, accept } = await createPartitioned(group, 2)
  startWaitsAtFirstReply()
  const error = await getRejection(locksmith.acquire('x', { waitMs: 1_500 }))
  expect(error.code).toBe('LOCK_UNAVAILABLE')
  expect(error.message).toMatch(/NOVOTE until \d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ: .*once all are reachable/)
  await accept()
  await (await locksmith.acquire('x', { waitMs: 10_000 })).release()
})

test('new servers wait for at most one lease', async ({ skip }) => {
  const group = await startQuorumServers(5, skip)
  const { locksmith } = await createPartitioned(group, 3, 4)
  const held = await acquireOnReachable(group, locksmith, [0, 1, 2])
  held.assertHeld()
  await held.release()
})

test('a new server that missed its admission votes if a peer recorded that all servers were new', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  const third = at(servers, 2)
  await (await createLocksmith().acquire('x')).release()
  const peers = String(await at(servers, 0).command('HGET', VOTER, 'peers')).split(' ')
  const runId = String(await until(() => third.command('HGET', VOTER, 'run')))
  // Restore the server's state from before its admission.
  await third.command('DEL', VOTER)
  await third.command('HSET', VOTER, 'blank', peers.find((peer) => peer.startsWith(runId)) as string)
  await at(servers, 1).kill()
  // The first server alone is not a majority.
  await (await createLocksmith().acquire('x', { waitMs: 10_000 })).release()
})

test('an added server does not vote until any lease that it may have lost has expired', async ({ skip }) => {
  const { servers, nodes, createLocksmith } = await startQuorumServers(4, skip)
  await (await createLocksmith({ nodes: nodes.slice(0, 3) }).acquire('x')).release()
  await (await createLocksmith().acquire('x')).release()
  const [[until, longest], [seconds]] = (await Promise.all([
    eventually(async () => {
      const record = (await at(servers, 3).command('HMGET', VOTER, 'until', 'longest')) as string[]
      expect(record).not.toContain(null)
      return record
    }),
    at(servers, 3).command('TIME'),
  ])) as [string[], string[]]
  expect(Number(until) - Number(seconds) * 1_000).toBeGreaterThan(Number(longest) - 10_000)
})
