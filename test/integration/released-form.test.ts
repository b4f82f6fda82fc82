import { describe, expect, test, vi } from 'vitest'
import { BareRedis } from '../../scripts/bare-redis.mjs'
import * as halocksmith from '../../src/index.js'
import { sha1 } from '../../src/store/redis/message.js'
import { scriptFor } from '../../src/store/redis/script.js'
import { systemClock } from '../../src/util/clock.js'
import { carryOutAll, load, SCENARIOS, type Scenario, type Step } from '../released/operations.mjs'
import { locksAsOfV2, locksOf, type Programs, votersOf } from '../released/programs.mjs'
import { useLocksmiths } from '../support/locksmiths.js'
import { RELEASES, type Released } from '../support/released.js'
import { startIndependents } from '../support/servers/independents.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/**
 * Processes of a released version and of this one run side by side during a rolling deploy: what one writes and says, the other has to understand.
 * Additions are allowed where the released one passes over them: keys, fields without a dot in a name's state, elements behind those that it knows in what a
 * claim says of its process, members of a serialized lock.
 */

const redis = useRedis()
const make = useLocksmiths(redis)
const server = async () => ({ redis: await redis.connect(), ears: await redis.connect(), port: redis.port })

/** What this version does is the same beside each released one, and is seen once. */
function seenOnce<Seen>(look: () => Promise<Seen>): () => Promise<Seen> {
  let seen: Promise<Seen> | undefined
  return () => {
    seen ??= look()
    return seen
  }
}
const locksOfNow = seenOnce(async () => {
  // A serialized lock says how much of its `minHoldMs` is left, so no time may pass.
  const now = vi.spyOn(systemClock, 'now').mockReturnValue(systemClock.now())
  return locksOf(halocksmith, await server()).finally(() => now.mockRestore())
})
const locksOfNowAsOfV2 = seenOnce(async () => locksAsOfV2(halocksmith, await server()))

describe.each(RELEASES)('beside $commit, the scripts', ({ operations }) => {
  const effects = (steps: readonly Step[]) => steps.map(({ reply, messages, keys }) => ({ reply, messages, keys: roughly(keys) }))
  const scenarios = Object.entries(operations).map(([name, steps]) => [name, SCENARIOS[name] as Scenario, steps] as const)

  /** Redis has sharded channels from version 7 on. */
  async function needs({ sharded }: Scenario, skip: (reason: string) => never): Promise<void> {
    const [spublish] = await redis.command('COMMAND', 'INFO', 'SPUBLISH')
    if (sharded && spublish === null) skip('not applicable: the server has no sharded channels')
  }

  test.for(scenarios)('write, answer and publish the same: %s', async ([, scenario, recorded], { skip }) => {
    await needs(scenario, skip)
    expect(effects(await carryOutAll(await server(), scriptFor, scenario))).toMatchObject(effects(recorded))
  })

  test.for(scenarios)('go on from each state that it has written: %s', async ([, scenario, recorded], { skip }) => {
    await needs(scenario, skip)
    expect(effects(await carryOutAll(await server(), scriptFor, scenario, recorded))).toMatchObject(effects(recorded))
  })
})

