import { createClient } from 'redis-5'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { BareRedis } from '../../../scripts/servers/bare-redis.mjs'
import { fence } from '../../../src/fence/index.js'
import * as halocksmith from '../../../src/index.js'
import { sha1 } from '../../../src/store/redis/protocol/messages.js'
import { scriptFor } from '../../../src/store/redis/script.js'
import { systemClock } from '../../../src/util/time/clock.js'
import { type Keys, load, PREFIX, readKeys, runScenario, SCENARIOS, type Scenario, type Step } from '../../released/operations.mjs'
import { type Programs, recordLocks, recordV2Locks, recordVoters } from '../../released/programs.mjs'
import { useLocksmiths } from '../../support/locksmiths.js'
import {
  continueFromOwners,
  getRecording,
  listRecorded,
  readAllRedisRecordings,
  readRedisRecording,
  recordOwners,
} from '../../support/recorded-data.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'
import { openRedisStore } from './conformance/redis-store-suite.js'

/**
 * During a rolling deploy, processes of 3.5.3 and of the current version run concurrently, so each must understand the other's
 * data and messages. Additions are allowed where the released version ignores them: new keys, fields without a dot in a lock's state,
 * trailing elements in a claim's process info, and properties of a serialized lock. The data of earlier versions must only be readable.
 */

const redis = useRedis()
const createTestLocksmith = useLocksmiths(redis)
const connectServer = async () => ({ redis: await redis.connect(), subscriber: await redis.connect(), port: redis.port })

const RECORDINGS = readAllRedisRecordings()
const LAST_RECORDING = readRedisRecording(V3_5_3)

const getEffect = (step: Step) => ({ reply: withoutRenewedToken(step), messages: step.messages, keys: roundTtls(step.keys) })
// The earlier versions have no queue with `setnx`, so only the key that halocksmith 2 reads is comparable.
const getV2Value = ({ keys }: Step) => ({ v2Value: keys[`${PREFIX}k`]?.value })
const getEffects = ({ script }: Scenario, steps: readonly Step[]) => (script === 'setnx' ? steps.map(getV2Value) : steps.map(getEffect))

function listScenarios({ operations }: typeof LAST_RECORDING) {
  return Object.entries(operations).map(([key, steps]) => [SCENARIOS[key]?.title ?? key, SCENARIOS[key] as Scenario, steps] as const)
}

/** Sharded channels require Redis 7. */
async function skipIfUnsupported({ sharded }: Scenario, skip: (reason: string) => never): Promise<void> {
  const [spublish] = await redis.command('COMMAND', 'INFO', 'SPUBLISH')
  if (sharded && spublish === null) skip('not applicable: the server has no sharded channels')
}

describe('compared with 3.5.3, the scripts', () => {
  test.for(listScenarios(LAST_RECORDING))('produce the same keys, replies and messages: %s', async ([, scenario, recorded], { skip }) => {
    await skipIfUnsupported(scenario, skip)
    const steps = await runScenario(await connectServer(), scriptFor, scenario)
    expect(getEffects(scenario, steps)).toMatchObject(getEffects(scenario, recorded))
  })
})

describe.each(RECORDINGS)('after $commit, the scripts', (recording) => {
  test.for(listScenarios(recording))('continue from every state that it wrote: %s', async ([, scenario, recorded], { skip }) => {
    await skipIfUnsupported(scenario, skip)
    const steps = await runScenario(await connectServer(), scriptFor, scenario, recorded)
    expect(getEffects(scenario, steps)).toMatchObject(getEffects(scenario, recorded))
  })
})

describe('compared with 3.5.3, a locksmith', () => {
  const { programs, v2, voters } = LAST_RECORDING

  test('stores and serializes locks in the same format', async () => {
    // A serialized lock includes the remaining `minHoldMs`, so freeze the clock.
    const now = vi.spyOn(systemClock, 'now').mockReturnValue(systemClock.now())
    const { keys, serialized, channels } = await recordLocks(halocksmith, await connectServer()).finally(() => now.mockRestore())
    expect(normalize({ keys, channels })).toMatchObject(normalize({ keys: programs.keys, channels: programs.channels }) as object)
    const parsed = (texts: readonly string[]) => texts.map((text) => normalize(JSON.parse(text)))
    expect(parsed(serialized)).toMatchObject(parsed(programs.serialized))
  })

  test('writes the same keys through the v2 API and for halocksmith 2', async () => {
    expect(normalize(await recordV2Locks(halocksmith, await connectServer()))).toMatchObject(normalize(v2) as object)
  })

  test('writes the same voter record on each independent server', async ({ skip }) => {
    const { servers } = await startQuorumServers(3, skip)
    const connected = await Promise.all(servers.map(async ({ port }) => ({ port, redis: await BareRedis.connect({ port }) })))
    const voterRecords = await recordVoters(halocksmith, connected)
    for (const { redis } of connected) redis.close()
    expect(normalize(voterRecords)).toMatchObject(normalize(withoutSaves(voters)) as object)
  })
})

