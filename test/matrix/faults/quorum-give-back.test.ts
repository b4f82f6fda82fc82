import { describe, expect, test } from 'vitest'
import type { RedisServer } from '../../../scripts/redis-server.mjs'
import { waitersOf } from '../../support/locksmiths.js'
import { startIndependents } from '../../support/servers/independents.js'
import type { RedisProxy, SeenCommand } from '../../support/servers/proxy.js'
import { until } from '../../support/util/until.js'

/** Q1, Q5 and C2: what a claim gives back, or no longer wants, is lost by the network or kept for later. The first two were found by model/quorum.pml. */

/** As `yield` in store/redis/redis-store.ts writes it. */
const GIVES_BACK = / 2:\d+ /

test('a lost give-back is repeated: two claims with half of the servers each both get the lock', async ({ skip }) => {
  const group = await startIndependents(2, skip)
  const [near, far] = [await group.proxied(), await group.proxied()]
  const locksmiths = [group.make({ nodes: near.nodes }), group.make({ nodes: far.nodes })]
  for (const locksmith of locksmiths) await (await locksmith.acquire('warm')).release()
  // Each has the first word with a server of its own.
  const isGranted = async (server: RedisServer) => (await server.command('HGET', '__halocksmith:{split}', 'used')) !== null
  const split = until(async () => (await Promise.all(group.servers.map(isGranted))).every(Boolean), { what: 'both servers have granted' })
  for (const proxy of [near.proxies[1], far.proxies[0]]) proxy?.onCommand(/ A \S+ /, () => split.then(() => 'pass' as const), { times: 1 })
  const lost = [near.proxies[0], far.proxies[1]].map((proxy) => proxy?.onCommand(GIVES_BACK, 'cut before', { times: 1 }))
  const tokens = locksmiths.map((locksmith) => locksmith.using('split', { waitMs: 15_000 }, async ({ fencingToken }) => fencingToken))
  expect(new Set(await Promise.all(tokens)).size).toBe(2)
  expect(lost.some((rule) => rule?.hits === 1)).toBe(true)
})

test('a give-back that comes late takes nothing from a lock that has been renewed since', async ({ skip }) => {
  const group = await startIndependents(3, skip)
  const { proxies, nodes } = await group.proxied()
  const [first] = group.servers as [RedisServer]
  const [claimant, other] = [group.make({ nodes }), group.make()]
  for (const locksmith of [claimant, other]) await (await locksmith.acquire('warm')).release()

  // It gets the first server only, gives that back, and the request stays on the way.
  const ghosts = await Promise.all(group.nodes.slice(1).map((node) => group.make({ nodes: [node] }).acquire('k')))
  const kept = proxies[0]?.onCommand(GIVES_BACK, 'cut before')
  const waiting = claimant.acquire('k', { waitMs: 10_000, ttlMs: 20_000 })
  const late = (await kept?.hit()) as SeenCommand
  await waitersOf(other, 'k')
  for (const ghost of ghosts) await ghost.release()
  const held = await waiting
  kept?.off()
  const [, id] = / A (\S+) /.exec(late.args.join(' ')) as unknown as [string, string]
  const counts = async () => (await first.command('HEXISTS', '__halocksmith:{k}', id)) === 1
  const renewals = proxies[0]?.onCommand(/ R \S+ /, 'pass')
  const isRenewed = async () => {
    await held.extend()
    return (renewals?.hits ?? 0) >= 3 && (await counts())
  }
  await until(isRenewed, { what: 'the first server has the lock too', timeoutMs: 10_000 })

  // Somebody waits who goes first wherever it comes free. With one more server that is lost to the holder, there would be two.
  const next = other.acquire('k', { priority: 1 })
  await waiterOn(first)
  await first.command(late.name, ...late.args)
  expect([await counts(), held.state]).toEqual([true, 'held'])
  await held.release()
  await (await next).release()
})

describe('a request that is under way while its claim is granted is refused when it comes late', () => {
  test('after it failed, and its claimant had released', async ({ skip }) => {
    const { lock, breakOff, comesLate } = await grantedMeanwhile(skip)
    await lock.release()
    breakOff()
    await comesLate()
  })

  test('after another process has released, for which the lock was written down', async ({ skip }) => {
    const { lock, other, comesLate } = await grantedMeanwhile(skip)
    const restored = await other.restore(lock.serialize())
    expect(await restored.release()).toEqual({ released: true })
    await comesLate()
  })
})

/** A lock that was granted by all of three servers, while a request that showed life is still on its way to the first. */
async function grantedMeanwhile(skip: (reason: string) => never) {
  const group = await startIndependents(3, skip)
  const { proxies, nodes } = await group.proxied()
  const [proxy, first] = [proxies[0] as RedisProxy, group.servers[0] as RedisServer]
  const [claimant, other] = [group.make({ nodes }), group.make()]
  const held = await other.acquire('k')
  const waiting = claimant.acquire('k', { waitMs: 10_000 })
  await waiterOn(first)

  let breakOff = () => {}
  const broken = new Promise<'cut before'>((resolve) => {
    breakOff = () => resolve('cut before')
  })
  const late = await proxy.onCommand(/ A \S+ x /, () => broken, { times: 1 }).hit()
  const pushes = proxy.pushes.seen
  await held.release()
  const lock = await waiting
  await until(() => proxy.pushes.seen > pushes, { what: 'the first server tells of its grant too' })
  await (await claimant.acquire('meanwhile')).release()

  const [, id] = / A (\S+) /.exec(late.args.join(' ')) as unknown as [string, string]
  const comesLate = async () => {
    const record = async () => String(await first.command('HGET', '__halocksmith:{k}', id))
    await until(async () => (await record()).startsWith('w'), { what: 'the claim is withdrawn on the first server' })
    await first.command(late.name, ...late.args)
    expect(await first.command('HGET', '__halocksmith:{k}', 'used')).toBeNull()
  }
  return { lock, other, breakOff, comesLate }
}

/** A majority may have the claim before this one has. */
function waiterOn(server: RedisServer): Promise<unknown> {
  return until(async () => (await server.command('ZCARD', '__halocksmith:{k}:queue')) === 1, { what: 'a waiter on this server' })
}
