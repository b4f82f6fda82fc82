import { describe, expect, test } from 'vitest'
import { sha1 } from '../../../src/store/redis/protocol/messages.js'
import { useRedis } from '../../support/servers/redis.js'
import { acquireOperation, createScriptRunner, STATE_KEY } from '../../support/store/scripts.js'
import { until } from '../../support/util/until.js'

/**
 * Script behavior that cannot be reached through a store: state left by a failure, several operations at one instant, and Cluster
 * notifications.
 */

const redis = useRedis()
const call = createScriptRunner(redis)
const HOUR_MS = 3_600_000
const firstReply = async (...operations: string[]): Promise<string> => String((await call(...operations))[0])
const isHeld = async (id: string): Promise<boolean> => (await redis.command('HEXISTS', STATE_KEY, id)) === 1
const isQueued = async (id: string): Promise<boolean> => (await redis.command('HEXISTS', `${STATE_KEY}:waiters`, id)) === 1

test('queues the claims of one call in order, regardless of their ids', async () => {
  await call(acquireOperation('h.1'), acquireOperation('z.1'), acquireOperation('m.1'), acquireOperation('a.1'))
  const members: string[] = await redis.command('ZRANGE', `${STATE_KEY}:queue`, 0, -1)
  expect(members.map((member) => member.slice(17))).toEqual(['z.1', 'm.1', 'a.1'])
})

test('issues a token that is not behind the clock, however long the previous holder held the lock', async () => {
  await call(acquireOperation('h.1'), acquireOperation('w.1'))
  const [seconds, us]: [string, string] = await redis.command('TIME')
  await call('L h.1 0 0 0')
  expect(Number(await redis.command('HGET', STATE_KEY, 'token'))).toBeGreaterThanOrEqual(Number(seconds) * 1e6 + Number(us))
})

test('issues increasing tokens to successive holders in one call', async () => {
  const replies = await call(acquireOperation('h.1'), 'L h.1 0 0 0', acquireOperation('h.2'), 'L h.2 0 0 0', acquireOperation('h.3'))
  const getToken = (index: number): number => Number(String(replies[index]).split(' ')[1])
  expect(getToken(2)).toBeGreaterThan(getToken(0))
  expect(getToken(4)).toBeGreaterThan(getToken(2))
})

test('finds nothing to release after the lease has expired while others wait', async () => {
  const subscriber = await redis.connect()
  await subscriber.subscribe(`p:inbox:${sha1('w')}`, () => {})
  await call(acquireOperation('h.1', { ttlMs: 20 }), acquireOperation('w.1', { wake: 'p' }))
  const endsMs = Number(await redis.command('HGET', STATE_KEY, 'ends'))
  await until(async () => Number((await redis.command('TIME'))[0]) * 1_000 > endsMs)
  expect(await firstReply('L h.1 0 0 0')).toBe('0')
})

// Exclusive claims take the fast path.
test.each(['x', 'c'] as const)('tells a waiter of mode %s how much of the lease is left, also when it polls', async (mode) => {
  await call(acquireOperation('h.1', { ttlMs: 2 * HOUR_MS }))
  // Half of the lease has passed.
  await redis.command('HINCRBY', STATE_KEY, 'ends', -HOUR_MS)
  for (const request of ['first request', 'poll']) {
    const remainingMs = Number((await firstReply(acquireOperation('w.1', { mode }))).split(' ')[2])
    expect(remainingMs, request).toBeLessThanOrEqual(HOUR_MS)
    expect(remainingMs, request).toBeGreaterThan(HOUR_MS - 60_000)
  }
})

test('records a tombstone for a name that was never granted', async () => {
  await call('L w.1 0 1 0')
  expect(await redis.command('HKEYS', STATE_KEY)).toEqual(['w.1', 'gone'])
  expect(await call(acquireOperation('w.1'), acquireOperation('h.1'))).toEqual(['4', expect.stringMatching(/^1 /)])
})

