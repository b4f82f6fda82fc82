// Q4: a review shortens the quarantine of a server to the leases that are still held. The servers' date moves, and the test runs the
// reviews on a fake clock, so that it knows when one has ended.

import { describe, expect, onTestFinished, test } from 'vitest'
import { BareRedis } from '../../../../scripts/servers/bare-redis.mjs'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import type { Locksmith } from '../../../../src/index.js'
import { createRateLimiter } from '../../../../src/rate-limit/index.js'
import { QuarantineReviewer } from '../../../../src/store/redis/quorum/quarantine-reviewer.js'
import type { QuorumNode } from '../../../../src/store/redis/quorum/quorum-node.js'
import { FakeClock } from '../../../../src/testing/fake-clock.js'
import { useMachineClocks } from '../../../support/processes/machine-clocks.js'
import { requireRelease, V3_5_3 } from '../../../support/released.js'
import { ACL_RULES, getExtraPermissions } from '../../../support/servers/acl-rules.js'
import { startQuorumServers } from '../../../support/servers/quorum.js'
import { until } from '../../../support/util/until.js'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const FIRST_REVIEW_MS = 32_000
const PREFIX = '__halocksmith:'
const VOTER_KEY = `${PREFIX}voter`
const clocks = useMachineClocks()

type Send = (args: string[]) => Promise<unknown>
/** Stands between a reviewer and the server with this index. */
type Interceptor = (args: string[], index: number, send: Send) => Promise<unknown>

/** Starts three servers on which a lease of an hour has been used and released. */
async function setUp(skip: (reason: string) => never) {
  const { servers, nodes, createLocksmith } = await startQuorumServers(3, skip, clocks.env)
  const [first, second, third] = servers as [RedisServer, RedisServer, RedisServer]
  let offsetMs = 0

  function advance(byMs: number): void {
    offsetMs += byMs
    clocks.set({ wall: offsetMs })
  }

  async function use(work: (locksmith: Locksmith) => Promise<unknown>): Promise<void> {
    await using locksmith = createLocksmith({ onWarning() {} })
    await work(locksmith)
  }

  /** Restarts a server, and waits until a process has quarantined it. That process then exits. */
  async function restart(server: RedisServer, keepData = false): Promise<void> {
    await server.restart({ keepData })
    const runId = /run_id:(\w+)/.exec(await server.command('INFO', 'server'))?.[1]
    const isAdmitted = async () => (await server.command('HGET', VOTER_KEY, 'run')) === runId
    await use((locksmith) => until(() => locksmith.query({ name: 'any' }).then(isAdmitted, isAdmitted)))
  }

  /** Lets one process take its turn in the review of the first server. */
  async function takeTurn(intercept: Interceptor = (args, _, send) => send(args)): Promise<void> {
    const reviewed = servers.map((server, index) => {
      const command: Send = (args) => intercept(args, index, (sent) => server.command(...sent))
      return { label: `${server.port}`, store: { command } } as unknown as QuorumNode
    })
    const clock = new FakeClock()
    const reviewer = new QuarantineReviewer(reviewed, PREFIX, clock)
    reviewer.onQuarantined(reviewed[0] as QuorumNode, HOUR_MS)
    await until(() => clock.pending === 1)
    reviewer.close()
  }

  async function review(intercept?: Interceptor): Promise<void> {
    await takeTurn()
    advance(FIRST_REVIEW_MS)
    await takeTurn(intercept)
  }

  /** The rest of the first server's quarantine, in whole minutes. */
  async function readMinutes(): Promise<number> {
    const remainingMs = Number(await first.command('HGET', VOTER_KEY, 'until')) - Date.now() - offsetMs
    return Math.max(0, Math.ceil((remainingMs - 2_000) / MINUTE_MS))
  }

  await use(async (locksmith) => (await acquireCart(locksmith, HOUR_MS)).release())
  for (const server of servers) await until(async () => (await server.command('HEXISTS', `${PREFIX}{cart}`, 'used')) === 0)
  return { servers, nodes, first, second, third, createLocksmith, advance, use, restart, takeTurn, review, readMinutes }
}

