/** A server of a quorum misses a grant, an extension or a release. The next failure, of another server, must not matter. */

import { describe, expect, test } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import type { HeldLock, Locksmith } from '../../../../src/index.js'
import { skipAhead } from '../../../support/real-clocks.js'
import type { ProxiedCommand, RedisProxy } from '../../../support/servers/proxy.js'
import { startQuorumServers } from '../../../support/servers/quorum.js'
import { until } from '../../../support/util/until.js'

const HOUR_MS = 3_600_000
const CART = { name: 'cart', owner: 'run-1' }
const LONG = { owner: CART.owner, ttlMs: HOUR_MS }
const SHORT = { owner: CART.owner, ttlMs: 20_000 }
const DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always']
const YIELD_REQUEST = / A (\S+ ){7}[23]:/

type Three<T> = [T, T, T]

async function setUp(skip: (reason: string) => never) {
  const quorum = await startQuorumServers(3, skip)
  const servers = quorum.servers as Three<RedisServer>
  await Promise.all(servers.map((server) => server.restart({ args: DURABLE })))

  async function open(nodes = quorum.nodes): Promise<Locksmith> {
    const locksmith = quorum.createLocksmith({ nodes, onWarning() {} })
    await locksmith.using('start', () => {})
    // The lock needs only a majority. A server that is killed before its admission would be quarantined when it returns.
    for (const server of servers) await until(() => !server.alive || server.command('HEXISTS', '__halocksmith:voter', 'run'))
    return locksmith
  }
  const openServer = ({ host, port }: RedisServer) => quorum.createLocksmith({ nodes: [`${host}:${port}`], onWarning() {} })
  async function readVote(server: RedisServer) {
    await using locksmith = openServer(server)
    return (await locksmith.query({ name: 'cart' })).held[0]
  }
  const untilLongVote = (server: RedisServer) =>
    until(async () => ((await readVote(server))?.expiresInMs ?? 0) > HOUR_MS / 2, { intervalMs: 20 })
  const untilNoVote = (server: RedisServer) => until(async () => (await readVote(server)) === undefined, { intervalMs: 20 })

  /** Skips ahead from one verification of an owner's lock to the next, until `done` has resolved. */
  async function verifyUntil(done: Promise<unknown>): Promise<void> {
    let isDone = false
    await Promise.all([
      done.finally(() => (isDone = true)),
      until(() => skipAhead(500).then(() => isDone), { intervalMs: 50, timeoutMs: 10_000 }),
    ])
  }

  /** The first server votes for the request, and is disconnected before it receives the yield. The other two then grant the lock. */
  async function acquireWithDroppedYield(acquire: (locksmith: Locksmith) => Promise<HeldLock>) {
    const { proxies, nodes } = await quorum.startProxies()
    const [first, proxy] = [await open(nodes), proxies[0] as RedisProxy]
    const blockers = await Promise.all(servers.slice(1).map((server) => openServer(server).acquire('cart')))
    const droppedYield = proxy.onCommand(YIELD_REQUEST, 'cut before')
    const acquiring = acquire(first)
    const late: ProxiedCommand = await droppedYield.hit()
    proxy.close()
    droppedYield.off()
    await Promise.all(blockers.map((blocker) => blocker.release()))
    return { first, proxy, late, lock: await acquiring }
  }
  return { quorum, servers, open, openServer, readVote, untilLongVote, untilNoVote, verifyUntil, acquireWithDroppedYield }
}

async function extended(acquiring: Promise<HeldLock>): Promise<HeldLock> {
  const lock = await acquiring
  await lock.extend(HOUR_MS)
  return lock
}