test('keeps the queue behind the next holder if the lock state was lost', async () => {
  await call(acquireOperation('h.1'), acquireOperation('w.1'))
  await redis.command('DEL', STATE_KEY)
  expect(await call(acquireOperation('h.2'), acquireOperation('v.1'))).toEqual([expect.stringMatching(/^1 /), expect.stringMatching(/^0 /)])
  expect(await redis.command('ZCARD', `${STATE_KEY}:queue`)).toBe(2)
})

test('caps a shared lease at its duration after a clock rollback', async () => {
  const futureMs = Date.now() + HOUR_MS
  await redis.command(
    'HSET',
    STATE_KEY,
    'h.1',
    `c1 ${futureMs} 100 5 info`,
    'mode',
    'c',
    'used',
    1,
    'limit',
    1,
    'ends',
    futureMs,
    'span',
    100,
    'token',
    5,
  )
  expect(await firstReply(acquireOperation('o.1', { queue: '0' }))).toBe('2')
  expect(await until(async () => (await firstReply(acquireOperation('o.1', { queue: '0' }))).startsWith('1 '))).toBe(true)
})

test('caps an exclusive lease at its duration after a clock rollback', async () => {
  await call(acquireOperation('h.1', { ttlMs: 5_000 }))
  await redis.command('HSET', STATE_KEY, 'ends', Date.now() + HOUR_MS)
  const [status, , remainingMs] = (await firstReply(acquireOperation('w.1'))).split(' ')
  expect(status).toBe('0')
  expect(Number(remainingMs)).toBeLessThanOrEqual(5_000)
})

test('keeps a cached result for its whole duration after a clock rollback', async () => {
  const [key, ticket, untilMs] = [`${STATE_KEY}:outcome`, (Date.now() + HOUR_MS) * 1_000, Date.now() + 2 * HOUR_MS]
  await redis.command('HSET', key, 'text', 'done', 'until', untilMs, 'ticket', ticket, 'length', `${ticket} ${untilMs} ${HOUR_MS}`)
  expect(await call(acquireOperation('o.1').replace('A', 'O'))).toEqual([[6, 'done']])
  expect(Number(await redis.command('PTTL', key)) / HOUR_MS).toBeCloseTo(1, 1)
})

describe('the state of a continuously used name keeps a TTL of an hour', () => {
  const getTtlMs = async (): Promise<number> => Number(await redis.command('PTTL', STATE_KEY))
  /** Simulates a TTL that was set long ago and not refreshed, because each grant followed the previous one within ten seconds. */
  const shortenTtl = () => redis.command('PEXPIRE', STATE_KEY, 20_000)
  const grant = async (id: string, ttlMs = 5_000) => Number((await firstReply(acquireOperation(id, { ttlMs }))).split(' ')[1])

  test('after a long lease', async () => {
    await grant('h.1')
    await call('L h.1 0 0 0')
    await grant('h.2', 200_000)
    expect(await getTtlMs()).toBeGreaterThan(HOUR_MS + 150_000)
  })

  test.each([
    ['without waiters', []],
    ['with a waiter', [acquireOperation('w.1', { mode: 'c' }), 'L w.1 0 0 0']],
  ])('when a release reports a later token, %s', async (_, others) => {
    const token = await grant('h.1')
    await call(...others, 'Q')
    await shortenTtl()
    await call(`L h.1 0 0 ${token + 1}`)
    expect(await getTtlMs()).toBeGreaterThan(HOUR_MS - 10_000)
  })

  test('at the first grant in ten seconds', async () => {
    const token = await grant('h.1')
    await call('L h.1 0 0 0')
    await redis.command('HSET', STATE_KEY, 'token', token - 10_000_000)
    await shortenTtl()
    await grant('h.2')
    expect(await getTtlMs()).toBeGreaterThan(HOUR_MS)
  })

  test('but not because of a release that finds nothing to release', async () => {
    await grant('h.1')
    await call('L h.1 0 0 0')
    await shortenTtl()
    expect(await firstReply('L h.1 0 0 0')).toBe('0')
    expect(await getTtlMs()).toBeLessThanOrEqual(20_000)
  })
})

