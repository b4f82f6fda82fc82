import fc from 'fast-check'
import { expect, test } from 'vitest'
import { ClientError, replyError } from '../../../../../src/store/redis/clients/client.js'
import { type ClusterNode, SLOT_COUNT, sendRouted, slotOf } from '../../../../../src/store/redis/clients/shared/cluster/cluster-map.js'
import { parseClusterSlots } from '../../../../../src/store/redis/clients/shared/cluster/cluster-slots.js'
import { RedisStore } from '../../../../../src/store/redis/redis-store.js'
import { classifyTopology, findPrimaryIndex, isUnknownTopology } from '../../../../../src/store/redis/topology/classify.js'
import { type ProbeReply, parseInfo } from '../../../../../src/store/redis/topology/probe.js'
import { SentinelResolver } from '../../../../../src/store/redis/topology/sentinel-resolver.js'
import { type LockStore, StoreFailure } from '../../../../../src/store/store.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { addCallId, FakeClient } from '../../../../support/clients/fake-client.js'
import { fuzzParams, hostileReply } from '../../../../support/util/fuzz.js'

/** For any server reply, the store promptly returns a valid result or throws a StoreFailure. */

const NOW_US = 1_700_000_000_000_000
const numeral = fc.oneof(
  fc.integer({ min: -5, max: 5 }).map(String),
  fc.constantFrom('1000', String(NOW_US), '9007199254740993', '1e3', '0x1', '', '-', 'NaN', 'Infinity', '9'.repeat(400)),
)
/** Near-valid script output, with extra, missing or wrong fields or lines. */
const line = fc.array(numeral, { maxLength: 5 }).map((words) => words.join(' '))
const field = fc.oneof(numeral, fc.constantFrom('ends', 'span', 'token', 'limit', 's.1', 's.2'))
const record = fc.oneof(
  fc.constantFrom('x[]', '1 s.1'),
  fc.array(numeral, { minLength: 4, maxLength: 4 }).map((words) => `c${words.join(' ')} []`),
  fc.array(numeral, { minLength: 7, maxLength: 7 }).map((words) => `x ${words.join(' ')} p []`),
)
const table = fc.array(fc.tuple(field, fc.oneof(record, numeral, hostileReply)), { maxLength: 8 }).map((rows) => rows.flat())
const inspection = fc
  .tuple(table, fc.array(record, { maxLength: 3 }), table)
  .map(([state, members, waiters]) => [0, state.length, ...state, members.length, ...members, ...waiters])
const reply = fc.oneof(
  hostileReply,
  fc.tuple(numeral, line).map((lines) => lines.join('\n')),
  line.map((value) => `${NOW_US}\n${value}`),
  fc.oneof(inspection, hostileReply, line).map((value) => [String(NOW_US), value]),
  fc.tuple(numeral, fc.array(fc.oneof(hostileReply, fc.constant('p:{k}')))),
  fc.string().map((text) => replyError(text)),
)

class HostileClient extends FakeClient {
  replyCount = 0
  constructor(private readonly replies: readonly unknown[]) {
    super()
  }
  override async command(args: readonly string[]): Promise<unknown> {
    // Ends the scan, which would otherwise continue for 10,000 iterations.
    const next = this.replyCount < 20 ? this.replies[this.replyCount % this.replies.length] : ['0', []]
    this.replyCount += 1
    if (next instanceof Error) throw next
    return addCallId(args, next)
  }
}

const CLAIM = {
  name: 'k',
  id: 's.1',
  mode: 'exclusive',
  permits: 1,
  limit: 0,
  ttlMs: 1_000,
  priority: 0,
  ticket: 0,
  queue: true,
  info: '',
} as const

const REQUESTS: Record<string, (store: LockStore) => Promise<unknown>> = {
  acquire: (store) => store.acquire(CLAIM),
  'acquire with replicas': (store) => store.acquire({ ...CLAIM, minReplicas: 1 }),
  renew: (store) => store.renew('k', 's.1', 1_000),
  release: (store) => store.release('k', 's.1'),
  forceRelease: (store) => store.forceRelease('k'),
  'query of a name': (store) => store.query({ name: 'k' }),
  'query of all names': (store) => store.query({}),
}

/**
 * Asserts that every number in a result is a nonnegative safe integer. Times, which may be in the past, and priorities need only be finite.
 */
function expectValidNumbers(result: unknown): void {
  if (typeof result === 'number') expect(Number.isSafeInteger(result) && result >= 0).toBe(true)
  if (typeof result !== 'object' || result === null) return
  for (const [name, value] of Object.entries(result)) {
    if (/^(?:validUntilMs|nextEndMs|priority)$/.test(name)) expect(Number.isFinite(value)).toBe(true)
    else expectValidNumbers(value)
  }
}

test.each(Object.keys(REQUESTS))('%s', async (operation) => {
  const counts = { replyCount: 0, failed: 0 }
  const property = fc.asyncProperty(fc.array(reply, { minLength: 1, maxLength: 4 }), async (replies) => {
    const client = new HostileClient(replies)
    const store = new RedisStore({ client, prefix: 'p:', clock: new FakeClock() })
    try {
      expectValidNumbers(await REQUESTS[operation]?.(store))
      counts.replyCount += 1
    } catch (error) {
      if (!(error instanceof StoreFailure)) throw error
      expect(error.message.length).toBeLessThan(2_000)
      counts.failed += 1
    } finally {
      await store.close()
    }
  })
  await fc.assert(property, fuzzParams(150))
  expect(Math.min(counts.replyCount, counts.failed)).toBeGreaterThan(0)
})

/** Topology replies from nodes, sentinels and Clusters either yield valid server addresses or are rejected. */

