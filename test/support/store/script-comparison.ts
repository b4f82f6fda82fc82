/** Sends the same random operations, at the same times, to two versions of the Lua script, each on a Redis server of its own. */

import { expect } from 'vitest'
import { sha1 } from '../../../src/store/redis/protocol/messages.js'
import type { TestRedis } from '../servers/redis.js'
import { Random } from '../util/random.mjs'
import { RandomOperations, SESSIONS } from './random-operations.js'

export const PREFIX = 'p:'
export const INBOX_PREFIX = 'p:inbox:'
export const VOTER_KEY = 'voter'

/** Each lock's state key and its halocksmith 2 key. The last two names are encoded in their state keys. */
const LOCK_KEYS = [
  ['p:{k}', 'p:k'],
  ['p:{%}', 'p:'],
  ['p:{%7Ba%25%7D}', 'p:{a%}'],
] as const

const END_CHANNEL = 'end-of-call'
const CALLS_PER_HISTORY = 100

/** The test's clock is so far ahead of the server's that no key really expires. */
const START_MS = Date.UTC(2200, 0, 1)
const HOUR_MS = 3_600_000
const YEAR_MS = 365 * 24 * HOUR_MS
const SHORT_STEPS_MS = [0, 0, 1, 1, 5, 20, 100, 249, 250, 300, 1_000]
const LONG_STEPS_MS = [2_500, 5_000, 10_000, 10_001, 30_000, 100_000, 2 * HOUR_MS, 4 * YEAR_MS, -50, -20_000, -2 * HOUR_MS]

/** The fast path extends a key's TTL less often: see `lua/includes/period.lua`. */
const MAX_EXPIRY_SHORTFALL_MS = 120_000

/** Precedes a script, so that it takes the time from its last argument, also for the TTLs of keys. */
export const MOCK_TIME = `local mock_us = table.remove(ARGV)
local mock_ms = tonumber(string.sub(mock_us, 1, -4))
local function with_mock_time(call)
  return function(command, key, ...)
    if command == 'TIME' then return { string.sub(mock_us, 1, -7), tostring(tonumber(string.sub(mock_us, -6))) } end
    if command == 'PEXPIRE' then return call('PEXPIREAT', key, string.format('%.0f', mock_ms + ...)) end
    if command == 'PTTL' then
      local expiry = call('PEXPIRETIME', key)
      return expiry < 0 and expiry or math.max(0, expiry - mock_ms)
    end
    if key then return call(command, key, ...) end
    return call(command)
  end
end
local redis = {
  call = with_mock_time(redis.call), pcall = with_mock_time(redis.pcall), sha1hex = redis.sha1hex, error_reply = redis.error_reply,
}
`

/** Returns the contents and the expiry time of each lock's keys, as JSON. */
const READ_DATA = `local data, expiries = {}, {}
for _, key in ipairs(redis.call('KEYS', '${PREFIX}*')) do
  local kind = redis.call('TYPE', key).ok
  if kind == 'hash' then
    local fields = redis.call('HGETALL', key)
    data[key] = {}
    for i = 1, #fields, 2 do data[key][fields[i]] = fields[i + 1] end
  else
    data[key] = kind == 'zset' and redis.call('ZRANGE', key, 0, -1, 'WITHSCORES') or redis.call('GET', key)
  end
  expiries[key] = redis.call('PEXPIRETIME', key)
end
return cjson.encode({ data = data, expiriesMs = expiries })`

type Command = readonly (string | number)[]
type Data = Readonly<Record<string, Readonly<Record<string, string>> | undefined>>

interface Outcome {
  readonly replies: unknown[]
  readonly notifications: string[]
  readonly data: Data
  readonly expiriesMs: Readonly<Record<string, number>>
}

/** A version of the script on its server. */
export class ScriptUnderTest {
  private notifications: string[] = []
  private onEndOfCall = (): void => {}

  private constructor(
    private readonly redis: TestRedis,
    private readonly scriptSha1: string,
  ) {}