describe('a token that is ahead of the clock after a rollback is kept until the clock catches up', () => {
  const DAY_MS = 24 * HOUR_MS
  const token = async (): Promise<number> => Number(await redis.command('HGET', STATE_KEY, 'token'))
  /** Creates a free name whose last token is `days` ahead of the clock, with the TTL that a released version would set. */
  async function setFutureToken(days: number): Promise<number> {
    const lastToken = (Date.now() + days * DAY_MS) * 1_000
    await redis.command('HSET', STATE_KEY, 'token', lastToken)
    await redis.command('PEXPIRE', STATE_KEY, HOUR_MS)
    return lastToken
  }
  const reader = { mode: 'c' } as const
  const CASES: Record<string, readonly string[]> = {
    'a grant': [acquireOperation('h.1')],
    'a grant of a long lease': [acquireOperation('h.1', { ttlMs: 2 * HOUR_MS }), 'L h.1 0 0 0', acquireOperation('h.2')],
    'a grant to a reader': [acquireOperation('h.1', reader), acquireOperation('h.2', reader), 'R h.2 90000'],
    'a grant to a waiter': [acquireOperation('h.1'), acquireOperation('w.1'), 'L h.1 0 0 0'],
    'a renewal': [acquireOperation('h.1'), 'R h.1 90000'],
    'a release': [acquireOperation('h.1'), 'R h.1 90000', 'L h.1 0 0 0'],
  }

  test.each(Object.keys(CASES).flatMap((scenario) => [2, 3_000].map((days) => [scenario, days] as const)))(
    '%s, %i days',
    async (scenario, days) => {
      const lastToken = await setFutureToken(days)
      for (const operation of CASES[scenario] as string[]) expect(await firstReply(operation)).toMatch(/^[01]/)
      expect(await token()).toBeGreaterThan(lastToken)
      const remainingMs = Number(await redis.command('PTTL', STATE_KEY))
      expect(remainingMs / DAY_MS).toBeGreaterThan(days)
      expect(remainingMs / DAY_MS).toBeLessThan(days + 0.1)
    },
  )

  test('a release that reports an even later token', async () => {
    await call(acquireOperation('h.1'))
    const lastToken = (Date.now() + 2 * DAY_MS) * 1_000
    await call(`L h.1 0 0 ${lastToken}`)
    expect(await token()).toBe(lastToken)
    expect(Number(await redis.command('PTTL', STATE_KEY))).toBeGreaterThan(2 * DAY_MS)
  })

  test('with a margin of a minute', async () => {
    const lastToken = await setFutureToken(2)
    await call(acquireOperation('h.1'), 'R h.1 90000')
    const expiresMs = Number(await redis.command('PTTL', STATE_KEY)) + Date.now()
    expect(expiresMs - lastToken / 1_000).toBeGreaterThan(59_000)
  })
})

test('expires a tombstone on time after a clock rollback', async () => {
  await call('L w.1 0 1 0')
  const futureMs = Date.now() + HOUR_MS
  await redis.command('HSET', STATE_KEY, 'w.1', `w${futureMs}`, 'gone', futureMs)
  expect(await firstReply(acquireOperation('w.1'))).toBe('4')
  const untilMs = Number(String(await redis.command('HGET', STATE_KEY, 'w.1')).slice(1))
  expect(untilMs - Date.now()).toBeLessThanOrEqual(30_000)
  expect(await redis.command('HGET', STATE_KEY, 'gone')).toBe(`${untilMs}`)
})