describe.each(RECORDINGS)('after $commit, a locksmith', ({ programs }) => {
  test('queries, restores and releases its locks, and notifies its waiters', async () => {
    const { keys, query, serialized, channels } = await shiftToNow(programs)
    await load(await redis.connect(), keys)
    const subscriber = await redis.connect()
    const messages: string[] = []
    for (const channel of channels) await subscriber.subscribe(channel, (message) => messages.push(message))
    const locksmith = createTestLocksmith()
    const { held, pending } = await locksmith.query()
    const omitDurations = ({ heldMs: _, expiresInMs: __, waitingMs: ___, ...info }: halocksmith.LockInfo) => info
    const byName = (infos: readonly halocksmith.LockInfo[]) => infos.map(omitDurations).sort((a, b) => (a.name < b.name ? -1 : 1))
    expect(byName(held)).toMatchObject(byName(query.held))
    expect(pending.map(omitDurations)).toMatchObject(query.pending.map(omitDurations))

    for (const [i, text] of serialized.entries()) {
      const lock = await locksmith.restore(text)
      expect(lock.fencingToken).toBeGreaterThanOrEqual(query.held[i].fencingToken)
      await lock.extend()
      expect(await lock.release()).toEqual({ released: true })
    }
    // The first lock stays held for a second after its grant.
    await locksmith.forceRelease(query.pending[0].name)
    const waiters = Object.entries(keys).find(([key]) => key.endsWith(':waiters'))?.[1].value as object
    const [session = '', number] = (Object.keys(waiters)[0] as string).split('.')
    const grant = await until(() => messages.find((message) => message.startsWith('g')), {
      description: 'the waiter is notified of its grant',
    })
    const [payload = '', signature] = grant.split(/ (?=\w{40}$)/)
    expect(payload).toMatch(new RegExp(`^g ${number} \\d{16} \\d{13} 5000 0$`))
    expect(signature).toBe(sha1(payload + session))
  })
})

test.each(listRecorded('redis'))('the current version continues from the recorded data of $commit', async (release) => {
  const client = await redis.connect()
  const { keys, owners } = await getRecording(release, 'redis', async () => {
    await using locksmith = requireRelease(release, '.').createLocksmith({ url: redis.url })
    return { owners: await recordOwners(release, locksmith, { url: redis.url }), keys: await readKeys(client) }
  })
  await load(client, keys)
  await continueFromOwners(createTestLocksmith(), owners)
})

test.each(listRecorded('fence'))('a fence in the recorded data of $commit refuses only smaller tokens', async (release) => {
  const client = createClient({ url: redis.url })
  await client.connect()
  onTestFinished(() => client.close())
  const names = ['stock', '{shop}:stock']
  const { keys } = await getRecording(release, 'fence', async () => {
    for (const name of names) await requireRelease(release, 'fence').fence(7, client).set(name, 'recorded')
    return { keys: await readKeys(await redis.connect()) }
  })
  await load(await redis.connect(), keys)
  for (const name of names) {
    expect([await fence(6, client).set(name, 'late'), await client.get(name)]).toEqual([false, 'recorded'])
    expect([await fence(7, client).set(name, 'next'), await client.get(name)]).toEqual([true, 'next'])
  }
})

describe.each(listRecorded('quorum'))(
  'with the recorded data of $commit for a restored lock on a quorum, the current version',
  (release) => {
    test('leaves the same tombstone, and ignores a late yield because of it', async ({ skip }) => {
      const current = await recordRestoredVote(halocksmith, skip)
      const { id, keys } = await getRecording(release, 'quorum', () => recordRestoredVote(requireRelease(release, '.'), skip))
      for (const tombstone of [getTombstone(keys, id), getTombstone(current.keys, current.id)]) expect(tombstone).toMatch(/^w\d{13}$/)

      await load(await redis.connect(), keys)
      const store = openRedisStore(redis, PREFIX)
      onTestFinished(() => store.close())
      const claim = {
        name: 'k',
        id,
        mode: 'exclusive',
        permits: 1,
        limit: 0,
        ttlMs: 1_000,
        priority: 0,
        ticket: 0,
        queue: false,
        info: '[]',
      } as const
      const getHolders = async () => (await store.query({ name: 'k' })).held
      const fencingToken = (await getHolders())[0]?.fencingToken as number
      await store.releaseGrant(claim, fencingToken)
      expect(await getHolders()).toMatchObject([{ id, fencingToken }])
      await redis.command('HDEL', VOTE_KEY, `${id}.yield`)
      await store.releaseGrant(claim, fencingToken)
      expect(await getHolders()).toEqual([])
    })
  },
)