describe('a server that is down during a release', () => {
  const LOCKS: Record<string, (locksmith: Locksmith, earlier: Locksmith) => Promise<HeldLock>> = {
    'an idempotent lock': (locksmith) => locksmith.acquire('cart', { ...LONG, idempotent: true }),
    'an extended lock': (locksmith) => extended(locksmith.acquire('cart')),
    'the restored lock of an owner': (locksmith, earlier) => extended(earlier.acquire('cart', SHORT)).then(() => locksmith.restore(CART)),
    'a serialized lock': async (locksmith, earlier) => locksmith.restore((await extended(earlier.acquire('cart'))).serialize()),
  }

  test.for(Object.entries(LOCKS))('loses its vote for %s when it returns', async ([, acquire], { skip }) => {
    const { servers, open, untilLongVote, untilNoVote } = await setUp(skip)
    const earlier = await open()
    const lock = await acquire(await open(), earlier)
    await Promise.all(servers.map(untilLongVote))
    await earlier.close()
    await servers[0].kill('SIGKILL')
    expect(await lock.release()).toMatchObject({ released: true })
    for (let minutes = 0; minutes < 10; minutes++) await skipAhead(60_000)
    await servers[0].start()
    await untilNoVote(servers[0])
    await servers[1].kill('SIGKILL')
    await (await open()).using('cart', { waitMs: 5_000 }, () => {})
  })

  test('loses its vote through another handle, if the process that force-released the lock has exited', async ({ skip }) => {
    const { servers, open, untilLongVote, untilNoVote, verifyUntil } = await setUp(skip)
    const [operator, locksmith] = [await open(), await open()]
    const lock = await locksmith.acquire('cart', LONG)
    await Promise.all(servers.map(untilLongVote))
    await servers[0].kill('SIGKILL')
    expect(await operator.forceRelease('cart')).toBe(1)
    await operator.close()
    await verifyUntil(until(() => lock.state === 'lost'))
    await skipAhead(600_000)
    await servers[0].start()
    await untilNoVote(servers[0])
  })

  test('does not get a release that no majority has confirmed, long after another process has restored the lock', async ({ skip }) => {
    const { quorum, servers, open, readVote } = await setUp(skip)
    const { proxies, nodes } = await quorum.startProxies()
    const [cutOff, other] = [await open(nodes), await open()]
    const serialized = (await other.acquire('cart')).serialize()
    const lock = await cutOff.restore(serialized)
    for (const proxy of proxies) proxy.close()
    const releasing = lock.release()
    await extended(other.restore(serialized))
    for (const _ of ['the release', 'its last retries']) await skipAhead(60_000)
    expect(await releasing).toMatchObject({ released: false })
    await skipAhead(60_000)
    await Promise.all(proxies.map((proxy) => proxy.accept()))
    await cutOff.using('reconnected', () => skipAhead(1_000))
    await cutOff.query()
    expect(await Promise.all(servers.map(readVote))).not.toContain(undefined)
  })
})