test('removes a dead waiter after the waiter TTL following a clock rollback', async () => {
  const permits = (count: number) => ({ mode: 'c', permits: count, limit: 3, wake: 'c' }) as const
  await call(acquireOperation('h.1', permits(2)), acquireOperation('w.1', permits(3)))
  const getLastSeenMs = async (): Promise<number> =>
    Number(String(await redis.command('HGET', `${STATE_KEY}:waiters`, 'w.1')).split(' ')[6])
  const record = String(await redis.command('HGET', `${STATE_KEY}:waiters`, 'w.1')).split(' ')
  await redis.command('HSET', `${STATE_KEY}:waiters`, 'w.1', record.with(6, `${Date.now() + HOUR_MS}`).join(' '))
  expect(await firstReply(acquireOperation('v.1', permits(1)))).toMatch(/^0 /)
  expect(await getLastSeenMs()).toBeLessThanOrEqual(Date.now())
  await redis.command('HSET', `${STATE_KEY}:waiters`, 'w.1', record.with(6, `${Date.now() - 10_001}`).join(' '))
  expect(await firstReply(acquireOperation('v.1', permits(1)))).toMatch(/^1 /)
})

test('expires a cached result of a released version on time after a clock rollback', async () => {
  const writtenMs = Date.now() + HOUR_MS
  const fields = ['text', 'done', 'until', writtenMs + 60_000, 'ticket', `${writtenMs}123`]
  await redis.command('HSET', `${STATE_KEY}:outcome`, ...fields)
  expect(await firstReply(acquireOperation('o.1').replace('A', 'O'))).toBe('6,done')
  const remainingMs = Number(await redis.command('HGET', `${STATE_KEY}:outcome`, 'until')) - Date.now()
  expect(remainingMs).toBeGreaterThan(50_000)
  expect(remainingMs).toBeLessThanOrEqual(60_000)
  // A result with a shorter lifetime keeps that lifetime.
  await redis.command('HSET', `${STATE_KEY}:outcome`, ...fields.with(3, writtenMs + 30_000))
  await call(acquireOperation('o.1').replace('A', 'O'))
  expect(Number(await redis.command('HGET', `${STATE_KEY}:outcome`, 'until')) - Date.now()).toBeLessThanOrEqual(30_000)
})

test('sets the limit when a claim that returns with its ticket is granted immediately', async () => {
  await call(acquireOperation('h.1', { mode: 'c', limit: 2, ticket: 5 }))
  // A reader's limit is 0, which conflicts with every semaphore limit.
  expect(await firstReply(acquireOperation('o.1', { mode: 'c', limit: 0, queue: '0' }))).toBe('3 2')
})

test('stores the smallest limit of the holders until more permits than that are in use', async () => {
  const storedLimits: string[] = []
  for (const [index, limit] of [4, 3, 5, 5].entries()) {
    expect(await firstReply(acquireOperation(`h.${index}`, { mode: 'c', limit }))).toMatch(/^1 /)
    storedLimits.push(await redis.command('HGET', STATE_KEY, 'limit'))
  }
  expect(storedLimits).toEqual(['4', '3', '3', '5'])
})

test('clears the limit when all leases have expired', async () => {
  await call(acquireOperation('h.1', { mode: 'c', limit: 2, ttlMs: 20 }))
  const endsMs = Number(await redis.command('HGET', STATE_KEY, 'ends'))
  await until(async () => Number((await redis.command('TIME'))[0]) * 1_000 > endsMs)
  expect(await firstReply(acquireOperation('o.1', { mode: 'c', limit: 3, queue: '0' }))).toMatch(/^1 /)
})