const VOTE_KEY = `${PREFIX}{k}`
const getTombstone = (keys: Keys, id: string) => (keys[VOTE_KEY]?.value as Record<string, string> | undefined)?.[`${id}.yield`]

/** Returns the state of a lock on one server of a quorum, after another locksmith has restored it. */
async function recordRestoredVote({ createLocksmith }: typeof halocksmith, skip: (reason: string) => never) {
  const { servers, nodes } = await startQuorumServers(3, skip)
  await using first = createLocksmith({ nodes })
  await using second = createLocksmith({ nodes })
  const serialized = (await first.acquire('k', { ttlMs: 3_600_000 })).serialize()
  const id: string = JSON.parse(serialized).locks[0].id
  await second.restore(serialized)
  const client = await BareRedis.connect({ port: servers[0]?.port as number })
  onTestFinished(() => void client.close())
  await until(async () => getTombstone(await readKeys(client), id))
  return { id, keys: { [VOTE_KEY]: (await readKeys(client))[VOTE_KEY] } as Keys }
}

/** Since 3.3.0, a renewal also returns the token. A reply goes only to the process that sent the script. */
function withoutRenewedToken({ operation, reply }: Step): unknown {
  return /^(\d+ )?R /.test(operation) ? String(reply).replace(/ \d{16}$/, '') : reply
}

/** Rounds key TTLs. Some grants keep the TTL that the previous grant set, which is an hour give or take a few seconds. */
function roundTtls(keys: Step['keys']): Step['keys'] {
  const rounded = Object.entries(keys).map(([key, entry]) => [key, { ...entry, expiresInS: Math.round(entry.expiresInS / 100) * 100 }])
  return Object.fromEntries(rounded)
}

/**
 * Masks the values that differ between runs: ids, times and the host. Parses JSON inside strings, and converts a claim's process info to an
 * object, so that additional trailing elements still match.
 */
function normalize(value: unknown): unknown {
  if (typeof value === 'number' && value > 1e9) return normalizeString(`${value}`)
  if (typeof value === 'number' && value > 500) return Math.round(value / 10_000) * 10_000
  if (typeof value === 'string') return normalizeString(value)
  if (typeof value !== 'object') return value
  if (Array.isArray(value)) return value.map(normalize)
  return Object.fromEntries(Object.entries(value as object).map(([key, entry]) => [normalizeString(key), normalize(entry)]))
}

function normalizeString(text: string): unknown {
  const plain = text
    .replace(/\b[0-9a-f]{40}\b/g, 'a digest')
    .replace(/[\w-]{22}(?=\.\d)/, 'a session')
    .replace(/\b\d{10,16}\b/g, (time) => `${time.length} digits`)
  const [, head, json = ''] = /^([^[{]*)(\[.*\])$/.exec(plain) ?? []
  if (head === undefined) return plain
  const [host, pid, ...others] = JSON.parse(json)
  return [head, typeof host, typeof pid, { ...(normalize(others) as unknown[]) }]
}

/** Omits `saved`, which only a later call records, the `day` of the recording, and the TTL. */
function withoutSaves(voters: readonly Keys[]): Keys[] {
  return JSON.parse(JSON.stringify(voters, (key, value) => (['saved', 'day', 'expiresInS'].includes(key) ? undefined : value)))
}

/** Shifts all timestamps in a recording to the present. That includes fencing tokens, which are timestamps. */
async function shiftToNow(recorded: Programs): Promise<Programs> {
  const [seconds] = (await redis.command('TIME')) as string[]
  // A second earlier, so that no waiter's request is recent enough for a pushed grant to have the full lease.
  const offsetMs = (Number(seconds) - 1) * 1_000 - recorded.atMs
  const shift = (time: string) => `${Number(time) + (time.length === 16 ? offsetMs * 1_000 : offsetMs)}`
  return JSON.parse(JSON.stringify(recorded).replace(/\b1\d{15}\b|\b1\d{12}\b/g, shift))
}
