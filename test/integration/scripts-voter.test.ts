import { beforeEach, describe, expect, test } from 'vitest'
import { scriptFor } from '../../src/store/redis/script.js'
import { readMemory, writeMemory } from '../../src/store/redis/voter-memory.js'
import { useRedis } from '../support/servers/redis.js'
import { acquire, STATE, scriptsOn } from '../support/store/scripts.js'
import { until } from '../support/util/until.js'

/** What one of several independent servers knows of itself, and whether it votes: the scripts alone, on a real server. */

const redis = useRedis()
const KEY = 'voter'
const DAY_MS = 24 * 3_600_000
const call = scriptsOn(redis, { voterKey: KEY })
const server = { command: (args: readonly string[]) => redis.command(...args) }

/** The time that whoever asks proposes, in microseconds: tokens and tickets are made from it. */
const PROPOSED = 1_700_000_000_000_000
const proposing = (us: number, operation: string) => `${us} ${operation}`
/** Concludes from what the server knows now when it may vote. */
async function mayVoteIn(sitOutMs: number, peers = ['note']): Promise<void> {
  await writeMemory(server, KEY, { longestMs: 60_000, verdict: { of: await readMemory(server, KEY), sitOutMs, peers } })
}
/** Changes nothing; what it resolves with does not matter, but that it does. */
const vote = (): Promise<unknown> => call(proposing(PROPOSED, 'Q '))
const field = (name: string): Promise<string | null> => redis.command('HGET', KEY, name)
const seconds = async (): Promise<number> => Number((await redis.command('TIME'))[0])
/** For how long from now it must not vote. */
const sitsOutMs = async (): Promise<number> => Number(await field('until')) - (await seconds()) * 1_000

describe('a server', () => {
  test('that remembers nothing does not vote', async () => {
    await expect(vote()).rejects.toThrow('NOVOTE no memory')
  })

  test('that may have forgotten a grant sits out until that is over, and says for how long', async () => {
    await mayVoteIn(60_000)
    const refusal: Error = await vote().then(String, (error) => error)
    expect(Number(/^NOVOTE for (\d+) ms/.exec(refusal.message)?.[1])).toBeGreaterThan(50_000)
  })

  test('that may have forgotten a grant sits out its longest lease, also if the clock is set back', async () => {
    await mayVoteIn(10_000)
    await redis.command('HSET', KEY, 'until', Date.now() + 3_600_000)
    await expect(vote()).rejects.toThrow(/^NOVOTE for 6\d{4} ms/)
    expect(await sitsOutMs()).toBeLessThanOrEqual(62_000)
  })

  test('that has sat out its time does not do so again when the clock is set back', async () => {
    await mayVoteIn(0)
    await vote()
    expect(Number(await field('until'))).toBe(0)
    // As of those that released versions have written.
    expect(await field('until')).toMatch(/^\d{13}$/)
    await vote()
  })

  test('that has nothing to sit out votes', async () => {
    await mayVoteIn(0)
    await vote()
  })

  test.each([1, 2])('tells its own time in a call of %i, whatever is proposed', async (count) => {
    await mayVoteIn(0)
    const settings = { inboxPrefix: 'p:inbox:', claimWindowMs: 5_000, waiterLifeMs: 10_000, oldPrefix: undefined, voterKey: KEY }
    const { source } = scriptFor({ ...settings, protocol: 'queue' })
    const asked = Array.from({ length: count }, (_, i) => proposing(PROPOSED, acquire(`h.${i}`)))
    const told: string = await redis.command('EVAL', source, count, ...asked.map((_, i) => `p:{${i}}`), ...asked)
    expect(Math.abs(Number(told.split('\n')[0]) / 1e6 - (await seconds()))).toBeLessThan(60)
  })

  test('that was restarted does not vote, whatever it has of a former run', async () => {
    await mayVoteIn(0)
    await redis.command('HSET', KEY, 'run', 'another')
    await expect(vote()).rejects.toThrow('NOVOTE restarted')
    expect(await readMemory(server, KEY)).toMatchObject({ state: 'former', name: 'another', longestMs: 60_000 })
  })
})

describe('the last save', () => {
  beforeEach(async () => {
    await mayVoteIn(0)
  })

  /** Goes on until the call was made in the second of the save, or in a later one. */
  async function voteAfterSave(sameSecond: boolean): Promise<string> {
    for (;;) {
      await redis.command('HDEL', KEY, 'saved')
      await redis.command('SAVE')
      const saved: number = await redis.command('LASTSAVE')
      if (!sameSecond) await until(async () => (await seconds()) > saved, { everyMs: 20 })
      await vote()
      if (!sameSecond || (await seconds()) === saved) return String(saved)
    }
  }

  test('is noted in a later second, and spares the question for the run', async () => {
    expect(await voteAfterSave(false)).toBe(await field('saved'))
    const { calls } = await redis.countCommands(vote)
    expect(calls).not.toHaveProperty('info')
  })

  test('is not noted in its own second, in which the server may have been restarted', async () => {
    await voteAfterSave(true)
    expect(await field('saved')).toBeNull()
  })

  test('that is another than was noted is no proof', async () => {
    await redis.command('HSET', KEY, 'run', 'another', 'saved', '1')
    await expect(vote()).rejects.toThrow('NOVOTE restarted')
  })
})