test('clears the limit when a free name has no waiters left', async () => {
  const tryAcquireReader = () => firstReply(acquireOperation('o.1', { mode: 'c', limit: 0, queue: '0' }))
  await call(acquireOperation('h.1', { mode: 'c', limit: 1 }), acquireOperation('w.1', { mode: 'c', limit: 1 }))
  await redis.command('DEL', `${STATE_KEY}:queue`, `${STATE_KEY}:waiters`)
  expect(await tryAcquireReader()).toBe('3 1')

  // Expire the lease.
  const endsMs = `${Date.now() - 1_000}`
  const record = String(await redis.command('HGET', STATE_KEY, 'h.1')).split(' ')
  await redis.command('HSET', STATE_KEY, 'h.1', record.with(1, endsMs).join(' '), 'ends', endsMs)
  expect(await tryAcquireReader()).toMatch(/^1 /)
})

test('keeps a forgotten result only as long as its waiters may still request it', async () => {
  expect(await call(acquireOperation('h.1'), `D ${HOUR_MS} 9 h.1 0 0 0text`, 'G')).toEqual([expect.stringMatching(/^1 /), '1', '1'])
  expect(await redis.command('HKEYS', `${STATE_KEY}:outcome`)).toEqual(['text', 'ticket', 'length'])
  const ttlMs = Number(await redis.command('PTTL', `${STATE_KEY}:outcome`))
  expect(ttlMs).toBeGreaterThan(0)
  expect(ttlMs).toBeLessThanOrEqual(10_000)
})

test('keeps a result that exceeds the reply budget for a minute, so that the client can fetch it', async () => {
  await call(acquireOperation('h.1'), 'D 20000 9 h.1 0 0 0text')
  expect(await firstReply(`<3 ${acquireOperation('o.1').replace('A', 'O')}`)).toBe('7 4')
  const ttlMs = Number(await redis.command('PTTL', `${STATE_KEY}:outcome`))
  expect(ttlMs).toBeGreaterThan(30_000)
  expect(ttlMs).toBeLessThanOrEqual(60_000)
  expect(await call('V')).toEqual([[6, 'text']])
})

describe('the state outlives its longest lease by an hour', () => {
  const ttlHours = async (): Promise<number> => Number(await redis.command('PTTL', STATE_KEY)) / HOUR_MS

  test('when a shorter lease is granted concurrently, after another has expired', async () => {
    const reader = { mode: 'c', limit: 0 } as const
    await call(acquireOperation('h.1', { ...reader, ttlMs: 3 * HOUR_MS }), acquireOperation('h.2', { ...reader, ttlMs: 5 }))
    await until(async () => {
      await call(acquireOperation('h.3', { ...reader, ttlMs: 1_000 }))
      return !(await isHeld('h.2'))
    })
    await call(acquireOperation('h.4', { ...reader, ttlMs: 1_000 }))
    expect(await ttlHours()).toBeCloseTo(4, 1)
  })

  test('when a shorter lease was granted earlier in the same call', async () => {
    await call(acquireOperation('h.1'), 'L h.1 0 0 0', acquireOperation('h.2', { ttlMs: 3 * HOUR_MS }))
    expect(await ttlHours()).toBeCloseTo(4, 1)
  })

  test('when another reader releases before its minimum hold time', async () => {
    await call(acquireOperation('h.1', { mode: 'c', ttlMs: 3 * HOUR_MS }), acquireOperation('h.2', { mode: 'c' }))
    expect(await call('L h.2 1000 0 0')).toEqual(['1'])
    expect(await ttlHours()).toBeCloseTo(4, 1)
  })

  test('when a tombstone is written', async () => {
    await call(acquireOperation('h.1', { ttlMs: 3 * HOUR_MS }), 'L w.1 0 1 0')
    expect(await ttlHours()).toBeCloseTo(4, 1)
  })

  test('when the lease is renewed for longer', async () => {
    await call(acquireOperation('h.1'))
    expect(await call(`R h.1 ${2 * HOUR_MS}`)).toEqual([expect.stringMatching(/^1 /)])
    expect(await ttlHours()).toBeCloseTo(3, 1)
  })
})