const acquireCart = (locksmith: Locksmith, ttlMs: number) => locksmith.acquire('cart', { owner: 'run-1', ttlMs })

async function deleteLocks(server: RedisServer): Promise<void> {
  for (const key of await server.command('KEYS', `${PREFIX}{*`)) await server.command('DEL', key)
}

test('locking continues through a rolling restart after a long lease has ended', async ({ skip }) => {
  const { servers, nodes, createLocksmith, advance, restart } = await setUp(skip)
  for (const server of servers) {
    await restart(server)
    await using waiting = createLocksmith({ nodes, onWarning() {} })
    await until(() => waiting.query({ name: 'any' }).then(() => server.command('HEXISTS', VOTER_KEY, 'review')))
    advance(FIRST_REVIEW_MS)

    await using reviewing = createLocksmith({ nodes, onWarning() {} })
    const isVoting = async () => Number(await server.command('HGET', VOTER_KEY, 'until')) === 0
    await until(() => reviewing.query({ name: 'any' }).then(isVoting))
    await reviewing.using('invoice', { waitMs: 5_000 }, () => {})
  }
})

describe('a quarantine lasts for the rest of', () => {
  const ttlMs = 10 * MINUTE_MS
  const released = requireRelease(V3_5_3, '.').createLocksmith

  test.for<[string, (locksmith: Locksmith, nodes: string[]) => Promise<unknown>]>([
    ['a lock', (locksmith) => acquireCart(locksmith, ttlMs)],
    ['an extension', async (locksmith) => (await acquireCart(locksmith, 20_000)).extend(ttlMs)],
    ['a minHoldMs', (locksmith) => locksmith.using('cart', { minHoldMs: ttlMs }, () => {})],
    ['a permit', (locksmith) => createRateLimiter(locksmith, 'api', { maxCalls: 1, windowMs: ttlMs }).using(() => {})],
    [
      'the longer of two read locks',
      async (locksmith) => {
        await locksmith.readWriteLock('cart').read.acquire({ owner: 'run-1', ttlMs: 20_000 })
        await locksmith.readWriteLock('cart').read.acquire({ owner: 'run-2', ttlMs })
      },
    ],
    [
      'a lock of 3.5.3',
      async (_, nodes) => {
        await using locksmith = released({ nodes })
        await acquireCart(locksmith, ttlMs)
      },
    ],
  ])('%s that only one other server has', async ([, hold], { skip }) => {
    const { nodes, first, second, third, use, restart, review, readMinutes } = await setUp(skip)
    await third.kill()
    await use((locksmith) => hold(locksmith, nodes))
    await third.start()
    await restart(third)
    await third.command('HSET', VOTER_KEY, 'until', 0)
    await deleteLocks(third)
    await restart(first)
    await second.command('SET', `${PREFIX}{foreign}`, 'data')
    expect(await readMinutes()).toBe(60)

    await review()
    expect(await readMinutes()).toBe(10)
  })

  test('a lease whose request reaches the other server after the restart', async ({ skip }) => {
    const { first, third, advance, use, restart, takeTurn, readMinutes } = await setUp(skip)
    await restart(first)
    await takeTurn()
    advance(25_000)
    await takeTurn()
    expect(await readMinutes()).toBe(60)

    await use((locksmith) => acquireCart(locksmith, ttlMs))
    await deleteLocks(third)
    advance(7_000)
    await takeTurn()
    expect(await readMinutes()).toBe(10)
  })

  test("a released lock in the server's own snapshot", async ({ skip }) => {
    const { first, use, restart, review, readMinutes } = await setUp(skip)
    await use((locksmith) => acquireCart(locksmith, ttlMs))
    await until(() => first.command('HEXISTS', `${PREFIX}{cart}`, 'used'))
    await restart(first, true)
    await use((locksmith) => locksmith.forceRelease('cart'))
    await review()
    expect(await readMinutes()).toBe(10)
  })
})

