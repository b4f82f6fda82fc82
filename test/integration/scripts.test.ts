import { describe, expect, test } from 'vitest'
import { GREETING, sha1 } from '../../src/store/redis/message.js'
import { useRedis } from '../support/servers/redis.js'
import { acquire, STATE, scriptsOn } from '../support/store/scripts.js'
import { until } from '../support/util/until.js'

/** What the scripts do where a store can't bring them to it: states that outlive a mishap, many operations in one moment, a Cluster's wake-ups. */

const redis = useRedis()
const call = scriptsOn(redis)
const HOUR_MS = 3_600_000
const first = async (...operations: string[]): Promise<string> => String((await call(...operations))[0])
const isHeld = async (id: string): Promise<boolean> => (await redis.command('HEXISTS', STATE, id)) === 1
const isQueued = async (id: string): Promise<boolean> => (await redis.command('HEXISTS', `${STATE}:waiters`, id)) === 1

test('claims of one call, and so of one moment, wait in their order, whatever their ids', async () => {
  await call(acquire('h.1'), acquire('z.1'), acquire('m.1'), acquire('a.1'))
  const members: string[] = await redis.command('ZRANGE', `${STATE}:queue`, 0, -1)
  expect(members.map((member) => member.slice(17))).toEqual(['z.1', 'm.1', 'a.1'])
})

test('a token is not behind the time, however long the one before was held', async () => {
  await call(acquire('h.1'), acquire('w.1'))
  const [seconds, us]: [string, string] = await redis.command('TIME')
  await call('L h.1 0 0 0')
  expect(Number(await redis.command('HGET', STATE, 'token'))).toBeGreaterThanOrEqual(Number(seconds) * 1e6 + Number(us))
})

test('a release after the end of the lease, while others wait, finds nothing to release', async () => {
  const ears = await redis.connect()
  await ears.subscribe(`p:inbox:${sha1('w')}`, () => {})
  await call(acquire('h.1', { ttlMs: 20 }), acquire('w.1', { wake: 'p' }))
  const endsMs = Number(await redis.command('HGET', STATE, 'ends'))
  await until(async () => Number((await redis.command('TIME'))[0]) * 1_000 > endsMs)
  expect(await first('L h.1 0 0 0')).toBe('0')
})

test('of a name that was never granted it is known which ids must not be', async () => {
  await call('L w.1 0 1 0')
  expect(await redis.command('HKEYS', STATE)).toEqual(['w.1', 'gone'])
  expect(await call(acquire('w.1'), acquire('h.1'))).toEqual(['4', expect.stringMatching(/^1 /)])
})

test('a queue whose state was lost goes on behind the next who holds the name', async () => {
  await call(acquire('h.1'), acquire('w.1'))
  await redis.command('DEL', STATE)
  expect(await call(acquire('h.2'), acquire('v.1'))).toEqual([expect.stringMatching(/^1 /), expect.stringMatching(/^0 /)])
  expect(await redis.command('ZCARD', `${STATE}:queue`)).toBe(2)
})

test('a lease from before the clock stepped back lasts no longer than its length', async () => {
  const later = Date.now() + HOUR_MS
  await redis.command(
    'HSET',
    STATE,
    'h.1',
    `c1 ${later} 100 5 info`,
    'mode',
    'c',
    'used',
    1,
    'limit',
    1,
    'ends',
    later,
    'span',
    100,
    'token',
    5,
  )
  expect(await first(acquire('o.1', { queue: '0' }))).toBe('2')
  expect(await until(async () => (await first(acquire('o.1', { queue: '0' }))).startsWith('1 '))).toBe(true)
})

test('an exclusive lease from before the clock was set back lasts no longer than its length', async () => {
  await call(acquire('h.1', { ttlMs: 5_000 }))
  await redis.command('HSET', STATE, 'ends', Date.now() + HOUR_MS)
  const [outcome, , leftMs] = (await first(acquire('w.1'))).split(' ')
  expect(outcome).toBe('0')
  expect(Number(leftMs)).toBeLessThanOrEqual(5_000)
})