describe('a waiter that polls', () => {
  const record = async (): Promise<string[]> => String(await redis.command('HGET', `${STATE_KEY}:waiters`, 'w.1')).split(' ')
  const members = (): Promise<string[]> => redis.command('ZRANGE', `${STATE_KEY}:queue`, 0, -1)

  /** Queues a waiter. Resolves to its ticket and its poll operation. */
  async function enqueue() {
    const ticket = String((await call(acquireOperation('h.1'), acquireOperation('w.1')))[1]).split(' ')[1] as string
    return { ticket, again: acquireOperation('w.1', { ticket: Number(ticket) }) }
  }

  test('is stored in keys that expire', async () => {
    await enqueue()
    for (const key of [`${STATE_KEY}:queue`, `${STATE_KEY}:waiters`])
      expect(await redis.command('PTTL', key)).toBeGreaterThan(HOUR_MS - 10_000)
  })

  test('keeps its position and updates its last-seen time', async () => {
    const { ticket, again: poll } = await enqueue()
    await call(acquireOperation('v.1'))
    const [before, queue] = [await record(), await members()]
    const { calls, result } = await redis.countCommands(() => firstReply(poll))
    expect(result).toMatch(new RegExp(`^0 ${ticket} \\d+ 2$`))
    expect(await members()).toEqual(queue)
    const after = await record()
    expect(after.with(6, '')).toEqual(before.with(6, ''))
    expect(await until(async () => (await firstReply(poll)) && Number((await record())[6]) > Number(before[6]))).toBe(true)
    // Every waiter polls every few seconds, and there can be very many, so a poll must be cheap.
    // Only the first poll in each 100 s of the server's clock refreshes the TTL of the two keys.
    const isSamePeriod = after[6]?.slice(0, -5) === before[6]?.slice(0, -5)
    expect(calls.pexpire).toBe(isSamePeriod ? undefined : 2)
  })

  test('regains its position if only the queue was lost', async () => {
    const { again: poll } = await enqueue()
    const queue = await members()
    await redis.command('DEL', `${STATE_KEY}:queue`)
    await firstReply(poll)
    expect(await members()).toEqual(queue)
  })

  test('regains its position if only its record was lost', async () => {
    const { ticket, again: poll } = await enqueue()
    await redis.command('DEL', `${STATE_KEY}:waiters`)
    expect(await firstReply(poll)).toMatch(new RegExp(`^0 ${ticket} `))
    expect((await record())[5]).toBe(ticket)
  })

  test('refreshes the TTL of the queue', async () => {
    const { again: poll } = await enqueue()
    const keys = [`${STATE_KEY}:queue`, `${STATE_KEY}:waiters`]
    for (const key of keys) await redis.command('PEXPIRE', key, 200_000)
    const fields = await record()
    await redis.command('HSET', `${STATE_KEY}:waiters`, 'w.1', fields.with(6, String(Number(fields[6]) - 100_000)).join(' '))
    await firstReply(poll)
    for (const key of keys) expect(await redis.command('PTTL', key)).toBeGreaterThan(HOUR_MS - 10_000)
  })
})

test('skips a waiter whose record was lost', async () => {
  await call(acquireOperation('h.1'), acquireOperation('w.1'))
  await redis.command('DEL', `${STATE_KEY}:waiters`)
  expect(await firstReply(acquireOperation('v.1'))).toMatch(/^0 /)
  expect(await call('L h.1 0 0 0')).toEqual(['1'])
  expect(await isHeld('v.1')).toBe(true)
})

test('rejects a foreign hash that differs from a lock state with an old token only in its mode', async () => {
  const fields = ['token', '1000000000000000', 'mode', 'auto', 'used', '1', 'ends', '1', 'span', '1']
  await redis.command('HSET', STATE_KEY, ...fields)
  expect(await firstReply(acquireOperation('h.1'))).toContain(`FOREIGN hash ${STATE_KEY}`)
  expect(await redis.command('HMGET', STATE_KEY, 'mode', 'h.1')).toEqual(['auto', null])
})

