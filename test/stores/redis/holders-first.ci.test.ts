// Overload delays waiters, and takes no lock from its holder. A proxy records the order in which operations reach the server.

import { describe, expect, onTestFinished, test } from 'vitest'
import { BuiltinClient } from '../../../src/store/redis/clients/builtin/client.js'
import { voterKey } from '../../../src/store/redis/protocol/keys.js'
import { QuorumStore } from '../../../src/store/redis/quorum/quorum-store.js'
import { RedisStore } from '../../../src/store/redis/redis-store.js'
import type { ClaimRequest, LockStore } from '../../../src/store/store.js'
import { type RedisProxy, startProxy } from '../../support/servers/proxy.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { useRedis } from '../../support/servers/redis.js'
import { useReplicaSet } from '../../support/servers/replicas.js'
import { until } from '../../support/util/until.js'

const TTL_MS = 30_000
const BATCH_LIMIT = 128
const MAX_IN_FLIGHT = 4_096
/** More operations than can be in flight. */
const BURST_SIZE = 5_000

const redis = useRedis()
const replicas = useReplicaSet({ replicas: 1, shared: true })
let prefixCount = 0

interface Setup {
  readonly store: LockStore
  /** For each server, the name and the opcode of each operation that it has received since the setup, such as `mine R`. */
  readonly received: string[][]
  /** Acquires a lock, whose name is also the end of its ID. */
  claim(name: string, overrides?: Partial<ClaimRequest>): Promise<unknown>
}

const connect = ({ host, port }: RedisProxy) => new BuiltinClient({ options: { socket: { host, port } }, label: `${host}:${port}` })

function recordOperations(proxy: RedisProxy, prefix: string): string[] {
  const received: string[] = []
  proxy.onCommand(/^EVAL/, ({ args }) => {
    const [, keyCount, ...rest] = args
    // A quorum grants a lock before it has admitted its slowest node, so calls for the voter record can follow the setup.
    if (rest[0] === voterKey(prefix)) return 'pass'
    // On a quorum, a timestamp precedes the opcode.
    const opcodes = rest.slice(Number(keyCount), -1).map((text) => /[A-Z]/.exec(text)?.[0])
    for (const [index, opcode] of opcodes.entries()) received.push(`${/\{(.*)\}/.exec(rest[index] as string)?.[1]} ${opcode}`)
    return 'pass'
  })
  return received
}

/** Opens a store that holds the lock `mine`. */
async function setUp(proxies: RedisProxy[], open: (prefix: string) => LockStore, minReplicas?: number): Promise<Setup> {
  const prefix = `p${++prefixCount}:`
  const store = open(prefix)
  onTestFinished(() => store.close())
  const defaults = { mode: 'exclusive', permits: 1, limit: 0, ttlMs: TTL_MS, priority: 0, ticket: 0, queue: false, info: '' } as const
  const claim: Setup['claim'] = (name, overrides) => store.acquire({ ...defaults, name, id: `s.${name}`, minReplicas, ...overrides })
  // Several names at once make the store find out that they can share a call.
  await Promise.all([claim('first'), claim('second')])
  expect(await claim('mine')).toMatchObject({ status: 'granted' })
  return { store, claim, received: proxies.map((proxy) => recordOperations(proxy, prefix)) }
}

async function setUpSingle(protocol?: 'setnx'): Promise<Setup> {
  const proxy = await startProxy(redis)
  return setUp([proxy], (prefix) => new RedisStore({ client: connect(proxy), prefix, protocol }))
}

/** @param isSharded each call then has one name, as on a Cluster */
async function setUpReplicated(isSharded = false): Promise<Setup> {
  const proxy = await startProxy(await replicas.set.whenPrimary())
  const client = connect(proxy)
  if (isSharded) Object.defineProperty(client, 'isShardingProxy', { value: true })
  return setUp([proxy], (prefix) => new RedisStore({ client, prefix }), 1)
}

async function setUpQuorum(skip: (reason: string) => never): Promise<Setup> {
  const { proxies } = await (await startQuorumServers(3, skip)).startProxies()
  const nodes = proxies.map((proxy) => ({ client: connect(proxy), label: proxy.url }))
  return setUp(proxies, (prefix) => new QuorumStore({ nodes, prefix }))
}

/** Starts operations on separate names, and resolves once the first of them are in flight. Closing the store ends the rest. */
function startBurst(count: number, start: (name: string) => Promise<unknown>): Promise<void> {
  for (let i = 0; i < count; i++) start(`n${i}`).catch(() => {})
  return new Promise((resolve) => process.nextTick(resolve))
}

/** Resolves to the largest number of operations that any server has received before this one. */
async function countBefore({ received }: Setup, operation: string): Promise<number> {
  await until(() => received.every((operations) => operations.includes(operation)))
  return Math.max(...received.map((operations) => operations.indexOf(operation)))
}