  static async load(redis: TestRedis, source: string): Promise<ScriptUnderTest> {
    const script = new ScriptUnderTest(redis, await redis.command('SCRIPT', 'LOAD', MOCK_TIME + source))
    const subscriber = await redis.connect()
    for (const session of SESSIONS.slice(0, -1)) {
      await subscriber.subscribe(INBOX_PREFIX + sha1(session), (message) => script.notifications.push(`${session}: ${message}`))
    }
    await subscriber.subscribe(END_CHANNEL, () => script.onEndOfCall())
    return script
  }

  /** Deletes all locks, and lets the server vote. */
  async reset(): Promise<void> {
    await this.redis.flush()
    const runId = /run_id:(\w+)/.exec(await this.redis.command('INFO', 'server'))?.[1] ?? ''
    await this.redis.command('HSET', VOTER_KEY, 'until', 0, 'run', runId)
  }

  /** Runs `preparations`, and then the script. */
  async call(preparations: readonly Command[], args: Command): Promise<Outcome> {
    const { redis } = this
    this.notifications = []
    const [reply, json] = await Promise.all([
      ...preparations.map((command) => redis.command(...command)),
      redis.command('EVALSHA', this.scriptSha1, ...args),
      redis.command('EVAL', READ_DATA, 0),
    ]).then((results) => results.slice(-2))

    // Messages arrive in order, so this one follows the notifications of the call.
    const ended = new Promise<void>((resolve) => {
      this.onEndOfCall = resolve
    })
    await Promise.all([redis.command('PUBLISH', END_CHANNEL, ''), ended])
    const replies: unknown[] = typeof reply === 'string' ? reply.split('\n') : reply
    return { replies: replies.map(normalizeReply), notifications: this.notifications, ...JSON.parse(json) }
  }
}

/** Removes what may differ between equal replies: the script's hash and line in an error, and the order of a hash's fields. */
function normalizeReply(reply: unknown): unknown {
  if (!Array.isArray(reply)) return reply
  const [status, ...rest] = reply
  if (status === -1) return [status, String(rest[0]).replace(/ script: .*|user_script:\d+/, '')]
  if (status !== 0) return reply

  const stateEnd = 1 + rest[0]
  const queueEnd = stateEnd + 1 + rest[stateEnd]
  const listing = {
    state: toHash(rest.slice(1, stateEnd)),
    queue: rest.slice(stateEnd + 1, queueEnd),
    waiters: toHash(rest.slice(queueEnd)),
  }
  // The fast path abbreviates the listing of a lock that has nothing but its last token.
  const isIdle = Object.keys(listing.state).every((field) => !field.includes('.') || listing.state[field]?.startsWith('w'))
  return isIdle && rest.length === stateEnd + 1 ? '0' : listing
}

function toHash(items: readonly string[]): Record<string, string> {
  return Object.fromEntries(items.flatMap((item, index) => (index % 2 === 0 ? [[item, items[index + 1] ?? '']] : [])))
}

/**
 * Runs one random history on both scripts.
 *
 * @returns the kinds of reply that occurred, each as an opcode and a status code
 * @throws at the first call whose replies, notifications or data differ
 */
export async function compareScripts(
  actual: ScriptUnderTest,
  expected: ScriptUnderTest,
  seed: number,
  isVoter: boolean,
): Promise<string[]> {
  const random = new Random(seed)
  const locks = LOCK_KEYS.map(([key, v2Key]) => ({ key, v2Key, operations: new RandomOperations(random, isVoter) }))
  const history: string[] = []
  const replyKinds: string[] = []
  let nowMs = START_MS
  let previous: Outcome | undefined
  await Promise.all([actual.reset(), expected.reset()])

  for (let call = 0; call < CALLS_PER_HISTORY; call++) {
    nowMs += random.pick(random.next() < 0.07 ? LONG_STEPS_MS : SHORT_STEPS_MS)
    const nowUs = nowMs * 1_000 + random.pick([0, 7, 999])
    const data: Data = previous?.data ?? {}
    const preparations = locks.flatMap(({ key }) => removeExpiredTombstones(key, data, nowMs))
    if (random.next() < 0.06) preparations.push(...interfere(random, random.pick(locks), data, nowMs))

    const chosen = Array.from({ length: random.pick([1, 1, 1, 2, 4]) }, () => random.pick([...locks, ...locks.slice(0, 1)]))
    const operations = chosen.map(({ key, operations }) =>
      operations.next({ state: getHash(data, key), waiters: getHash(data, `${key}:waiters`) }, nowMs),
    )
    const texts = operations.map((operation) => (isVoter ? `${nowUs + random.pick([0, -3_000, 3_000])} ${operation}` : operation))
    const keys = chosen.map(({ key }) => key)
    const declaredKeys = random.next() < 0.1 ? [...keys, `${keys[0]}:queue`] : keys
    const args = [declaredKeys.length, ...declaredKeys, ...texts, 'call:', nowUs]
    history.push(...preparations.map((command) => command.join(' ')), args.join(' | '))

    const [outcome, reference] = await Promise.all([actual.call(preparations, args), expected.call(preparations, args)])
    const context = `seed ${seed}, after\n${history.slice(-8).join('\n')}\n`
    expect({ ...outcome, expiriesMs: {} }, context).toEqual({ ...reference, expiriesMs: {} })
    expect(findEarlyExpiries(outcome, reference, previous, nowMs), context).toEqual([])
    previous = reference
    replyKinds.push(...operations.map((operation, index) => `${operation[0]} ${getStatus(reference.replies[index + 1])}`))
  }
  return replyKinds
}

