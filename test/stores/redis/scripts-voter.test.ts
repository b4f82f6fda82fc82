import { beforeEach, describe, expect, test } from 'vitest'
import { readVoterRecord, writeVoterRecord } from '../../../src/store/redis/quorum/voter-record.js'
import { scriptFor } from '../../../src/store/redis/script.js'
import { useRedis } from '../../support/servers/redis.js'
import { acquireOperation, createScriptRunner, STATE_KEY } from '../../support/store/scripts.js'
import { until } from '../../support/util/until.js'

/** The voter record of a quorum node, and when the node may vote. Runs the scripts directly on a real server. */

const redis = useRedis()
const KEY = 'voter'
const DAY_MS = 24 * 3_600_000
const call = createScriptRunner(redis, { voterKey: KEY })
const server = { command: (args: readonly string[]) => redis.command(...args) }

/** The time that the client proposes, in microseconds. Tokens and tickets are derived from it. */
const PROPOSED_US = 1_700_000_000_000_000
const proposing = (us: number, operation: string) => `${us} ${operation}`
/** Writes a verdict, based on the current voter record, that sets when the server may vote. */
async function mayVoteIn(quarantineMs: number, peers = ['note']): Promise<void> {
  await writeVoterRecord(server, KEY, {
    maxLeaseMs: 60_000,
    decision: { basedOn: await readVoterRecord(server, KEY), quarantineMs, peers },
  })
}
/** Runs a read-only operation, which resolves only if the server may vote. */
const vote = (): Promise<unknown> => call(proposing(PROPOSED_US, 'Q '))
const field = (name: string): Promise<string | null> => redis.command('HGET', KEY, name)
const seconds = async (): Promise<number> => Number((await redis.command('TIME'))[0])
/** Returns the remaining quarantine time. */
const getQuarantineMs = async (): Promise<number> => Number(await field('until')) - (await seconds()) * 1_000

describe('a server', () => {
  test('without a voter record does not vote', async () => {
    await expect(vote()).rejects.toThrow('NOVOTE no memory')
  })

  test('that may have lost a grant is quarantined until the grant expires, and reports the remaining time', async () => {
    await mayVoteIn(60_000)
    const rejection: Error = await vote().then(String, (error) => error)
    expect(Number(/^NOVOTE for (\d+) ms/.exec(rejection.message)?.[1])).toBeGreaterThan(50_000)
  })

  test('that may have lost a grant is quarantined for at most its longest lease if the clock is set back', async () => {
    await mayVoteIn(10_000)
    await redis.command('HSET', KEY, 'until', Date.now() + 3_600_000)
    await expect(vote()).rejects.toThrow(/^NOVOTE for 6\d{4} ms/)
    expect(await getQuarantineMs()).toBeLessThanOrEqual(62_000)
  })

  test('that has completed its quarantine is not quarantined again if the clock is set back', async () => {
    await mayVoteIn(0)
    await vote()
    expect(Number(await field('until'))).toBe(0)
    // The field keeps the width that released versions write.
    expect(await field('until')).toMatch(/^\d{13}$/)
    await vote()
  })

  test('that needs no quarantine votes', async () => {
    await mayVoteIn(0)
    await vote()
  })

  test.each([1, 2])('reports its own time, not the proposed time, in a batch of %i', async (count) => {
    await mayVoteIn(0)
    const settings = { inboxPrefix: 'p:inbox:', claimWindowMs: 5_000, waiterLifeMs: 10_000, oldPrefix: undefined, voterKey: KEY }
    const { source } = scriptFor({ ...settings, protocol: 'queue' })
    const operations = Array.from({ length: count }, (_, i) => proposing(PROPOSED_US, acquireOperation(`h.${i}`)))
    const reply: string = await redis.command('EVAL', source, count, ...operations.map((_, i) => `p:{${i}}`), ...operations, '')
    expect(Math.abs(Number(reply.split('\n')[0]) / 1e6 - (await seconds()))).toBeLessThan(60)
  })

  test('that was restarted does not vote, even with a voter record from an earlier run', async () => {
    await mayVoteIn(0)
    await redis.command('HSET', KEY, 'run', 'another')
    await expect(vote()).rejects.toThrow('NOVOTE restarted')
    expect(await readVoterRecord(server, KEY)).toMatchObject({ state: 'former', name: 'another', maxLeaseMs: 60_000 })
  })
})

