import { describe, expect, test } from 'vitest'
import { readVoterRecord, writeVoterRecord } from '../../../src/store/redis/quorum/voter-record.js'
import { batch } from '../../../src/store/redis/scripts.generated.js'
import { useRedis } from '../../support/servers/redis.js'
import { acquireOperation, createScriptRunner, STATE_KEY } from '../../support/store/scripts.js'

/** When the server has reached `maxmemory` and cannot evict, every operation of existing holders and waiters must still work. */

const redis = useRedis()
const VOTER = 'voter'
const scripts = {
  'one server': createScriptRunner(redis),
  'one of several servers': createScriptRunner(redis, { voterKey: VOTER }),
  'with halocksmith 2': createScriptRunner(redis, { protocol: 'setnx', oldPrefix: 'p:' }),
}
type Kind = keyof typeof scripts

/** Replaces the placeholder `later` with a token one second after the last one, as a process would report after local handoffs. */
async function withToken(operation: string): Promise<string> {
  const token = Number((await redis.command('HGET', STATE_KEY, 'token')) ?? 0)
  return operation.replace('later', `${token + 1_000_000}`)
}

/**
 * Runs each operation in a separate script call, because a deletion by one operation would permit the writes of all others in that call.
 */
async function runOperations(kind: Kind, operations: readonly string[]): Promise<string[]> {
  const replies: string[] = []
  for (const operation of operations) {
    const resolved = await withToken(operation)
    const [reply] = await scripts[kind](kind === 'one of several servers' ? `${Date.now()}000 ${resolved}` : resolved)
    replies.push(`${reply}`)
  }
  return replies
}

const server = { command: (args: readonly string[]) => redis.command(...args) }

/** Writes the voter record, without which a quorum node rejects every call with NOVOTE. */
async function admitVoter(): Promise<void> {
  await writeVoterRecord(server, VOTER, {
    maxLeaseMs: 60_000,
    decision: { basedOn: await readVoterRecord(server, VOTER), quarantineMs: 0, peers: ['note'] },
  })
}

async function whileFull<T>(work: () => Promise<T>): Promise<T> {
  await redis.command('CONFIG', 'SET', 'maxmemory', 1)
  try {
    return await work()
  } finally {
    await redis.command('CONFIG', 'SET', 'maxmemory', 0)
  }
}

const reader = { mode: 'c' } as const
const held = [acquireOperation('h.1')]
const readers = [acquireOperation('h.1', reader), acquireOperation('h.2', reader)]
const contended = [...held, acquireOperation('w.1')]
const once = (id: string, ticket = 0) => acquireOperation(id, { ticket }).replace('A ', 'O ').replace('info', '["once"]')
const LARGE = 'x'.repeat(1_000_000)

