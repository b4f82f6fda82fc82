import { describe, expect, test } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import { waitForWaiters } from '../../../support/locksmiths.js'
import type { ProxiedCommand, RedisProxy } from '../../../support/servers/proxy.js'
import { startQuorumServers } from '../../../support/servers/quorum.js'
import { until } from '../../../support/util/until.js'

/**
 * Q1, Q5 and C2: the network loses or delays a request that yields a partial grant, or a request that is no longer needed. model/quorum.pml
 * found the first two cases.
 */

/** Matches the request that `yield` in store/redis/redis-store.ts sends. */
const YIELD_REQUEST = / 2:\d+:\d+ /

test('retries a lost yield: two claims that split the vote both acquire the lock', async ({ skip }) => {
  const group = await startQuorumServers(2, skip)
  const [near, far] = [await group.startProxies(), await group.startProxies()]
  const locksmiths = [group.createLocksmith({ nodes: near.nodes }), group.createLocksmith({ nodes: far.nodes })]
  for (const locksmith of locksmiths) await (await locksmith.acquire('warm')).release()
  // Each claim reaches a different server first.
  const isGranted = async (server: RedisServer) => (await server.command('HGET', '__halocksmith:{split}', 'used')) !== null
  const split = until(async () => (await Promise.all(group.servers.map(isGranted))).every(Boolean), {
    description: 'both servers have granted',
  })
  for (const proxy of [near.proxies[1], far.proxies[0]]) proxy?.onCommand(/ A \S+ /, () => split.then(() => 'pass' as const), { times: 1 })
  const lost = [near.proxies[0], far.proxies[1]].map((proxy) => proxy?.onCommand(YIELD_REQUEST, 'cut before', { times: 1 }))
  const tokens = locksmiths.map((locksmith) => locksmith.using('split', { waitMs: 15_000 }, async ({ fencingToken }) => fencingToken))
  expect(new Set(await Promise.all(tokens)).size).toBe(2)
  expect(lost.some((rule) => rule?.hits === 1)).toBe(true)
})

test('a late yield does not affect a lock that has been renewed since', async ({ skip }) => {
  const group = await startQuorumServers(3, skip)
  const { proxies, nodes } = await group.startProxies()
  const [first] = group.servers as [RedisServer]
  const [claimant, other] = [group.createLocksmith({ nodes }), group.createLocksmith()]
  for (const locksmith of [claimant, other]) await (await locksmith.acquire('warm')).release()

  // The claim is granted by the first server only and yields that grant, but the request does not arrive yet.
  const blockers = await Promise.all(group.nodes.slice(1).map((node) => group.createLocksmith({ nodes: [node] }).acquire('k')))
  const droppedYield = proxies[0]?.onCommand(YIELD_REQUEST, 'cut before')
  const waiting = claimant.acquire('k', { waitMs: 10_000, ttlMs: 20_000 })
  const late = (await droppedYield?.hit()) as ProxiedCommand
  await waitForWaiters(other, 'k')
  for (const blocker of blockers) await blocker.release()
  const held = await waiting
  droppedYield?.off()
  const [, id] = / A (\S+) /.exec(late.args.join(' ')) as unknown as [string, string]
  const isGrantedByFirst = async () => (await first.command('HEXISTS', '__halocksmith:{k}', id)) === 1
  const renewals = proxies[0]?.onCommand(/ R \S+ /, 'pass')
  const isRenewed = async () => {
    await held.extend()
    return (renewals?.hits ?? 0) >= 3 && (await isGrantedByFirst())
  }
  await until(isRenewed, { description: 'the first server has granted the lock too', timeoutMs: 10_000 })

  // A higher-priority waiter takes any server that becomes free. If the holder then lost one more server, there would be two holders.
  const next = other.acquire('k', { priority: 1 })
  await waitForWaiter(first)
  await first.command(late.name, ...late.args)
  expect([await isGrantedByFirst(), held.state]).toEqual([true, 'held'])
  await held.release()
  await (await next).release()
})

describe('a request that was in flight when its claim was granted is rejected if it arrives late', () => {
  test('after the request failed and the holder released the lock', async ({ skip }) => {
    const { lock, cutConnection, expectLateRequestRejected } = await acquireWithRequestInFlight(skip)
    await lock.release()
    cutConnection()
    await expectLateRequestRejected()
  })

  test('after another process restored and released the lock', async ({ skip }) => {
    const { lock, other, expectLateRequestRejected } = await acquireWithRequestInFlight(skip)
    const restored = await other.restore(lock.serialize())
    expect(await restored.release()).toEqual({ released: true })
    await expectLateRequestRejected()
  })
})

/** Acquires a lock on all three servers while one of the waiter's polls is still in flight to the first. */
async function acquireWithRequestInFlight(skip: (reason: string) => never) {
  const group = await startQuorumServers(3, skip)
  const { proxies, nodes } = await group.startProxies()
  const [proxy, first] = [proxies[0] as RedisProxy, group.servers[0] as RedisServer]
  const [claimant, other] = [group.createLocksmith({ nodes }), group.createLocksmith()]
  const held = await other.acquire('k')
  const waiting = claimant.acquire('k', { waitMs: 10_000 })
  await waitForWaiter(first)

  let cutConnection = () => {}
  const cut = new Promise<'cut before'>((resolve) => {
    cutConnection = () => resolve('cut before')
  })
  const late = await proxy.onCommand(/ A \S+ x /, () => cut, { times: 1 }).hit()
  const pushes = proxy.pushes.seen
  await held.release()
  const lock = await waiting
  await until(() => proxy.pushes.seen > pushes, { description: 'the first server sends its grant notification too' })
  await (await claimant.acquire('meanwhile')).release()

  const [, id] = / A (\S+) /.exec(late.args.join(' ')) as unknown as [string, string]
  const expectLateRequestRejected = async () => {
    const record = async () => String(await first.command('HGET', '__halocksmith:{k}', id))
    await until(async () => (await record()).startsWith('w'), { description: 'the claim has a tombstone on the first server' })
    await first.command(late.name, ...late.args)
    expect(await first.command('HGET', '__halocksmith:{k}', 'used')).toBeNull()
  }
  return { lock, other, cutConnection, expectLateRequestRejected }
}

/** Waits for a waiter on this server, which a claim may reach later than the majority. */
function waitForWaiter(server: RedisServer): Promise<unknown> {
  return until(async () => (await server.command('ZCARD', '__halocksmith:{k}:queue')) === 1, {
    description: 'a waiter is queued on this server',
  })
}