describe('the state of a name that is in use all the time is kept for an hour', () => {
  const keptMs = async (): Promise<number> => Number(await redis.command('PTTL', STATE))
  /** As after a grant long ago, which this one follows within ten seconds. */
  const forgetSoon = () => redis.command('PEXPIRE', STATE, 20_000)
  const grant = async (id: string, ttlMs = 5_000) => Number((await first(acquire(id, { ttlMs }))).split(' ')[1])

  test('after a lease that is long', async () => {
    await grant('h.1')
    await call('L h.1 0 0 0')
    await grant('h.2', 200_000)
    expect(await keptMs()).toBeGreaterThan(HOUR_MS + 150_000)
  })

  test.each([
    ['and nobody waits', []],
    ['and somebody waits', [acquire('w.1', { mode: 'c' }), 'L w.1 0 0 0']],
  ])('when a token was used later than it was granted %s', async (_, others) => {
    const token = await grant('h.1')
    await call(...others, 'Q')
    await forgetSoon()
    await call(`L h.1 0 0 ${token + 1}`)
    expect(await keptMs()).toBeGreaterThan(HOUR_MS - 10_000)
  })

  test('at its first grant in ten seconds', async () => {
    const token = await grant('h.1')
    await call('L h.1 0 0 0')
    await redis.command('HSET', STATE, 'token', token - 10_000_000)
    await forgetSoon()
    await grant('h.2')
    expect(await keptMs()).toBeGreaterThan(HOUR_MS)
  })
})

describe('a token that is ahead of the clock, which was set back, is kept until its time has come', () => {
  const DAY_MS = 24 * HOUR_MS
  const token = async (): Promise<number> => Number(await redis.command('HGET', STATE, 'token'))
  /** A free name whose last token is from a date that is wrong by so many days, with as much of its time left as a released version leaves it. */
  async function usedIn(days: number): Promise<number> {
    const last = (Date.now() + days * DAY_MS) * 1_000
    await redis.command('HSET', STATE, 'token', last)
    await redis.command('PEXPIRE', STATE, HOUR_MS)
    return last
  }
  const reader = { mode: 'c' } as const
  const CASES: Record<string, readonly string[]> = {
    'a grant': [acquire('h.1')],
    'a grant of a long lease': [acquire('h.1', { ttlMs: 2 * HOUR_MS }), 'L h.1 0 0 0', acquire('h.2')],
    'a grant to a reader': [acquire('h.1', reader), acquire('h.2', reader), 'R h.2 90000'],
    'a grant to who waited': [acquire('h.1'), acquire('w.1'), 'L h.1 0 0 0'],
    'a renewal': [acquire('h.1'), 'R h.1 90000'],
    'a release': [acquire('h.1'), 'R h.1 90000', 'L h.1 0 0 0'],
  }

  test.each(Object.keys(CASES).flatMap((what) => [2, 3_000].map((days) => [what, days] as const)))('%s, %i days', async (what, days) => {
    const last = await usedIn(days)
    for (const operation of CASES[what] as string[]) expect(await first(operation)).toMatch(/^[01]/)
    expect(await token()).toBeGreaterThan(last)
    const leftMs = Number(await redis.command('PTTL', STATE))
    expect(leftMs / DAY_MS).toBeGreaterThan(days)
    expect(leftMs / DAY_MS).toBeLessThan(days + 0.1)
  })

  test('also when one was used that is still later', async () => {
    await call(acquire('h.1'))
    const last = (Date.now() + 2 * DAY_MS) * 1_000
    await call(`L h.1 0 0 ${last}`)
    expect(await token()).toBe(last)
    expect(Number(await redis.command('PTTL', STATE))).toBeGreaterThan(2 * DAY_MS)
  })
})

test('the mark of a withdrawn id goes after its time, though the clock is set back', async () => {
  await call('L w.1 0 1 0')
  const later = Date.now() + HOUR_MS
  await redis.command('HSET', STATE, 'w.1', `w${later}`, 'gone', later)
  expect(await first(acquire('w.1'))).toBe('4')
  const untilMs = Number(String(await redis.command('HGET', STATE, 'w.1')).slice(1))
  expect(untilMs - Date.now()).toBeLessThanOrEqual(30_000)
  expect(await redis.command('HGET', STATE, 'gone')).toBe(`${untilMs}`)
})