/** Each case: the setup operations, the operations to run while memory is full, and their expected replies. */
const CASES: Record<string, [before: string[], then: string[], replies: RegExp[]]> = {
  'a renewal': [held, ['R h.1 90000'], [/^1 \d+$/]],
  'a check of the grace record': [[], ['K caller - - -'], [/^1,-,/]],
  'a renewal after a local handoff': [held, ['R h.1 90000 later info2'], [/^1 \d+$/]],
  'a renewal by one of several readers after a local handoff': [readers, ['R h.2 90000 later info2'], [/^1 \d+$/]],
  'a retried request of the holder': [held, [acquireOperation('h.1')], [/^1 /]],
  'a retried request of a waiter': [contended, [acquireOperation('w.1')], [/^0 \d+ \d+ 1$/]],
  'a retried request of one of several waiters': [
    [...contended, acquireOperation('w.2')],
    [acquireOperation('w.1'), acquireOperation('w.2')],
    [/^0 .* 2$/, /^0 .* 2$/],
  ],
  'a release': [held, ['L h.1 0 0 0'], [/^1$/]],
  'a release with a later token': [held, ['L h.1 0 0 later'], [/^1$/]],
  'a release of one of several readers, with a later token': [readers, ['L h.1 0 0 later'], [/^1$/]],
  'a release that grants the next waiter': [contended, ['L h.1 0 0 later', acquireOperation('w.1')], [/^1$/, /^1 /]],
  'a release with keepMs': [held, ['L h.1 60000 0 later', 'R h.1 90000'], [/^1$/, /^0$/]],
  'a release with keepMs by one of several readers': [readers, ['L h.1 60000 0 later', 'R h.2 90000'], [/^1$/, /^1 \d+$/]],
  'the cancellation of a waiter': [contended, ['L w.1 0 1 0', 'L h.1 0 0 0'], [/^0$/, /^1$/]],
  'the cancellation of an unknown claim': [held, ['L w.1 0 1 0', acquireOperation('w.1')], [/^0$/, /^4$/]],
  'the cancellation of a claim on an unknown name': [[], ['L w.1 0 1 0', acquireOperation('w.1')], [/^0$/, /^4$/]],
  'a release with a result': [held, ['D 60000 9 h.1 0 0 0done', once('o.1')], [/^1$/, /^6,done$/]],
  'a release with a later token and a large result': [held, [`D 60000 24 h.1 0 0 later${LARGE}`, once('o.1')], [/^1$/, /^6,x+$/]],
  'the delivery of a result to a waiter': [
    [...held, once('w.1')],
    ['D 0 9 h.1 0 0 0done', once('w.1', 1)],
    [/^1$/, /^6,done$/],
  ],
  'a query for the expiry of a result': [[...held, 'D 60000 9 h.1 0 0 0done'], ['E'], [/^[1-9]\d+$/]],
  'fetching a withheld result': [[...held, 'D 60000 9 h.1 0 0 0done'], ['V'], [/^6,done$/]],
  'forgetting a result': [[...held, 'D 60000 9 h.1 0 0 0done'], ['G'], [/^1$/]],
  'forgetting a specific result': [
    [...held, 'D 60000 9 h.1 0 0 0done'],
    ['G =else', 'G =done'],
    [/^0$/, /^1$/],
  ],
  'a downgrade': [held, ['W h.1 later', 'R h.1 90000'], [/^1$/, /^1 \d+$/]],
  'a downgrade that admits a reader': [
    [...held, acquireOperation('w.1', reader)],
    ['W h.1 later', acquireOperation('w.1', reader)],
    [/^1$/, /^1 /],
  ],
  'the replacement of a holder of permits': [
    [acquireOperation('h.1', { mode: 'c', limit: 5, permits: 2 })],
    ['P m.1 1 5 0 h.1, info', 'R m.1 90000'],
    [/^1$/, /^1 \d+$/],
  ],
  'a move to a pool': [[acquireOperation('h.1', { mode: 'c', limit: 5 })], ['M h.1 600 60000   [0]\ninfo', 'Q'], [/^1$/, /;a1"/]],
  'a refund from a pool': [
    [acquireOperation('h.1', { mode: 'c', limit: 5, permits: 3 }), 'M h.1 600 60000 r1  [0]\ninfo'],
    ['M h.1 600 60000 r1 1 [0]\ninfo', 'Q'],
    [/^1$/, /;a2"/],
  ],
  'a forced release': [held, ['F', 'R h.1 90000'], [/^1$/, /^0$/]],
  'a forced release that grants the next waiter': [contended, ['F', acquireOperation('w.1')], [/^1$/, /^1 /]],
  'a query for holders': [held, ['Q', 'Q h'], [/h\.1/, /h\.1/]],
  'a steal from the holder': [held, [acquireOperation('s.1', { queue: '0' }).replace('A ', 'S ')], [/^1 /]],
  'yielding a minority grant': [
    contended,
    [acquireOperation('h.1', { queue: `2:${1e16}:${1e15}` }), acquireOperation('h.1', { queue: `3:${1e16}:${1e15}` })],
    [/^0|^1/, /^2$/],
  ],
}

/** Returns the opcodes of all operations that a script supports. */
const getOpcodes = (source: string) => /operations = \{(.*?)\}/s.exec(source)?.[1]?.match(/\b[A-Z](?= =)/g) ?? []

describe.each(Object.keys(scripts) as Kind[])('while memory is full, %s', (kind) => {
  const supported = new Set(getOpcodes(batch))
  const cases = Object.entries(CASES)

  test.each(cases)('executes %s', async (_, [before, then, expected]) => {
    if (kind === 'one of several servers') await admitVoter()
    await runOperations(kind, before)
    const replies = await whileFull(async () => {
      // Verify that the server does reject writes that need memory.
      await expect(redis.command('SET', 'more', 'x')).rejects.toThrow('OOM')
      return runOperations(kind, then)
    })
    expect(replies).toEqual(expected.map((pattern) => expect.stringMatching(pattern)))
  })

  test('covers every operation', () => {
    expect(new Set(cases.flatMap(([, [before, then]]) => [...before, ...then].map(([letter]) => letter)))).toEqual(supported)
  })

  test('rejects a new claim and creates no key', async () => {
    const isQuorumNode = kind === 'one of several servers'
    if (isQuorumNode) await admitVoter()
    for (const operation of [acquireOperation('n.1'), acquireOperation('n.1', reader)]) {
      expect(await whileFull(() => runOperations(kind, [operation]))).toEqual([expect.stringContaining('OOM')])
    }
    expect(await redis.keys()).toEqual(isQuorumNode ? [VOTER] : [])
  })
})

test('while memory is full, rejects a new claim even after a cancellation in the same call', async () => {
  const replies = await whileFull(() => scripts['one server']('L w.1 0 1 0', acquireOperation('n.1')))
  expect(replies.map(String)).toEqual(['0', expect.stringContaining('OOM')])
})

test('while memory is full, updates the voter record of a restarted quorum node', async () => {
  await admitVoter()
  await redis.command('HSET', VOTER, 'run', 'another')
  await whileFull(async () => {
    const record = await readVoterRecord(server, VOTER)
    expect(record.state).toBe('former')
    await writeVoterRecord(server, VOTER, { maxLeaseMs: 90_000, decision: { basedOn: record, quarantineMs: 0, peers: ['note'] } })
  })
  expect(await readVoterRecord(server, VOTER)).toMatchObject({ state: 'present', maxLeaseMs: 90_000 })
})