test.for(['this version', '3.5.3'])('a quarantine by %s covers a minHoldMs that is longer than every lease', async (version, { skip }) => {
  const { nodes, first, createLocksmith, use, review, readMinutes } = await setUp(skip)
  await use((locksmith) => locksmith.using('cart', { minHoldMs: 3 * HOUR_MS }, () => {}))
  await first.restart()
  {
    const create = version === '3.5.3' ? requireRelease(V3_5_3, '.').createLocksmith : createLocksmith
    await using locksmith = create({ nodes, onWarning() {} })
    await until(() => locksmith.query({ name: 'any' }).then(() => first.command('HEXISTS', VOTER_KEY, 'until')))
  }
  expect(await readMinutes()).toBe(180)

  await review()
  expect(await readMinutes()).toBe(180)
})

test('a later review ends a quarantine once its lock has been released', async ({ skip }) => {
  const { first, use, restart, review, readMinutes } = await setUp(skip)
  await use((locksmith) => acquireCart(locksmith, HOUR_MS))
  await restart(first)
  await review()
  expect(await readMinutes()).toBe(60)

  await use((locksmith) => locksmith.forceRelease('cart'))
  await review()
  expect(await readMinutes()).toBe(0)
})

describe('a review changes nothing', () => {
  test('while another server is quarantined', async ({ skip }) => {
    const { first, second, restart, review, readMinutes } = await setUp(skip)
    await restart(first)
    await restart(second)
    await review()
    expect(await readMinutes()).toBe(60)
  })

  test.for([
    ['another server', 1],
    ['the quarantined server', 0],
  ] as const)('if %s loses its data during the scan', async ([, lostIndex], { skip }) => {
    const { servers, first, restart, review, readMinutes } = await setUp(skip)
    await restart(first)
    await review(async (args, index, send) => {
      if (args[0] === 'SCAN' && index === lostIndex) await restart(servers[index] as RedisServer)
      return send(args)
    })
    expect(await readMinutes()).toBe(60)
  })
})

test.for([
  ['the documented permissions', [], 0],
  ['no permission for SCAN', ['-scan'], 60],
] as const)('a review by a user with %s', async ([, rules, minutes], { skip }) => {
  const { servers, first, restart, review, readMinutes } = await setUp(skip)
  await restart(first)
  const clients: BareRedis[] = []
  onTestFinished(() => {
    for (const client of clients) client.close()
  })
  for (const server of servers) {
    await server.command('ACL', 'SETUSER', 'locks', 'on', '>secret', ...ACL_RULES, ...getExtraPermissions('Quorum'), ...rules)
    const client = await BareRedis.connect({ port: server.port })
    clients.push(client)
    await client.command('AUTH', 'locks', 'secret')
  }
  await review((args, index) => (clients[index] as BareRedis).command(...args))
  expect(await readMinutes()).toBe(minutes)
})

test.for([2_000, 20_000])('ten processes scan %i keys once, with at most two requests for 400 keys', async (keyCount, { skip }) => {
  const { first, second, advance, restart, takeTurn, readMinutes } = await setUp(skip)
  await restart(first)
  await second.command('EVAL', `for i = 1, ${keyCount} do redis.call('HSET', '${PREFIX}{' .. i .. '}', 'token', 1) end`, 0)
  await takeTurn()
  advance(FIRST_REVIEW_MS)

  const requests: string[][] = []
  const record: Interceptor = (args, index, send) => {
    if (index === 1) requests.push(args)
    return send(args)
  }
  await Promise.all(Array.from({ length: 10 }, () => takeTurn(record)))
  expect(requests.filter(([command, cursor]) => command === 'SCAN' && cursor === '0')).toHaveLength(1)
  expect(requests.length).toBeLessThanOrEqual(4 + (2 * keyCount) / 400)
  expect(await readMinutes()).toBe(0)
})