test('a dead waiter from before the clock was set back is dropped after the usual time', async () => {
  const permits = (count: number) => ({ mode: 'c', permits: count, limit: 3, wake: 'c' }) as const
  await call(acquire('h.1', permits(2)), acquire('w.1', permits(3)))
  const seen = async (): Promise<number> => Number(String(await redis.command('HGET', `${STATE}:waiters`, 'w.1')).split(' ')[6])
  const record = String(await redis.command('HGET', `${STATE}:waiters`, 'w.1')).split(' ')
  await redis.command('HSET', `${STATE}:waiters`, 'w.1', record.with(6, `${Date.now() + HOUR_MS}`).join(' '))
  expect(await first(acquire('v.1', permits(1)))).toMatch(/^0 /)
  expect(await seen()).toBeLessThanOrEqual(Date.now())
  await redis.command('HSET', `${STATE}:waiters`, 'w.1', record.with(6, `${Date.now() - 10_001}`).join(' '))
  expect(await first(acquire('v.1', permits(1)))).toMatch(/^1 /)
})

test('an outcome written by a released version expires in time, also if the clock is set back', async () => {
  const writtenMs = Date.now() + HOUR_MS
  const fields = ['text', 'done', 'until', writtenMs + 60_000, 'ticket', `${writtenMs}123`]
  await redis.command('HSET', `${STATE}:outcome`, ...fields)
  expect(await first(acquire('o.1').replace('A', 'O'))).toBe('6,done')
  const leftMs = Number(await redis.command('HGET', `${STATE}:outcome`, 'until')) - Date.now()
  expect(leftMs).toBeGreaterThan(50_000)
  expect(leftMs).toBeLessThanOrEqual(60_000)
  // It leaves what is not its own where it is.
  await redis.command('HSET', `${STATE}:outcome`, ...fields.with(3, writtenMs + 30_000))
  await call(acquire('o.1').replace('A', 'O'))
  expect(Number(await redis.command('HGET', `${STATE}:outcome`, 'until')) - Date.now()).toBeLessThanOrEqual(30_000)
})

test('a claim that comes back with its ticket, and is granted at once, sets the limit', async () => {
  await call(acquire('h.1', { mode: 'c', limit: 2, ticket: 5 }))
  // A reader's number is 0: it does not go together with any limit.
  expect(await first(acquire('o.1', { mode: 'c', limit: 0, queue: '0' }))).toBe('3 2')
})

test('when all leases are over, so is the limit', async () => {
  await call(acquire('h.1', { mode: 'c', limit: 2, ttlMs: 20 }))
  const endsMs = Number(await redis.command('HGET', STATE, 'ends'))
  await until(async () => Number((await redis.command('TIME'))[0]) * 1_000 > endsMs)
  expect(await first(acquire('o.1', { mode: 'c', limit: 3, queue: '0' }))).toMatch(/^1 /)
})

test('when the last waiter is gone from a free name, so is its limit', async () => {
  const ask = () => first(acquire('o.1', { mode: 'c', limit: 0, queue: '0' }))
  await call(acquire('h.1', { mode: 'c', limit: 1 }), acquire('w.1', { mode: 'c', limit: 1 }))
  await redis.command('DEL', `${STATE}:queue`, `${STATE}:waiters`)
  expect(await ask()).toBe('3 1')

  // The lease has ended.
  const endsMs = `${Date.now() - 1_000}`
  const record = String(await redis.command('HGET', STATE, 'h.1')).split(' ')
  await redis.command('HSET', STATE, 'h.1', record.with(1, endsMs).join(' '), 'ends', endsMs)
  expect(await ask()).toMatch(/^1 /)
})

test('a forgotten outcome stays for as long as those who waited for it may ask, and no longer', async () => {
  expect(await call(acquire('h.1'), `D ${HOUR_MS} 9 h.1 0 0 0text`, 'G')).toEqual([expect.stringMatching(/^1 /), '1', '1'])
  expect(await redis.command('HKEYS', `${STATE}:outcome`)).toEqual(['text', 'ticket', 'length'])
  const ttlMs = Number(await redis.command('PTTL', `${STATE}:outcome`))
  expect(ttlMs).toBeGreaterThan(0)
  expect(ttlMs).toBeLessThanOrEqual(10_000)
})