test('ignores foreign data at the queue key when it lists only the holders', async () => {
  await call(acquireOperation('h.1'))
  await redis.command('ZADD', `${STATE_KEY}:queue`, 0, 'foreign')
  expect(await firstReply('Q')).toContain(`FOREIGN zset ${STATE_KEY}:queue`)
  expect(await firstReply('Q h')).toMatch(/^0,.*,h\.1,/)
})

test('a halocksmith 2 lock rejects only the first request of a claim', async () => {
  const callBesideV2 = createScriptRunner(redis, { oldPrefix: 'p:' })
  const [, queued] = await callBesideV2(acquireOperation('h.1'), acquireOperation('w.1'))
  const ticket = Number(String(queued).split(' ')[1])
  // The key is checked only if the lock has had no recent grant.
  await redis.command('HINCRBY', STATE_KEY, 'token', -60_000_000)
  await redis.command('SET', 'p:k', Math.floor(Date.now() / 1_000) + 60)

  const replies = await callBesideV2(acquireOperation('w.2'), acquireOperation('w.1', { ticket }), acquireOperation('h.1'))
  expect(replies).toEqual([[5, 'p:k'], expect.stringMatching(/^0 /), expect.stringMatching(/^1 /)])
})

/** A fast path that falls back to the general operation gives the same reply, so only the commands show the difference. */
describe('command counts', () => {
  test('an idle lock is inspected by the fast path', async () => {
    await call(acquireOperation('h.1'), 'L h.1 0 0 0')
    expect((await redis.countCommands(() => call('Q '))).calls).toEqual({ time: 1, hmget: 1, exists: 1 })
  })

  test('a forced release of an unused name writes nothing', async () => {
    // The deletion only checks that the server is a primary.
    expect((await redis.countCommands(() => call('F '))).calls).toEqual({ time: 1, hmget: 1, hgetall: 2, hdel: 1 })
    expect(await redis.command('DBSIZE')).toBe(0)
  })

  test('a new name is granted by the fast path', async () => {
    const { calls, result } = await redis.countCommands(() => firstReply(acquireOperation('h.1')))
    expect(result).toMatch(/^1 /)
    expect(calls).toEqual({ time: 1, hmget: 1, exists: 1, hset: 1, pexpire: 1 })
  })

  test.each([
    ['a minute', 60_000],
    ['two years', 2 * 365 * 24 * HOUR_MS],
  ])('a free name whose last token is %s old is granted by the fast path', async (_, ageMs) => {
    await redis.command('HSET', STATE_KEY, 'token', (Date.now() - ageMs) * 1_000)
    const { calls, result } = await redis.countCommands(() => firstReply(acquireOperation('h.1')))
    expect(result).toMatch(/^1 /)
    expect(calls).toEqual({ time: 1, hmget: 1, hset: 1, pexpire: 1 })
  })

  test('a used name that follows a new name in one call is granted by the fast path', async () => {
    const { calls } = await redis.countCommands(() => call(acquireOperation('h.1'), 'L h.1 0 0 0', acquireOperation('h.2')))
    expect(await isHeld('h.2')).toBe(true)
    expect(calls).toMatchObject({ hmget: 3 })
  })

  test('a release reads the queue once for each reader that it admits', async () => {
    const readers = ['w.1', 'w.2', 'w.3', 'w.4']
    await call(acquireOperation('h.1'), ...readers.map((id) => acquireOperation(id, { mode: 'c' })))
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect(await isHeld('w.4')).toBe(true)
    // The fast path reads the queue once, and the last read finds it empty.
    expect(calls).toMatchObject({ zrange: readers.length + 2 })
  })

  test('a reader without a subscription is dropped after one PUBLISH on a single server', async () => {
    await call(acquireOperation('h.1'), acquireOperation('w.1', { mode: 'c', wake: 'p' }))
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect([await isQueued('w.1'), await isHeld('w.1')]).toEqual([false, false])
    expect(calls).toMatchObject({ publish: 1 })
  })
})