/**
 * The scripts may give a key different TTLs. If the reference has just extended one, the other must also keep that key for an hour after
 * its lease, unless the reference does not.
 */
function findEarlyExpiries(actual: Outcome, expected: Outcome, previous: Outcome | undefined, nowMs: number): string[] {
  return Object.entries(expected.expiriesMs).flatMap(([key, expectedMs]) => {
    if (expectedMs === previous?.expiriesMs[key]) return []

    const leaseEndMs = Math.max(nowMs, Number(getHash(expected.data, key).ends ?? 0))
    const requiredMs = Math.min(expectedMs, leaseEndMs + HOUR_MS) - MAX_EXPIRY_SHORTFALL_MS
    const actualMs = actual.expiriesMs[key] ?? -1
    return actualMs < requiredMs ? [`${key} expires at ${actualMs} instead of ${expectedMs}`] : []
  })
}

function getStatus(reply: unknown): string {
  if (typeof reply === 'string') return reply.split(' ', 1).join()
  return Array.isArray(reply) ? String(reply[0]) : 'listing'
}

function getHash(data: Data, key: string): Readonly<Record<string, string>> {
  return typeof data[key] === 'object' ? data[key] : {}
}

/** The fast path leaves expired tombstones to a later general operation. Removing them on both servers hides only that difference. */
function removeExpiredTombstones(key: string, data: Data, nowMs: number): Command[] {
  const tombstones = Object.entries(getHash(data, key)).filter(([, record]) => /^w\d+$/.test(record))
  // A tombstone lasts 30 s. If more remains, the clock was set back.
  const isDue = ([, record]: [string, string]) => Number(record.slice(1)) <= nowMs || Number(record.slice(1)) > nowMs + 30_000
  return tombstones.some(isDue) ? [['HDEL', key, 'gone', ...tombstones.map(([id]) => id)]] : []
}

/** Returns commands by which something other than the script changes a lock's keys. */
function interfere(random: Random, { key, v2Key }: { key: string; v2Key: string }, data: Data, nowMs: number): Command[] {
  const v2Expiry = Math.floor(nowMs / 1_000) + 60
  const lastToken = Number(getHash(data, key).token) || 0
  const deleteLock = ['DEL', key, `${key}:queue`, `${key}:waiters`]
  const deleteAll = [...deleteLock, v2Key, `${key}:outcome`]
  return random.pick<Command[]>([
    [deleteAll],
    [deleteAll],
    [deleteLock],
    // A lock of halocksmith 2, and those of the `setnx` protocol before and after a revocation.
    [['SET', v2Key, v2Expiry]],
    [['SET', v2Key, `${v2Expiry}.${lastToken}`]],
    [['SET', v2Key, `${v2Expiry}.${lastToken - 1_000}`]],
    // Foreign data.
    [deleteLock, ['SET', key, 'text']],
    [deleteLock, ['HSET', key, 'name', 'text']],
    [deleteLock, ['HSET', key, 'token', random.pick(['12', 'text']), 'name', 'text']],
  ])
}