describe('a lock that a bare majority has granted', () => {
  test.for([
    ['of an owner', LONG],
    ['of an idempotent request', { ...LONG, idempotent: true }],
    ['with a long lease', { ttlMs: HOUR_MS }],
  ] as const)('gets the remaining vote: a lock %s', async ([, options], { skip }) => {
    const { servers, open, openServer, untilLongVote } = await setUp(skip)
    const [locksmith, rival] = [await open(), openServer(servers[0])]
    const first = await rival.acquire('cart')
    const lock = (await locksmith.tryAcquire('cart', options)) as HeldLock
    await first.release()
    // The server's next token is now larger than the lock's.
    await (await rival.tryAcquire('cart'))?.release()
    await untilLongVote(servers[0])
    await servers[1].kill('SIGKILL')
    await lock.extend(HOUR_MS)
    if ('idempotent' in options) expect(await (await open()).restore(CART)).toMatchObject({ fencingToken: lock.fencingToken })
    expect(await lock.release()).toMatchObject({ released: true })
  })

  test.for(['acquire', 'extend'])('is copied to a server that was down during %s(), and released there', async (method, { skip }) => {
    const { servers, open, readVote, untilLongVote, untilNoVote } = await setUp(skip)
    const locksmith = await open()
    if (method === 'acquire') await servers[0].kill('SIGKILL')
    const lock = await locksmith.acquire('cart', { ...SHORT, ttlMs: 600_000 })
    if (method === 'extend') await until(() => readVote(servers[0])).then(() => servers[0].kill('SIGKILL'))
    await lock.extend(HOUR_MS)
    await servers[0].start()
    await untilLongVote(servers[0])
    expect((await readVote(servers[0]))?.expiresInMs).toBeLessThan(HOUR_MS + 5_000)
    await servers[1].kill('SIGKILL')
    const restored = await (await open()).restore(CART)
    expect([restored.fencingToken, restored.remainingMs > HOUR_MS / 2]).toEqual([lock.fencingToken, true])
    expect(await lock.release()).toMatchObject({ released: true })
    await untilNoVote(servers[0])
  })

  test('is copied to a server that returns, although nothing renews or verifies it', async ({ skip }) => {
    const { servers, open, untilLongVote } = await setUp(skip)
    const locksmith = await open()
    await servers[0].kill('SIGKILL')
    await locksmith.acquire('cart', { ttlMs: HOUR_MS })
    await skipAhead(1_000)
    await servers[0].start()
    await untilLongVote(servers[0])
  })

  test('is copied to a server that was still loading its data when it returned', async ({ skip }) => {
    const { servers, open, untilLongVote } = await setUp(skip)
    const locksmith = await open()
    await servers[0].command('EVAL', "for i = 1, 6000 do redis.call('SET', i, 1) end", '0')
    await servers[0].kill('SIGKILL')
    await locksmith.acquire('cart', { ttlMs: HOUR_MS })
    await skipAhead(1_000)
    await servers[0].restart({ keepData: true, args: [...DURABLE, '--key-load-delay', '300'] })
    const hasVote = () => servers[0].command('HEXISTS', '__halocksmith:{cart}', 'used').catch(() => 0)
    await until(() => locksmith.query({ name: 'other' }).then(hasVote), { intervalMs: 50, timeoutMs: 15_000 })
    await untilLongVote(servers[0])
  })

  test('is copied by a verification', async ({ skip }) => {
    const { servers, open, untilLongVote, verifyUntil } = await setUp(skip)
    const lock = await (await open()).acquire('cart', LONG)
    await untilLongVote(servers[0])
    await skipAhead(1_000)
    await servers[0].command('DEL', '__halocksmith:{cart}')
    await verifyUntil(untilLongVote(servers[0]))
    expect(lock.state).toBe('held')
  })

  test('is copied with the lease of an extension that overtakes the copy', async ({ skip }) => {
    const { servers, open, untilLongVote } = await setUp(skip)
    const earlier = await open()
    await servers[0].kill('SIGKILL')
    const serialized = (await earlier.acquire('cart')).serialize()
    await earlier.close()
    await servers[0].start()
    await extended((await open()).restore(serialized))
    await untilLongVote(servers[0])
  })

  test.for([30, 300])('costs a constant number of bytes for each of %i readers', async (count, { skip }) => {
    const { servers, open, openServer } = await setUp(skip)
    const { read } = (await open()).readWriteLock('cart')
    await servers[0].kill('SIGKILL')
    await Promise.all(Array.from({ length: count }, () => read.acquire({ ttlMs: HOUR_MS })))
    await skipAhead(1_000)
    await servers[1].command('CONFIG', 'RESETSTAT')
    await servers[0].start()
    const returned = openServer(servers[0])
    await until(async () => (await returned.query({ name: 'cart' })).held.length === count, { intervalMs: 50 })
    const [, bytes] = /total_net_output_bytes:(\d+)/.exec(String(await servers[1].command('INFO', 'stats'))) ?? []
    expect(Number(bytes) / count).toBeLessThan(1_000)
  })
})

test('a yielded vote that another process has extended is taken back neither by the late yield nor by its sender', async ({ skip }) => {
  const { servers, open, readVote, untilLongVote, acquireWithDroppedYield } = await setUp(skip)
  const { first, proxy, late, lock } = await acquireWithDroppedYield((locksmith) => locksmith.acquire('cart'))
  const serialized = lock.serialize()
  await servers[2].kill('SIGKILL')
  await extended((await open()).restore(serialized))
  await untilLongVote(servers[0])

  await servers[0].command(late.name, ...late.args)
  expect(await readVote(servers[0])).toBeDefined()
  // The tombstone expires.
  await servers[0].command('HDEL', '__halocksmith:{cart}', `${/ A (\S+) /.exec(late.args.join(' '))?.[1]}.yield`)
  await proxy.accept()
  await until(() => first.restore(serialized).catch(() => undefined), { intervalMs: 50 })
  await servers[0].command(late.name, ...late.args)
  expect((await readVote(servers[0]))?.expiresInMs).toBeGreaterThan(HOUR_MS / 2)
})