const ADDRESS = /^.+:(\d+)$/s
const port = fc.oneof({ weight: 4, arbitrary: fc.integer({ min: 1, max: 65_535 }) }, { weight: 1, arbitrary: hostileReply })
const host = fc.oneof({ weight: 4, arbitrary: fc.constantFrom('10.0.0.1', '::1', 'h') }, { weight: 1, arbitrary: hostileReply })

function expectAddress(address: string): void {
  const portNumber = Number(ADDRESS.exec(address)?.[1])
  expect(portNumber > 0 && portNumber < 65_536).toBe(true)
}

test('INFO', () => {
  const value = fc.oneof(
    fc.constantFrom('master', 'slave', 'sentinel', 'cluster', 'up', 'down', '0', '1', '-1', 'h', '6379', 'a'.repeat(40)),
    fc.string(),
  )
  const fields = ['role', 'redis_mode', 'cluster_enabled', 'master_replid', 'master_replid2', 'master_host', 'master_port', 'master0']
  const line = fc.tuple(fc.constantFrom(...fields, 'master_link_status', 'slave_priority', 'slave_repl_offset'), value)
  const info = fc.array(line, { maxLength: 12 }).map((lines) => lines.map((pair) => pair.join(':')).join('\r\n'))
  const answer = fc.oneof<fc.Arbitrary<ProbeReply>[]>(
    info.map(parseInfo),
    fc.string().map((text) => replyError(text)),
  )
  const property = fc.property(fc.array(answer, { minLength: 1, maxLength: 5 }), (answers) => {
    const nodes = answers.map((nodeReply, i) => ({ label: `10.0.0.${i}:6379`, reply: nodeReply }))
    const topology = classifyTopology(nodes)
    if (isUnknownTopology(topology)) expect(topology.reason).not.toBe('')
    const primary = nodes[findPrimaryIndex(nodes)]?.reply
    if (primary !== undefined) expect(primary).toMatchObject({ kind: 'primary' })
  })
  fc.assert(property, fuzzParams(100))
})

test('CLUSTER SLOTS', () => {
  const slot = fc.oneof({ weight: 4, arbitrary: fc.integer({ min: 0, max: SLOT_COUNT - 1 }) }, { weight: 1, arbitrary: hostileReply })
  const range = fc.oneof({ weight: 6, arbitrary: fc.tuple(slot, slot, fc.tuple(host, port)) }, { weight: 1, arbitrary: hostileReply })
  const property = fc.property(fc.oneof(fc.array(range, { maxLength: 3 }), hostileReply), (reply) => {
    const owners = parseClusterSlots(reply, 'asked')
    if (owners === undefined) return
    expect(owners).toHaveLength(SLOT_COUNT)
    for (const address of new Set(owners.filter((owner) => owner !== undefined))) expectAddress(address)
  })
  fc.assert(property, fuzzParams(150))
})

test('follows a bounded number of redirections, and only to valid addresses', async () => {
  const word = fc.oneof(
    fc.constantFrom('1', 'h:1', ':1', ':1.', 'h:1e3', '::1:7000', 'h:', 'h', 'h:99999', 'a'.repeat(100_000), ':'.repeat(100_000)),
    fc.string(),
  )
  const redirection = fc.tuple(fc.constantFrom('MOVED', 'ASK'), word, word).map((words) => replyError(words.join(' ')))
  const property = fc.asyncProperty(fc.array(redirection, { minLength: 1, maxLength: 3 }), async (redirections) => {
    let sent = 0
    const nodeAt = (address: string): ClusterNode => {
      expectAddress(address)
      return { address, isUp: true, send: () => Promise.reject(redirections[sent++ % redirections.length]) }
    }
    const first = nodeAt('10.0.0.1:6379')
    const map = { getPrimary: () => first, getNode: nodeAt, primaries: () => [first], refresh: async () => {} }
    await expect(sendRouted(map, ['GET', 'a'], 'a')).rejects.toBeInstanceOf(ClientError)
    expect(sent).toBeLessThan(20)
  })
  await fc.assert(property, fuzzParams(100))
  expect(slotOf('a')).toBe(15_495)
})

class HostileSentinel extends FakeClient {
  constructor(private readonly replies: readonly unknown[]) {
    super()
  }
  async whenOpen(): Promise<void> {}
  override async command([, subcommand]: readonly string[]): Promise<unknown> {
    return this.replies[subcommand === 'MASTER' ? 0 : 1]
  }
}

test('sentinels', async () => {
  const epoch = fc.oneof(fc.integer({ min: 0, max: 9 }).map(String), hostileReply)
  const details = fc.oneof(
    epoch.map((number) => ['config-epoch', number]),
    epoch.map((number) => ({ 'config-epoch': number })),
    hostileReply,
  )
  const sentinelReply = fc.tuple(details, fc.oneof(fc.tuple(host, port), hostileReply))
  let resolvedCount = 0
  const property = fc.asyncProperty(fc.array(sentinelReply, { minLength: 1, maxLength: 3 }), async (sentinelReplies) => {
    const sentinels = sentinelReplies.map((replies, i) => ({ client: new HostileSentinel(replies), label: `s${i}:26379` }))
    const createTarget = (hostname: string, number: number) => ({ options: {}, label: `${hostname}:${number}` })
    const resolver = new SentinelResolver({ sentinels, primaryName: 'm', createTarget }, new FakeClock())
    try {
      expectAddress((await resolver.findPrimary()).label)
      resolvedCount += 1
    } catch (error) {
      expect(error).toBeInstanceOf(ClientError)
    }
  })
  await fc.assert(property, fuzzParams(150))
  expect(resolvedCount).toBeGreaterThan(0)
})
