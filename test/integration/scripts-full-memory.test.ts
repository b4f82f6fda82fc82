import { describe, expect, test } from 'vitest'
import { batch, setnx } from '../../src/store/redis/scripts.generated.js'
import { readMemory, writeMemory } from '../../src/store/redis/voter-memory.js'
import { useRedis } from '../support/servers/redis.js'
import { acquire, STATE, scriptsOn } from '../support/store/scripts.js'

/** A server that refuses to grow (`maxmemory` is reached, and nothing may be evicted): whoever holds a lock or waits for one does all that he could do before. */

const redis = useRedis()
const VOTER = 'voter'
const scripts = {
  'one server': scriptsOn(redis),
  'one of several servers': scriptsOn(redis, { voterKey: VOTER }),
  'with halocksmith 2': scriptsOn(redis, { protocol: 'setnx', oldPrefix: 'p:' }),
}
type Kind = keyof typeof scripts

/** The token that a process used last under its grant, where it handed the lock on inside: in the place of `later`, a second behind the last one. */
async function withToken(operation: string): Promise<string> {
  const token = Number((await redis.command('HGET', STATE, 'token')) ?? 0)
  return operation.replace('later', `${token + 1_000_000}`)
}

/** Carries out operations, each in a call of its own: a removal by one makes the writes of all others in its call possible. */
async function play(kind: Kind, operations: readonly string[]): Promise<string[]> {
  const replies: string[] = []
  for (const operation of operations) {
    const words = await withToken(operation)
    const [reply] = await scripts[kind](kind === 'one of several servers' ? `${Date.now()}000 ${words}` : words)
    replies.push(`${reply}`)
  }
  return replies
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
const held = [acquire('h.1')]
const readers = [acquire('h.1', reader), acquire('h.2', reader)]
const awaited = [...held, acquire('w.1')]
const once = (id: string, ticket = 0) => acquire(id, { ticket }).replace('A ', 'O ').replace('info', '["once"]')
const LARGE = 'x'.repeat(1_000_000)

/** What is done before, what then, and its replies. */
const CASES: Record<string, [before: string[], then: string[], replies: RegExp[]]> = {
  'a renewal': [held, ['R h.1 90000'], [/^1$/]],
  'a renewal by who was handed the lock inside its process': [held, ['R h.1 90000 later info2'], [/^1$/]],
  'a renewal of one of several readers, handed on': [readers, ['R h.2 90000 later info2'], [/^1$/]],
  'a request that is sent again by who holds': [held, [acquire('h.1')], [/^1 /]],
  'a request that is sent again by who waits': [awaited, [acquire('w.1')], [/^0 \d+ \d+ 1$/]],
  'a request of one of many that wait': [
    [...awaited, acquire('w.2')],
    [acquire('w.1'), acquire('w.2')],
    [/^0 .* 2$/, /^0 .* 2$/],
  ],
  'a release': [held, ['L h.1 0 0 0'], [/^1$/]],
  'a release with a later token': [held, ['L h.1 0 0 later'], [/^1$/]],
  'a release of one of several readers, with a later token': [readers, ['L h.1 0 0 later'], [/^1$/]],
  'a release that lets the next one in': [awaited, ['L h.1 0 0 later', acquire('w.1')], [/^1$/, /^1 /]],
  'a release that keeps the name for a while': [held, ['L h.1 60000 0 later', 'R h.1 90000'], [/^1$/, /^0$/]],
  'the same, of one of several readers': [readers, ['L h.1 60000 0 later', 'R h.2 90000'], [/^1$/, /^1$/]],
  'the withdrawal of a waiter': [awaited, ['L w.1 0 1 0', 'L h.1 0 0 0'], [/^0$/, /^1$/]],
  'the withdrawal of a claim that was never heard of': [held, ['L w.1 0 1 0', acquire('w.1')], [/^0$/, /^4$/]],
  'the same, of a name that was never heard of': [[], ['L w.1 0 1 0', acquire('w.1')], [/^0$/, /^4$/]],
  'a release with an outcome': [held, ['D 60000 9 h.1 0 0 0done', once('o.1')], [/^1$/, /^6,done$/]],
  'a release with a later token, and an outcome that is long': [held, [`D 60000 24 h.1 0 0 later${LARGE}`, once('o.1')], [/^1$/, /^6,x+$/]],
  'what is told to who waited for an outcome': [
    [...held, once('w.1')],
    ['D 0 9 h.1 0 0 0done', once('w.1', 1)],
    [/^1$/, /^6,done$/],
  ],
  'forgetting an outcome': [[...held, 'D 60000 9 h.1 0 0 0done'], ['G'], [/^1$/]],
  'forgetting the outcome that is meant': [
    [...held, 'D 60000 9 h.1 0 0 0done'],
    ['G =else', 'G =done'],
    [/^0$/, /^1$/],
  ],
  'a downgrade': [held, ['W h.1 later', 'R h.1 90000'], [/^1$/, /^1$/]],
  'a downgrade that lets a reader in': [
    [...held, acquire('w.1', reader)],
    ['W h.1 later', acquire('w.1', reader)],
    [/^1$/, /^1 /],
  ],
  'a release by force': [held, ['F', 'R h.1 90000'], [/^1$/, /^0$/]],
  'a release by force that lets the next one in': [awaited, ['F', acquire('w.1')], [/^1$/, /^1 /]],
  'a look at who holds': [held, ['Q', 'Q h'], [/h\.1/, /h\.1/]],
  'a steal from who holds': [held, [acquire('s.1', { queue: '0' }).replace('A ', 'S ')], [/^1 /]],
  'a grant that too few servers gave, and that goes back': [
    awaited,
    [acquire('h.1', { queue: `2:${1e16}` }), acquire('h.1', { queue: `3:${1e16}` })],
    [/^0|^1/, /^2$/],
  ],
}

/** The letters of all operations that a script knows. */
const operationsOf = (source: string) => /operations = \{(.*?)\}/s.exec(source)?.[1]?.match(/\b[A-Z](?= =)/g) ?? []

describe.each(Object.keys(scripts) as Kind[])('while memory is full, %s', (kind) => {
  const known = new Set(operationsOf(kind === 'with halocksmith 2' ? setnx : batch))
  // Beside halocksmith 2 there are exclusive locks alone, and nobody waits in a queue.
  const isKnown = (operation: string) =>
    known.has(operation[0] as string) && (kind !== 'with halocksmith 2' || !/^A w|^A \S+ c/.test(operation))
  const cases = Object.entries(CASES).filter(([, [before, then]]) => [...before, ...then].every(isKnown))

  test.each(cases)('is carried out: %s', async (_, [before, then, expected]) => {
    if (kind === 'one of several servers') {
      await writeMemory(server, VOTER, {
        longestMs: 60_000,
        verdict: { of: await readMemory(server, VOTER), sitOutMs: 0, peers: ['note'] },
      })
    }
    await play(kind, before)
    const replies = await whileFull(async () => {
      // It does refuse what grows.
      await expect(redis.command('SET', 'more', 'x')).rejects.toThrow('OOM')
      return play(kind, then)
    })
    expect(replies).toEqual(expected.map((one) => expect.stringMatching(one)))
  })

  test('all operations were tried', () => {
    expect(new Set(cases.flatMap(([, [before, then]]) => [...before, ...then].map(([letter]) => letter)))).toEqual(known)
  })

  test('a new claim is refused, and leaves nothing', async () => {
    if (kind === 'one of several servers') return
    for (const operation of [acquire('n.1'), acquire('n.1', reader)]) {
      expect(await whileFull(() => play(kind, [operation]))).toEqual([expect.stringContaining('OOM')])
    }
    expect(await redis.keys()).toEqual([])
  })
})

test('while memory is full, a new claim is refused, though a withdrawal before it made room', async () => {
  const replies = await whileFull(() => scripts['one server']('L w.1 0 1 0', acquire('n.1')))
  expect(replies.map(String)).toEqual(['0', expect.stringContaining('OOM')])
})

const server = { command: (args: readonly string[]) => redis.command(...args) }

test('while memory is full, one of several servers that was restarted is told when it may vote', async () => {
  await writeMemory(server, VOTER, { longestMs: 60_000, verdict: { of: await readMemory(server, VOTER), sitOutMs: 0, peers: ['note'] } })
  await redis.command('HSET', VOTER, 'run', 'another')
  await whileFull(async () => {
    const of = await readMemory(server, VOTER)
    expect(of.state).toBe('former')
    await writeMemory(server, VOTER, { longestMs: 90_000, verdict: { of, sitOutMs: 0, peers: ['note'] } })
  })
  expect(await readMemory(server, VOTER)).toMatchObject({ state: 'present', longestMs: 90_000 })
})