describe('what is written', () => {
  test('does not change when it may vote, if that is known', async () => {
    await mayVoteIn(60_000)
    await mayVoteIn(90_000)
    expect(await sitsOutMs()).toBeLessThanOrEqual(61_000)
    expect(await sitsOutMs()).toBeGreaterThan(50_000)
  })

  test('does so after a restart: never to an earlier time', async () => {
    await mayVoteIn(60_000)
    await redis.command('HSET', KEY, 'run', 'another', 'saved', '1')
    await mayVoteIn(0)
    expect(await sitsOutMs()).toBeGreaterThan(50_000)
    expect([await field('run'), await field('saved')]).toEqual([expect.stringMatching(/^\w{40}$/), null])
    await redis.command('HSET', KEY, 'run', 'another')
    await mayVoteIn(90_000)
    expect(await sitsOutMs()).toBeGreaterThan(80_000)
  })

  test('counts for nothing when the server has lost its memory since', async () => {
    const of = await readMemory(server, KEY)
    expect(of).toMatchObject({ state: 'blank', longestMs: 0 })
    expect((await readMemory(server, KEY)).name).toBe(of.name)
    await redis.command('DEL', KEY)
    const since = await writeMemory(server, KEY, { longestMs: 1, verdict: { of, sitOutMs: 0, peers: ['note'] } })
    expect(since.name).not.toBe(of.name)
    await expect(vote()).rejects.toThrow('NOVOTE no memory')
    // A snapshot of a former run: what came after it is not known.
    await redis.command('HSET', KEY, 'blank', `another${since.name.slice(since.name.indexOf('-'))}`)
    expect(await readMemory(server, KEY)).toMatchObject({ state: 'blank', idleMs: 0 })
  })

  test('that is not the last word keeps it from voting until there is one, and is known as such', async () => {
    await mayVoteIn(60_000, [])
    const of = await readMemory(server, KEY)
    expect(of.state).toBe('lost')
    await expect(vote()).rejects.toThrow('NOVOTE no memory')
    await mayVoteIn(-1, [])
    expect(await readMemory(server, KEY)).toMatchObject({ state: 'blank', name: of.name })
    await expect(vote()).rejects.toThrow('NOVOTE no memory')
    await mayVoteIn(0)
    await vote()
  })

  test('names those that were new together', async () => {
    const of = await readMemory(server, KEY)
    await writeMemory(server, KEY, { longestMs: 1, verdict: { of, sitOutMs: 0, peers: [of.name, 'b-1', 'c-1'] } })
    expect(await readMemory(server, KEY)).toMatchObject({ state: 'present', peers: [of.name, 'b-1', 'c-1'] })
  })

  test('is the longest lease of all, and for a month', async () => {
    for (const [longestMs, known] of [
      [1, 1],
      [5_000, 5_000],
      [1_000, 5_000],
      [9_000, 9_000],
    ] as const) {
      await writeMemory(server, KEY, { longestMs })
      expect(await field('longest')).toBe(String(known))
    }
    expect(await field('until')).toBeNull()
    const ttlMs: number = await redis.command('PTTL', KEY)
    expect(ttlMs / DAY_MS).toBeCloseTo(30, 2)
  })
})

/** Tokens are 16 apart: behind each its holder has 15 to hand the lock on with. */
describe('a renewal with a token that was used inside a process', () => {
  const reader = { mode: 'c', limit: 0 } as const
  const tokenOf = async (reply: Promise<unknown[]>): Promise<number> => Number(String((await reply)[0]).split(' ')[1])

  test.each([
    ['one of its own', 15, '1'],
    ['one that another holder may have', 16, '2'],
    ['one larger than all', 47, '1'],
  ])('takes %s, or says that the old one stays', async (_, ahead, reply) => {
    await mayVoteIn(0)
    const token = await tokenOf(call(proposing(PROPOSED, acquire('h.1', reader))))
    await call(proposing(PROPOSED, acquire('h.2', reader)))
    expect(await call(proposing(PROPOSED, `R h.1 60000 ${token + ahead} info`))).toEqual([reply])
  })

  test('leaves its holder those behind it: the next is larger', async () => {
    await mayVoteIn(0)
    const token = await tokenOf(call(proposing(PROPOSED, acquire('h.1', reader))))
    await call(proposing(PROPOSED, `R h.1 60000 ${token + 100} info`))
    expect(await tokenOf(call(proposing(PROPOSED, acquire('h.2', reader))))).toBe(token + 100 + 15 + 16)
  })
})

/** Too few servers granted it: each takes its grant back. */
describe('a claim that gives back what a minority granted', () => {
  /** `h.1` holds; `w.1` waits, before it by its ticket. */
  async function split(): Promise<number> {
    await mayVoteIn(0)
    const [granted] = await call(proposing(PROPOSED + 9, acquire('h.1')), proposing(PROPOSED, acquire('w.1')))
    return Number(String(granted).split(' ')[1])
  }

  test('goes into the queue, behind whoever came before', async () => {
    const token = await split()
    const [reply] = await call(proposing(PROPOSED + 9, acquire('h.1', { queue: `2:${token}` })))
    expect(reply).toMatch(new RegExp(`^0 ${PROPOSED + 9} `))
    expect([await redis.command('HEXISTS', STATE, 'w.1'), await redis.command('HEXISTS', STATE, 'h.1')]).toEqual([1, 0])
  })

  test('or asks for nothing more', async () => {
    const token = await split()
    expect(await call(proposing(PROPOSED + 9, acquire('h.1', { queue: `3:${token}` })))).toEqual(['2'])
    expect([await redis.command('HEXISTS', STATE, 'w.1'), await redis.command('EXISTS', `${STATE}:queue`)]).toEqual([1, 0])
  })

  test('keeps a later grant, which that request knew nothing of', async () => {
    const token = await split()
    expect(await call(proposing(PROPOSED + 9, acquire('h.1', { queue: `2:${token - 1}` })))).toEqual([
      expect.stringMatching(`^1 ${token} `),
    ])
  })
})