describe.each(RELEASES)('beside $commit, a program', ({ programs, v2, voters }) => {
  test('writes its locks, and gives them on, in the same form', async () => {
    const { keys, serialized, channels } = await locksOfNow()
    expect(formOf({ keys, channels })).toMatchObject(formOf({ keys: programs.keys, channels: programs.channels }) as object)
    const parsed = (texts: readonly string[]) => texts.map((text) => formOf(JSON.parse(text)))
    expect(parsed(serialized)).toMatchObject(parsed(programs.serialized))
  })

  test('writes the same keys by the v2 API, and for version 2', async () => {
    expect(formOf(await locksOfNowAsOfV2())).toMatchObject(formOf(v2) as object)
  })

  test('leaves the same mark on each of several independent servers', async ({ skip }) => {
    const { servers } = await startIndependents(3, skip)
    const connected = await Promise.all(servers.map(async ({ port }) => ({ port, redis: await BareRedis.connect({ port }) })))
    const marks = await votersOf(halocksmith, connected)
    for (const { redis } of connected) redis.close()
    expect(formOf(marks)).toMatchObject(formOf(withoutSaves(voters)) as object)
  })

  test('sees, takes over and releases the locks that it made, and wakes its waiters', async () => {
    const { keys, query, serialized, channels } = await asOfNow(programs)
    await load(await redis.connect(), keys)
    const ears = await redis.connect()
    const heard: string[] = []
    for (const channel of channels) await ears.subscribe(channel, (message) => heard.push(message))
    const locksmith = make()
    const { held, pending } = await locksmith.query()
    const lasting = ({ heldMs: _, expiresInMs: __, waitingMs: ___, ...info }: halocksmith.LockInfo) => info
    const byName = (infos: readonly halocksmith.LockInfo[]) => infos.map(lasting).sort((a, b) => (a.name < b.name ? -1 : 1))
    expect(byName(held)).toMatchObject(byName(query.held))
    expect(pending.map(lasting)).toMatchObject(query.pending.map(lasting))

    for (const [i, text] of serialized.entries()) {
      const lock = await locksmith.restore(text)
      expect(lock.fencingToken).toBeGreaterThanOrEqual(query.held[i].fencingToken)
      await lock.extend()
      expect(await lock.release()).toEqual({ released: true })
    }
    // The first stays taken for a second after its grant.
    await locksmith.forceRelease(query.pending[0].name)
    const waiters = Object.entries(keys).find(([key]) => key.endsWith(':waiters'))?.[1].value as object
    const [session = '', number] = (Object.keys(waiters)[0] as string).split('.')
    const grant = await until(() => heard.find((message) => message.startsWith('g')), { what: 'the waiter hears of its grant' })
    const [words = '', seal] = grant.split(/ (?=\w{40}$)/)
    expect(words).toMatch(new RegExp(`^g ${number} \\d{16} \\d{13} 5000 0$`))
    expect(seal).toBe(sha1(words + session))
  })
})

/** Some grants leave a name the time that the one before gave it: it is an hour, and a few seconds more or less. */
function roughly(keys: Step['keys']): Step['keys'] {
  const rounded = Object.entries(keys).map(([key, one]) => [key, { ...one, expiresInS: Math.round(one.expiresInS / 100) * 100 }])
  return Object.fromEntries(rounded)
}

/**
 * Without what differs from run to run: ids, times, the machine. JSON in a text is read, and what a claim says of its process becomes an object, so that
 * more elements may stand behind.
 */
function formOf(value: unknown): unknown {
  if (typeof value === 'number' && value > 1e9) return formOfText(`${value}`)
  if (typeof value === 'number' && value > 500) return Math.round(value / 10_000) * 10_000
  if (typeof value === 'string') return formOfText(value)
  if (typeof value !== 'object') return value
  if (Array.isArray(value)) return value.map(formOf)
  return Object.fromEntries(Object.entries(value as object).map(([key, one]) => [formOfText(key), formOf(one)]))
}

function formOfText(text: string): unknown {
  const plain = text
    .replace(/\b[0-9a-f]{40}\b/g, 'a digest')
    .replace(/[\w-]{22}(?=\.\d)/, 'a session')
    .replace(/\b\d{10,16}\b/g, (time) => `${time.length} digits`)
  const [, words, json = ''] = /^([^[{]*)(\[.*\])$/.exec(plain) ?? []
  if (words === undefined) return plain
  const [host, pid, ...others] = JSON.parse(json)
  return [words, typeof host, typeof pid, { ...(formOf(others) as unknown[]) }]
}

/** When a server saved its data is noted at some later call. */
function withoutSaves(voters: Released['voters']): Released['voters'] {
  return JSON.parse(JSON.stringify(voters, (key, value) => (key === 'saved' ? undefined : value)))
}

/** What was recorded, as if it had been a moment ago: all times in it are moved on, and tokens, which are times. */
async function asOfNow(recorded: Programs): Promise<Programs> {
  const [seconds] = (await redis.command('TIME')) as string[]
  const byMs = Number(seconds) * 1_000 - recorded.atMs
  const move = (time: string) => `${Number(time) + (time.length === 16 ? byMs * 1_000 : byMs)}`
  return JSON.parse(JSON.stringify(recorded).replace(/\b1\d{15}\b|\b1\d{12}\b/g, move))
}