/** On a Cluster, PUBLISH does not report the total number of subscribers, and SPUBLISH reaches only subscribers on the same node. */
describe('a waiter on a Cluster', () => {
  const permits = (count: number, wake: string) => ({ mode: 'c', permits: count, limit: 3, wake }) as const

  test('that uses PUBLISH is assumed to be subscribed', async () => {
    await call(acquireOperation('h.1'), acquireOperation('w.1', { wake: 'c' }))
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect(calls).toMatchObject({ publish: 1 })
    expect(await isHeld('w.1')).toBe(true)
  })

  test('that uses PUBLISH blocks smaller claims while too few permits are free', async () => {
    await call(acquireOperation('h.1', permits(2, '-')), acquireOperation('w.1', permits(3, 'c')), acquireOperation('v.1', permits(1, '-')))
    expect([await isQueued('w.1'), await isQueued('v.1')]).toEqual([true, true])
  })

  /** Subscribes as session `w`. */
  async function listen() {
    const listener = await redis.connect()
    const messages: string[] = []
    const channel = `${STATE_KEY}:inbox:${sha1('w')}`
    await listener.subscribe(channel, (message) => messages.push(message), 'SSUBSCRIBE')
    return { messages, unsubscribe: () => listener.unsubscribe(channel, 'SUNSUBSCRIBE') }
  }

  test("that uses SPUBLISH is notified on a channel in the lock's hash slot", async () => {
    const { messages } = await listen()
    await call(acquireOperation('h.1'), acquireOperation('w.1', { wake: 's' }), 'L h.1 0 0 0')
    await until(() => messages.length > 0)
    expect(messages).toEqual([expect.stringMatching(/^g 1 \d+ \d+ 5000 0 [0-9a-f]{40}$/)])
    expect(await isHeld('w.1')).toBe(true)
  })

  test('that uses SPUBLISH and has unsubscribed is skipped, and notified by PUBLISH to requeue', async () => {
    const { unsubscribe } = await listen()
    await call(acquireOperation('h.1'), acquireOperation('w.1', { wake: 's' }), acquireOperation('v.1'))
    await unsubscribe()
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect(calls).toMatchObject({ spublish: 1, publish: 1 })
    expect([await isQueued('w.1'), await isHeld('v.1')]).toEqual([false, true])
  })

  test('that uses SPUBLISH and has unsubscribed does not block smaller claims, and is notified to requeue', async () => {
    const { unsubscribe } = await listen()
    await call(acquireOperation('h.1', permits(2, '-')), acquireOperation('w.1', permits(3, 's')))
    await unsubscribe()
    const { calls } = await redis.countCommands(() => call(acquireOperation('v.1', permits(1, '-'))))
    expect(calls).toMatchObject({ publish: 1 })
    expect([await isQueued('w.1'), await isHeld('v.1')]).toEqual([false, true])
  })

  test('that uses SPUBLISH but has not subscribed yet is notified by PUBLISH', async () => {
    await call(acquireOperation('h.1'), acquireOperation('w.1', { wake: 's' }))
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect(calls).toMatchObject({ publish: 1 })
    expect(await isHeld('w.1')).toBe(true)
  })

  test("that uses SPUBLISH on the slot's previous node is notified by PUBLISH", async () => {
    const { unsubscribe } = await listen()
    await call(acquireOperation('h.1'), acquireOperation('w.1', { wake: 's' }))
    await unsubscribe()
    const record: string = await redis.command('HGET', `${STATE_KEY}:waiters`, 'w.1')
    await redis.command('HSET', `${STATE_KEY}:waiters`, 'w.1', record.replace(' s ', ' sanother '))
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect(calls).toMatchObject({ publish: 1 })
    expect(await isHeld('w.1')).toBe(true)
  })
})