describe('the state outlives the longest lease in it by an hour', () => {
  const ttlHours = async (): Promise<number> => Number(await redis.command('PTTL', STATE)) / HOUR_MS

  test('also when a shorter one is granted beside it, after another has ended', async () => {
    const reader = { mode: 'c', limit: 0 } as const
    await call(acquire('h.1', { ...reader, ttlMs: 3 * HOUR_MS }), acquire('h.2', { ...reader, ttlMs: 5 }))
    await until(async () => {
      await call(acquire('h.3', { ...reader, ttlMs: 1_000 }))
      return !(await isHeld('h.2'))
    })
    await call(acquire('h.4', { ...reader, ttlMs: 1_000 }))
    expect(await ttlHours()).toBeCloseTo(4, 1)
  })

  test('also when it is renewed for longer', async () => {
    await call(acquire('h.1'))
    expect(await call(`R h.1 ${2 * HOUR_MS}`)).toEqual(['1'])
    expect(await ttlHours()).toBeCloseTo(3, 1)
  })
})

describe('a claim that waits, and asks again', () => {
  const record = async (): Promise<string[]> => String(await redis.command('HGET', `${STATE}:waiters`, 'w.1')).split(' ')
  const members = (): Promise<string[]> => redis.command('ZRANGE', `${STATE}:queue`, 0, -1)

  /** Resolves to its ticket, and to how it asks again. */
  async function enqueue() {
    const ticket = String((await call(acquire('h.1'), acquire('w.1')))[1]).split(' ')[1] as string
    return { ticket, again: acquire('w.1', { ticket: Number(ticket) }) }
  }

  test('is in keys that end by themselves', async () => {
    await enqueue()
    for (const key of [`${STATE}:queue`, `${STATE}:waiters`]) expect(await redis.command('PTTL', key)).toBeGreaterThan(HOUR_MS - 10_000)
  })

  test('keeps its place, and has shown life', async () => {
    const { ticket, again } = await enqueue()
    await call(acquire('v.1'))
    const [before, queue] = [await record(), await members()]
    const { calls, result } = await redis.countCommands(() => first(again))
    expect(result).toMatch(new RegExp(`^0 ${ticket} \\d+ 2$`))
    expect(await members()).toEqual(queue)
    expect((await record()).with(6, '')).toEqual(before.with(6, ''))
    expect(await until(async () => (await first(again)) && Number((await record())[6]) > Number(before[6]))).toBe(true)
    // Of very many that wait, each does so every few seconds.
    expect(calls).not.toHaveProperty('pexpire')
  })

  test('comes back to its place when the queue was lost alone', async () => {
    const { again } = await enqueue()
    const queue = await members()
    await redis.command('DEL', `${STATE}:queue`)
    await first(again)
    expect(await members()).toEqual(queue)
  })

  test('comes back to its place when its record was lost alone', async () => {
    const { ticket, again } = await enqueue()
    await redis.command('DEL', `${STATE}:waiters`)
    expect(await first(again)).toMatch(new RegExp(`^0 ${ticket} `))
    expect((await record())[5]).toBe(ticket)
  })

  test('keeps the queue from ending', async () => {
    const { again } = await enqueue()
    const keys = [`${STATE}:queue`, `${STATE}:waiters`]
    for (const key of keys) await redis.command('PEXPIRE', key, 200_000)
    const fields = await record()
    await redis.command('HSET', `${STATE}:waiters`, 'w.1', fields.with(6, String(Number(fields[6]) - 100_000)).join(' '))
    await first(again)
    for (const key of keys) expect(await redis.command('PTTL', key)).toBeGreaterThan(HOUR_MS - 10_000)
  })
})

test('a waiter whose record was lost is in nobody’s way', async () => {
  await call(acquire('h.1'), acquire('w.1'))
  await redis.command('DEL', `${STATE}:waiters`)
  expect(await first(acquire('v.1'))).toMatch(/^0 /)
  expect(await call('L h.1 0 0 0')).toEqual(['1'])
  expect(await isHeld('v.1')).toBe(true)
})