test("a reader's yielded vote counts again, although a later reader has a larger token on that server", async ({ skip }) => {
  const { servers, openServer, readVote, acquireWithDroppedYield } = await setUp(skip)
  const { first, proxy, late, lock } = await acquireWithDroppedYield((locksmith) => locksmith.readWriteLock('cart').read.acquire())
  await openServer(servers[0])
    .readWriteLock('cart')
    .read.using(() => {})
  // Without a majority of other servers, no copy can repair the vote.
  await servers[2].kill('SIGKILL')
  await proxy.accept()
  await until(() => first.query().catch(() => false), { intervalMs: 50 })
  await lock.extend(HOUR_MS)
  await servers[0].command(late.name, ...late.args)
  expect((await readVote(servers[0]))?.expiresInMs).toBeGreaterThan(HOUR_MS / 2)
  expect(lock.remainingMs).toBeGreaterThan(HOUR_MS / 2)
})

describe('a vote that was once yielded with a larger token', () => {
  async function acquireAndReconnect(skip: (reason: string) => never, acquire: (locksmith: Locksmith) => Promise<HeldLock>) {
    const { servers, openServer, readVote, untilLongVote, acquireWithDroppedYield } = await setUp(skip)
    // The other two servers issue the same token, or a reader would choose a new one.
    const nowMs = Date.now()
    for (const server of servers) {
      await openServer(server).using('cart', () => {})
      await server.command('HSET', '__halocksmith:{cart}', 'token', (nowMs + (server === servers[0] ? HOUR_MS : HOUR_MS / 2)) * 1_000)
    }
    const { first, proxy, late, lock } = await acquireWithDroppedYield(acquire)
    await proxy.accept()
    await untilLongVote(servers[0])
    const stopOtherServer = () => servers[2].kill('SIGKILL').then(() => until(() => first.query().catch(() => false), { intervalMs: 50 }))
    return { servers, readVote, first, proxy, late, lock, stopOtherServer }
  }

  test("survives the late yield as soon as restore() lowers a reader's token, and is extended with one request", async ({ skip }) => {
    const acquire = (locksmith: Locksmith) => locksmith.readWriteLock('cart').read.acquire(LONG)
    const { servers, readVote, first, proxy, late, lock, stopOtherServer } = await acquireAndReconnect(skip, acquire)
    // The copy raises the token.
    const yieldedToken = Number(/ [23]:(\d+)/.exec(late.args.join(' '))?.[1])
    await until(async () => ((await readVote(servers[0]))?.fencingToken ?? 0) > yieldedToken, { intervalMs: 20 })
    proxy.holdReplies()
    await first.restore(CART)
    await until(async () => (await readVote(servers[0]))?.fencingToken === lock.fencingToken)
    await servers[0].command(late.name, ...late.args)
    expect(await readVote(servers[0])).toMatchObject({ fencingToken: lock.fencingToken })

    proxy.releaseReplies()
    await stopOtherServer()
    const extensions = proxy.onCommand(new RegExp(` R \\S+ ${2 * HOUR_MS}\\b`), 'pass')
    await lock.extend(2 * HOUR_MS)
    expect(extensions.hits).toBe(1)
  })

  test('counts for restore() while another server is down', async ({ skip }) => {
    const { first, lock, stopOtherServer } = await acquireAndReconnect(skip, (locksmith) =>
      locksmith.acquire('cart', { ...LONG, idempotent: true }),
    )
    await stopOtherServer()
    expect(await first.restore(CART)).toMatchObject({ state: 'held', fencingToken: lock.fencingToken })
  })

  test('counts after a local handoff while another server is down', async ({ skip }) => {
    const acquire = (locksmith: Locksmith) => locksmith.acquire('cart', { ttlMs: HOUR_MS })
    const { first, lock, stopOtherServer } = await acquireAndReconnect(skip, acquire)
    await stopOtherServer()
    const waiting = acquire(first)
    await lock.release()
    const next = await waiting
    await next.extend(2 * HOUR_MS)
    expect([next.fencingToken, next.remainingMs > HOUR_MS]).toEqual([lock.fencingToken + 1, true])
  })
})