describe('the last save', () => {
  beforeEach(async () => {
    await mayVoteIn(0)
  })

  /** Retries until the call runs in the same second as the save or, if `sameSecond` is false, in a later second. */
  async function voteAfterSave(sameSecond: boolean): Promise<string> {
    for (;;) {
      await redis.command('HDEL', KEY, 'saved')
      await redis.command('SAVE')
      const saved: number = await redis.command('LASTSAVE')
      if (!sameSecond) await until(async () => (await seconds()) > saved, { intervalMs: 20 })
      await vote()
      if (!sameSecond || (await seconds()) === saved) return String(saved)
    }
  }

  test('is recorded in a later second, which avoids the INFO call for the run id', async () => {
    expect(await voteAfterSave(false)).toBe(await field('saved'))
    const { calls } = await redis.countCommands(vote)
    expect(calls).not.toHaveProperty('info')
  })

  test('is not recorded within the same second, in which the server could have restarted', async () => {
    await voteAfterSave(true)
    expect(await field('saved')).toBeNull()
  })

  test('does not rule out a restart if it differs from the recorded one', async () => {
    await redis.command('HSET', KEY, 'run', 'another', 'saved', '1')
    await expect(vote()).rejects.toThrow('NOVOTE restarted')
  })
})

describe('writing the voter record', () => {
  test('does not change a quarantine that is already set', async () => {
    await mayVoteIn(60_000)
    await mayVoteIn(90_000)
    expect(await getQuarantineMs()).toBeLessThanOrEqual(61_000)
    expect(await getQuarantineMs()).toBeGreaterThan(50_000)
  })

  test('can extend but never shorten the quarantine after a restart', async () => {
    await mayVoteIn(60_000)
    await redis.command('HSET', KEY, 'run', 'another', 'saved', '1')
    await mayVoteIn(0)
    expect(await getQuarantineMs()).toBeGreaterThan(50_000)
    expect([await field('run'), await field('saved')]).toEqual([expect.stringMatching(/^\w{40}$/), null])
    await redis.command('HSET', KEY, 'run', 'another')
    await mayVoteIn(90_000)
    expect(await getQuarantineMs()).toBeGreaterThan(80_000)
  })

  test('has no effect if the server has lost its data since the record was read', async () => {
    const record = await readVoterRecord(server, KEY)
    expect(record).toMatchObject({ state: 'blank', maxLeaseMs: 0 })
    expect((await readVoterRecord(server, KEY)).name).toBe(record.name)
    await redis.command('DEL', KEY)
    const newRecord = await writeVoterRecord(server, KEY, {
      maxLeaseMs: 1,
      decision: { basedOn: record, quarantineMs: 0, peers: ['note'] },
    })
    expect(newRecord.name).not.toBe(record.name)
    await expect(vote()).rejects.toThrow('NOVOTE no memory')
    // Simulate a snapshot from an earlier run: later writes are unknown.
    await redis.command('HSET', KEY, 'blank', `another${newRecord.name.slice(newRecord.name.indexOf('-'))}`)
    expect(await readVoterRecord(server, KEY)).toMatchObject({ state: 'blank', idleMs: 0 })
  })

  test('with a provisional verdict blocks voting until the final verdict, and reads back as provisional', async () => {
    await mayVoteIn(60_000, [])
    const record = await readVoterRecord(server, KEY)
    expect(record.state).toBe('lost')
    await expect(vote()).rejects.toThrow('NOVOTE no memory')
    await mayVoteIn(-1, [])
    expect(await readVoterRecord(server, KEY)).toMatchObject({ state: 'blank', name: record.name })
    await expect(vote()).rejects.toThrow('NOVOTE no memory')
    await mayVoteIn(0)
    await vote()
  })

  test('stores the peers that were initialized together', async () => {
    const record = await readVoterRecord(server, KEY)
    await writeVoterRecord(server, KEY, {
      maxLeaseMs: 1,
      decision: { basedOn: record, quarantineMs: 0, peers: [record.name, 'b-1', 'c-1'] },
    })
    expect(await readVoterRecord(server, KEY)).toMatchObject({ state: 'present', peers: [record.name, 'b-1', 'c-1'] })
  })

  test('keeps the longest lease, and expires after more than a year', async () => {
    for (const [longestMs, expectedMs] of [
      [1, 1],
      [5_000, 5_000],
      [1_000, 5_000],
      [9_000, 9_000],
    ] as const) {
      await writeVoterRecord(server, KEY, { maxLeaseMs: longestMs })
      expect(await field('longest')).toBe(String(expectedMs))
    }
    expect(await field('until')).toBeNull()
    const ttlMs: number = await redis.command('PTTL', KEY)
    expect(ttlMs / DAY_MS).toBeCloseTo(400, 2)
  })

  test('keeps one entry for leases of a similar duration', async () => {
    const leases = Array.from({ length: 1_000 }, (_, i) => ({ leaseMs: 60_000 - i, remainingMs: DAY_MS + i }))
    await writeVoterRecord(server, KEY, { maxLeaseMs: 600_000, leases: [...leases, { leaseMs: 600_000, remainingMs: -DAY_MS }] })
    expect((await readVoterRecord(server, KEY)).leases).toEqual([
      { leaseMs: 60_000, remainingMs: expect.closeTo(DAY_MS, -5) },
      { leaseMs: 600_000, remainingMs: expect.closeTo(-DAY_MS, -5) },
    ])
  })

  test('lists a lease for 30 days after its end', async () => {
    const leases = [
      { leaseMs: 60_000, remainingMs: -29.5 * DAY_MS },
      { leaseMs: 600_000, remainingMs: -30.5 * DAY_MS },
    ]
    await writeVoterRecord(server, KEY, { maxLeaseMs: 600_000, leases })
    expect((await readVoterRecord(server, KEY)).leases.map(({ leaseMs }) => leaseMs)).toEqual([60_000])
  })

  test('derives the time of the last announcement of version 3.3 from the TTL that it has set', async () => {
    await redis.command('HSET', KEY, 'longest', 60_000)
    await redis.command('PEXPIRE', KEY, 25 * DAY_MS)
    // That was 5 days ago, and such a lease is in use for another 25 hours and its own duration.
    const remainingMs = -5 * DAY_MS + 25 * 3_600_000 + 60_000
    expect((await readVoterRecord(server, KEY)).leases).toEqual([{ leaseMs: 60_000, remainingMs: expect.closeTo(remainingMs, -5) }])
  })
})

