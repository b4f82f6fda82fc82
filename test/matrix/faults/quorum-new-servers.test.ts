import { describe, expect, test } from 'vitest'
import type { RedisServer } from '../../../scripts/redis-server.mjs'
import type { Locksmith } from '../../../src/index.js'
import { errorOf } from '../../support/locksmiths.js'
import { spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { FIRST, moduleOf } from '../../support/released.js'
import { type Independents, startIndependents } from '../../support/servers/independents.js'
import { eventually, until } from '../../support/util/until.js'

/** Q8: servers without memory, of which some were never reached, and some have lost theirs: from outside both look the same. */

const VOTER = '__halocksmith:voter'
const AS_LONG_AS_LEASES_MS = 31_000

type Loss = (server: RedisServer) => Promise<unknown>
const RESTART: Loss = async (server) => {
  await server.kill()
  await server.start()
}
const FLUSH: Loss = (server) => server.command('FLUSHALL')

const at = <T>(all: readonly T[], index: number): T => all[index] as T

/** A locksmith that can't reach some of the servers; and what mends that. */
async function without(group: Independents, ...away: readonly number[]) {
  const { proxies, nodes } = await group.proxied()
  for (const index of away) at(proxies, index).refuse()
  const locksmith = group.make({ nodes })
  return { locksmith, accept: () => Promise.all(away.map((index) => at(proxies, index).accept())) }
}

/** Lets a server believe that it has been known to be without memory for as long as a lease lasts. */
async function letTimePass(server: RedisServer): Promise<void> {
  const [run = '', sinceUs] = String(await until(() => server.command('HGET', VOTER, 'blank'))).split('-')
  await server.command('HSET', VOTER, 'blank', `${run}-${Number(sinceUs) - AS_LONG_AS_LEASES_MS * 1_000}`)
}

/** The first that ever locks there, where some servers can't be reached. */
async function lockAmongFew(group: Independents, locksmith: Locksmith, reached: readonly number[]) {
  const locking = locksmith.acquire('x', { autoExtend: false })
  for (const index of reached) await letTimePass(at(group.servers, index))
  return locking
}

async function expectNone(locksmith: Locksmith): Promise<void> {
  const error = await errorOf(locksmith.acquire('x', { waitMs: 1_500 }))
  expect(error.code).toMatch(/^LOCK_(TIMEOUT|UNAVAILABLE)$/)
}

test.for([
  ['one of three is restarted, one was never reached', { count: 3, unreached: [2], lost: [1], loss: RESTART }],
  ['one of three is emptied, one was never reached', { count: 3, unreached: [2], lost: [1], loss: FLUSH }],
  ['two of five are restarted, two were never reached', { count: 5, unreached: [3, 4], lost: [1, 2], loss: RESTART }],
] as const)('a lock that is held is granted to nobody else, whatever they can reach: %s', async ([, given], { skip }) => {
  const { count, unreached, lost, loss } = given
  const group = await startIndependents(count, skip)
  const reached = Array.from(group.servers.keys()).filter((i) => !(unreached as readonly number[]).includes(i))
  const holder = await without(group, ...unreached)
  const held = await lockAmongFew(group, holder.locksmith, reached)
  for (const index of lost) await loss(at(group.servers, index))
  await expectNone(group.make())
  // All that this one can reach are without memory.
  const remembering = reached.filter((i) => !(lost as readonly number[]).includes(i))
  await expectNone((await without(group, ...remembering)).locksmith)
  held.assertHeld()
})

test('a holder sees that one has forgotten, and says so to those that know fewer servers', async ({ skip }) => {
  const group = await startIndependents(3, skip)
  const [, second] = group.servers as [RedisServer, RedisServer]
  const holder = await without(group, 2)
  const held = await lockAmongFew(group, holder.locksmith, [0, 1])
  await RESTART(second)
  await until(() => second.command('HGET', VOTER, 'until'), { what: 'it is told that it must not vote' })
  await expectNone(group.make({ nodes: group.nodes.slice(1) }))
  held.assertHeld()
})

describe('during an upgrade', () => {
  useWorkers()
  /** A process of the released version, which takes a majority without memory for new servers. */
  const released = (nodes: readonly string[]) => spawnLockWorker({ locksmith: { nodes }, module: moduleOf(FIRST) })

  test('a released version gets no lock that this one holds, once the holder has seen the loss', async ({ skip }) => {
    const group = await startIndependents(3, skip)
    const [, second] = group.servers as [RedisServer, RedisServer]
    const other = await released(group.nodes)
    const held = await lockAmongFew(group, (await without(group, 2)).locksmith, [0, 1])
    await RESTART(second)
    await until(() => second.command('HGET', VOTER, 'until'), { what: 'it is told that it must not vote' })
    await expect(other.acquire({ name: 'x', options: { waitMs: 1_500 } })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    held.assertHeld()
  })

  test('this version does not get what a released process holds', async ({ skip }) => {
    const group = await startIndependents(3, skip)
    const { proxies, nodes } = await group.proxied()
    proxies[2]?.refuse()
    const holder = await released(nodes)
    const { handle } = await holder.acquire({ name: 'x' })
    await RESTART(at(group.servers, 1))
    await expectNone(group.make())
    expect(await holder.look(handle)).toMatchObject({ held: true })
  })
})

test('new servers vote at once if all can be asked, whoever comes first', async ({ skip }) => {
  const { make } = await startIndependents(5, skip)
  // A server that may not vote yet waits for the 30 s of a lease.
  const locks = Array.from({ length: 5 }, () => make().using('first', { waitMs: 20_000 }, (lock) => lock.fencingToken))
  expect(new Set(await Promise.all(locks)).size).toBe(5)
})

test('new servers wait for one that can not be reached, and say so', async ({ skip }) => {
  const group = await startIndependents(3, skip)
  const { locksmith, accept } = await without(group, 2)
  const error = await errorOf(locksmith.acquire('x', { waitMs: 1_500 }))
  expect(error.code).toBe('LOCK_UNAVAILABLE')
  expect(error.message).toMatch(/NOVOTE until \d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ: .*as soon as all can be asked/)
  await accept()
  await (await locksmith.acquire('x', { waitMs: 10_000 })).release()
})

test('new servers wait no longer than a lease lasts', async ({ skip }) => {
  const group = await startIndependents(5, skip)
  const { locksmith } = await without(group, 3, 4)
  const held = await lockAmongFew(group, locksmith, [0, 1, 2])
  held.assertHeld()
  await held.release()
})

test('a new server votes when another knows that all were, though nobody got to tell it', async ({ skip }) => {
  const { servers, make } = await startIndependents(3, skip)
  const third = at(servers, 2)
  await (await make().acquire('x')).release()
  const peers = String(await at(servers, 0).command('HGET', VOTER, 'peers')).split(' ')
  const run = String(await until(() => third.command('HGET', VOTER, 'run')))
  // As it was before it heard.
  await third.command('DEL', VOTER)
  await third.command('HSET', VOTER, 'blank', peers.find((note) => note.startsWith(run)) as string)
  await at(servers, 1).kill()
  // The first alone is no majority.
  await (await make().acquire('x', { waitMs: 10_000 })).release()
})

test('a server that is added does not vote until the leases are over that it may have forgotten', async ({ skip }) => {
  const { servers, nodes, make } = await startIndependents(4, skip)
  await (await make({ nodes: nodes.slice(0, 3) }).acquire('x')).release()
  await (await make().acquire('x')).release()
  const [[until, longest], [seconds]] = (await Promise.all([
    eventually(async () => {
      const mark = (await at(servers, 3).command('HMGET', VOTER, 'until', 'longest')) as string[]
      expect(mark).not.toContain(null)
      return mark
    }),
    at(servers, 3).command('TIME'),
  ])) as [string[], string[]]
  expect(Number(until) - Number(seconds) * 1_000).toBeGreaterThan(Number(longest) - 10_000)
})