describe.each([
  { topology: 'a single server', open: () => setUpSingle(), inFlightCount: MAX_IN_FLIGHT },
  { topology: 'the setnx protocol', open: () => setUpSingle('setnx'), inFlightCount: MAX_IN_FLIGHT },
  { topology: 'a quorum', open: setUpQuorum, inFlightCount: MAX_IN_FLIGHT },
  { topology: 'minReplicas', open: () => setUpReplicated(), inFlightCount: BATCH_LIMIT, minReplicas: 1 },
  { topology: 'minReplicas and one name per call', open: () => setUpReplicated(true), inFlightCount: 1, minReplicas: 1 },
])('with $topology', ({ open, inFlightCount, minReplicas }) => {
  test.for([BURST_SIZE, 10 * BURST_SIZE])('a renewal behind %i waiters waits only for those in flight', async (count, { skip }) => {
    const setup = await open(skip)
    await startBurst(count, setup.claim)
    expect(await setup.store.renew('mine', 's.mine', TTL_MS, undefined, minReplicas)).toMatchObject({ status: 'held' })
    expect(await countBefore(setup, 'mine R')).toBeLessThanOrEqual(inFlightCount)
  })

  test('a release overtakes the withdrawals of waiters', async ({ skip }) => {
    const setup = await open(skip)
    await startBurst(BURST_SIZE, (name) => setup.store.release(name, `s.${name}`, { withdraw: true }))
    expect(await setup.store.release('mine', 's.mine')).toEqual({ status: 'released' })
    expect(await countBefore(setup, 'mine L')).toBeLessThanOrEqual(MAX_IN_FLIGHT)
  })

  test('a release takes an earlier request for its lock along', async ({ skip }) => {
    const setup = await open(skip)
    await startBurst(BURST_SIZE, setup.claim)
    const replies = await Promise.all([setup.claim('mine', { id: 's.other' }), setup.store.release('mine', 's.mine')])
    expect(replies).toEqual([{ status: 'busy' }, { status: 'released' }])
    expect(await countBefore(setup, 'mine L')).toBeLessThanOrEqual(inFlightCount + 1)
  })

  test('a renewal behind earlier requests for its lock goes before the renewals that follow it', async ({ skip }) => {
    const setup = await open(skip)
    const renew = (name: string) => setup.store.renew(name, `s.${name}`, TTL_MS, undefined, minReplicas)
    await startBurst(BURST_SIZE, setup.claim)
    const earlier = ['s.other', 's.another'].map((id) => setup.claim('mine', { id }))
    const renewal = renew('mine')
    await startBurst(BURST_SIZE, (name) => renew(`later ${name}`))
    expect(await Promise.all([...earlier, renewal])).toMatchObject([{ status: 'busy' }, { status: 'busy' }, { status: 'held' }])
    expect(await countBefore(setup, 'mine R')).toBeLessThanOrEqual(inFlightCount + 2)
  })

  test('waiters keep a share of the turns behind many renewals', async ({ skip }) => {
    const setup = await open(skip)
    await startBurst(BURST_SIZE, (name) => setup.store.renew(name, `s.${name}`, TTL_MS, undefined, minReplicas))
    expect(await setup.claim('free')).toMatchObject({ status: 'granted' })
    expect(await countBefore(setup, 'free A')).toBeLessThanOrEqual(inFlightCount + 3)
  })
})

const PERMITS = { name: 'mine', id: 's.permits', info: '' }

test.each<[string, string, (store: LockStore) => unknown]>([
  ['a release with a result', 'D', (store) => store.release('mine', 's.mine', { outcome: { text: '1', keepMs: TTL_MS } })],
  ['a downgrade', 'W', (store) => store.downgrade?.('mine', 's.mine', 1)],
  ['a replacement of permits', 'P', (store) => store.replacePermits?.({ ...PERMITS, permits: 1, limit: 1, ttlMs: 1, replaces: [] })],
  ['the pooling of permits', 'M', (store) => store.poolPermits?.({ ...PERMITS, stepMs: 10, remainingMs: 1_000, othersInfo: '' })],
])('%s waits only for the waiters in flight', async (_, opcode, send) => {
  const setup = await setUpSingle()
  await startBurst(BURST_SIZE, setup.claim)
  await send(setup.store)
  expect(await countBefore(setup, `mine ${opcode}`)).toBe(MAX_IN_FLIGHT)
})

test('a renewal with minReplicas takes along an earlier request for its lock that needs no replicas', async () => {
  const setup = await setUpReplicated()
  const claimWithoutReplicas = (name: string) => setup.claim(name, { id: 's.other', minReplicas: 0 })
  await startBurst(BURST_SIZE, claimWithoutReplicas)
  await Promise.all([claimWithoutReplicas('mine'), setup.store.renew('mine', 's.mine', TTL_MS, undefined, 1)])
  expect([await countBefore(setup, 'mine A'), await countBefore(setup, 'mine R')]).toEqual([MAX_IN_FLIGHT, MAX_IN_FLIGHT + 1])
})

test('a renewal with minReplicas takes along an earlier request for its lock that has another WAIT timeout', async () => {
  const setup = await setUpReplicated()
  const earlier = [setup.claim('free'), setup.claim('mine', { id: 's.other', ttlMs: 3_000 })]
  await Promise.all([...earlier, setup.store.renew('mine', 's.mine', TTL_MS, undefined, 1)])
  expect(setup.received).toEqual([['free A', 'mine A', 'mine R']])
})

test.each([
  ['without', () => setUpSingle(), undefined],
  ['with', () => setUpReplicated(), 1],
])('operations that can be sent at once keep their order, %s minReplicas', async (_, open, minReplicas) => {
  const { store, claim, received } = await open()
  await Promise.all([claim('a'), claim('a', { id: 's.other' }), claim('b'), store.renew('mine', 's.mine', TTL_MS, undefined, minReplicas)])
  expect(received).toEqual([['a A', 'a A', 'b A', 'mine R']])
})