/** Tokens are 16 apart: each holder has the following 15 for local handoffs. */
describe('a renewal with a token from a local handoff', () => {
  const reader = { mode: 'c', limit: 0 } as const
  const parseToken = async (reply: Promise<unknown[]>): Promise<number> => Number(String((await reply)[0]).split(' ')[1])

  test.each([
    ['a token in its own range', 15, '1'],
    ["a token in another holder's range", 16, '2'],
    ['a token above all ranges', 47, '1'],
  ])('accepts the token or keeps the old one: %s', async (_, offset, reply) => {
    await mayVoteIn(0)
    const token = await parseToken(call(proposing(PROPOSED_US, acquireOperation('h.1', reader))))
    await call(proposing(PROPOSED_US, acquireOperation('h.2', reader)))
    expect(await call(proposing(PROPOSED_US, `R h.1 60000 ${token + offset} info`))).toEqual([
      `${reply} ${reply === '1' ? token + offset : token}`,
    ])
  })

  test('reserves the following tokens for the holder, so that the next grant is above them', async () => {
    await mayVoteIn(0)
    const token = await parseToken(call(proposing(PROPOSED_US, acquireOperation('h.1', reader))))
    await call(proposing(PROPOSED_US, `R h.1 60000 ${token + 100} info`))
    expect(await parseToken(call(proposing(PROPOSED_US, acquireOperation('h.2', reader))))).toBe(token + 100 + 15 + 16)
  })
})

/** Too few servers granted the claim, so each of them revokes its grant. */
describe('a claim that yields a minority grant', () => {
  /** Sets up a split vote: `h.1` holds the lock, and `w.1` waits with an earlier ticket. */
  async function createSplitVote(): Promise<number> {
    await mayVoteIn(0)
    const [granted] = await call(proposing(PROPOSED_US + 9, acquireOperation('h.1')), proposing(PROPOSED_US, acquireOperation('w.1')))
    return Number(String(granted).split(' ')[1])
  }

  test('is queued behind earlier waiters', async () => {
    const token = await createSplitVote()
    const [reply] = await call(proposing(PROPOSED_US + 9, acquireOperation('h.1', { queue: `2:${token}:${Date.now()}` })))
    expect(reply).toMatch(new RegExp(`^0 ${PROPOSED_US + 9} `))
    expect([await redis.command('HEXISTS', STATE_KEY, 'w.1'), await redis.command('HEXISTS', STATE_KEY, 'h.1')]).toEqual([1, 0])
  })

  test('is not queued if it does not wait', async () => {
    const token = await createSplitVote()
    expect(await call(proposing(PROPOSED_US + 9, acquireOperation('h.1', { queue: `3:${token}:${Date.now()}` })))).toEqual(['2'])
    expect([await redis.command('HEXISTS', STATE_KEY, 'w.1'), await redis.command('EXISTS', `${STATE_KEY}:queue`)]).toEqual([1, 0])
  })

  test('keeps its grant if the request is older than a tombstone lasts', async () => {
    const token = await createSplitVote()
    await call(proposing(PROPOSED_US + 9, acquireOperation('h.1', { queue: `3:${token}:${Date.now() - 30_000}` })))
    expect(await redis.command('HEXISTS', STATE_KEY, 'h.1')).toBe(1)
  })

  test('keeps a newer grant than the one that the request yields', async () => {
    const token = await createSplitVote()
    expect(await call(proposing(PROPOSED_US + 9, acquireOperation('h.1', { queue: `2:${token - 1}:${Date.now()}` })))).toEqual([
      expect.stringMatching(`^1 ${token} `),
    ])
  })
})