test('a greeting is heard on its channel, also beside other operations', async () => {
  const listener = await redis.connect()
  const heard: string[] = []
  await listener.subscribe('a b', (message) => heard.push(message))
  expect(await call(acquire('h.1'), 'H a b', 'H nobody')).toEqual([expect.stringMatching(/^1 /), '1', '1'])
  await until(() => heard.length === 1)
  expect(heard).toEqual([GREETING])
})

/** On a Cluster nobody knows how many hear PUBLISH, and SPUBLISH reaches those only who listen on the same node. */
describe('who is woken as on a Cluster', () => {
  const permits = (count: number, wake: string) => ({ mode: 'c', permits: count, limit: 3, wake }) as const

  test('by PUBLISH is taken for somebody who hears it', async () => {
    await call(acquire('h.1'), acquire('w.1', { wake: 'c' }))
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect(calls).toMatchObject({ publish: 1 })
    expect(await isHeld('w.1')).toBe(true)
  })

  test('by PUBLISH stands in the way of smaller claims while there is no room', async () => {
    await call(acquire('h.1', permits(2, '-')), acquire('w.1', permits(3, 'c')), acquire('v.1', permits(1, '-')))
    expect([await isQueued('w.1'), await isQueued('v.1')]).toEqual([true, true])
  })

  /** Hears as the session `w` does. */
  async function listen() {
    const listener = await redis.connect()
    const heard: string[] = []
    const channel = `${STATE}:inbox:${sha1('w')}`
    await listener.subscribe(channel, (message) => heard.push(message), 'SSUBSCRIBE')
    return { heard, leave: () => listener.unsubscribe(channel, 'SUNSUBSCRIBE') }
  }

  test('by SPUBLISH hears it on a channel in the slot of the name', async () => {
    const { heard } = await listen()
    await call(acquire('h.1'), acquire('w.1', { wake: 's' }), 'L h.1 0 0 0')
    await until(() => heard.length > 0)
    expect(heard).toEqual([expect.stringMatching(/^g 1 \d+ \d+ 5000 0 [0-9a-f]{40}$/)])
    expect(await isHeld('w.1')).toBe(true)
  })

  test('by SPUBLISH, and gone, is passed over, and told by PUBLISH to come back', async () => {
    const { leave } = await listen()
    await call(acquire('h.1'), acquire('w.1', { wake: 's' }), acquire('v.1'))
    await leave()
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect(calls).toMatchObject({ spublish: 1, publish: 1 })
    expect([await isQueued('w.1'), await isHeld('v.1')]).toEqual([false, true])
  })

  test('by SPUBLISH, and gone, is in nobody’s way while there is no room, and called back as well', async () => {
    const { leave } = await listen()
    await call(acquire('h.1', permits(2, '-')), acquire('w.1', permits(3, 's')))
    await leave()
    const { calls } = await redis.countCommands(() => call(acquire('v.1', permits(1, '-'))))
    expect(calls).toMatchObject({ publish: 1 })
    expect([await isQueued('w.1'), await isHeld('v.1')]).toEqual([false, true])
  })

  test('by SPUBLISH, and not listening there yet, is told by PUBLISH', async () => {
    await call(acquire('h.1'), acquire('w.1', { wake: 's' }))
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect(calls).toMatchObject({ publish: 1 })
    expect(await isHeld('w.1')).toBe(true)
  })

  test('by SPUBLISH on the node that had the slot before is told by PUBLISH', async () => {
    const { leave } = await listen()
    await call(acquire('h.1'), acquire('w.1', { wake: 's' }))
    await leave()
    const record: string = await redis.command('HGET', `${STATE}:waiters`, 'w.1')
    await redis.command('HSET', `${STATE}:waiters`, 'w.1', record.replace(' s ', ' sanother '))
    const { calls } = await redis.countCommands(() => call('L h.1 0 0 0'))
    expect(calls).toMatchObject({ publish: 1 })
    expect(await isHeld('w.1')).toBe(true)
  })
})
