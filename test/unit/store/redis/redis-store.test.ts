import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { replyError } from '../../../../src/store/redis/clients/client.js'
import { RedisStore, type RedisStoreOptions } from '../../../../src/store/redis/redis-store.js'
import { FakeClock } from '../../../../src/testing/fake-clock.js'
import { FakeClient } from '../../../support/clients/fake-client.js'
import { flushPromises } from '../../../support/store/fake-store.js'
import { createSpyListener } from '../../../support/store/session-listener.js'

const SESSION = 'AAAAAAAAAAAAAAAAAAAAAA'
const CLAIM = {
  name: 'k',
  mode: 'counted',
  permits: 2,
  limit: 5,
  ttlMs: 1_000,
  priority: -3,
  ticket: 7,
  queue: true,
  info: '["h",1]',
} as const

/** An empty inspect reply: three lists, of which all but the last have a length prefix. */
const EMPTY_INSPECT_REPLY = [0, 0, 0]

let clock: FakeClock
let client: FakeClient
let store: RedisStore

function createStore(options: Partial<RedisStoreOptions> = {}): RedisStore {
  store = new RedisStore({ client, prefix: 'p:', clock, ...options })
  return store
}

beforeEach(() => {
  clock = new FakeClock()
  client = new FakeClient()
  createStore()
})

afterEach(() => {
  vi.restoreAllMocks()
})

/** Subscribes a session and replies to the store's INFO memory check. */
async function listen(memory: string | Error = 'maxmemory:0\r\nmaxmemory_policy:noeviction\r\n') {
  const listener = createSpyListener()
  const leave = await store.listen(SESSION, listener)
  await flushPromises()
  const info = client.take('INFO')
  await (memory instanceof Error ? info.fail(memory) : info.reply(memory))
  return { listener, leave }
}

/** Replies to the next script call, which has one operation, and returns the key and that operation. */
async function replyWith(reply: unknown): Promise<string[]> {
  await flushPromises()
  const call = client.take('EVALSHA')
  await call.reply(typeof reply === 'string' ? `5000000\n${reply}` : ['5000000', reply])
  return [call.args[3] as string, call.args[4] as string]
}

describe('an operation', () => {
  test('acquire encodes the whole request and the wake code of the session', async () => {
    void store.acquire({ ...CLAIM, id: `${SESSION}.1` })
    expect(await replyWith('1 7 1000 0')).toEqual(['p:{k}', `A ${SESSION}.1 c 2 5 1000 -3 7 1 - ["h",1]`])
    await listen()
    void store.acquire({ ...CLAIM, id: `${SESSION}.1`, mode: 'exclusive', permits: 1, limit: 0, queue: false, info: '' })
    expect(await replyWith('2')).toEqual(['p:{k}', `A ${SESSION}.1 x 1 0 1000 -3 7 0 p `])
  })

  test('renew, release, forceRelease', async () => {
    const renewed = store.renew('k', 's.1', 500)
    expect(await replyWith('1 7')).toEqual(['p:{k}', 'R s.1 500'])
    await expect(renewed).resolves.toEqual({ status: 'held', validUntilMs: clock.now() + 499, fencingToken: 7 })
    const released = store.release('k', 's.1')
    expect(await replyWith('1')).toEqual(['p:{k}', 'L s.1 0 0 0'])
    await expect(released).resolves.toEqual({ status: 'released' })
    void store.release('k', 's.1', { keepMs: 30, withdraw: true })
    expect((await replyWith('0'))[1]).toBe('L s.1 30 1 0')
    void store.release('k', 's.1', { fencingToken: 1_700_000_000_000_000 })
    expect((await replyWith('1'))[1]).toBe('L s.1 0 0 1700000000000000')
    void store.renew('k', 's.1', 500, { fencingToken: 1_700_000_000_000_000, info: '["a b",1]' })
    expect((await replyWith('1 7'))[1]).toBe('R s.1 500 1700000000000000 ["a b",1]')
    const removed = store.forceRelease('{')
    expect(await replyWith('3')).toEqual(['p:{%7B}', 'F'])
    await expect(removed).resolves.toBe(3)
  })

  test('that fails within its batch rejects with its own error', async () => {
    const failing = expect(store.renew('k', 's.1', 500)).rejects.toMatchObject({ kind: 'unreachable', message: 'OOM no memory' })
    await replyWith([-1, 'OOM no memory'])
    await failing
    // Not retryable, because the lock can be released immediately without the cached result.
    const outcome = { text: 'r1', keepMs: 500 }
    const refused = expect(store.release('k', 's.1', { outcome })).rejects.toMatchObject({ kind: 'refused', message: 'OOM no memory' })
    await replyWith([-1, 'OOM no memory'])
    await refused
  })
})

describe('foreign data under a lock key', () => {
  const WRONGTYPE = [-1, 'WRONGTYPE Operation against a key holding the wrong kind of value']

  test('is reported with its key and type', async () => {
    const failing = expect(store.renew('k', 's.1', 500)).rejects.toMatchObject({
      kind: 'conflict',
      message: 'p:{k}:queue holds a list, but a lock needs a zset there. Use another prefix or lock name',
    })
    await replyWith(WRONGTYPE)
    await client.take('TYPE').reply('hash')
    await client.take('TYPE').reply('list')
    await failing
    expect(client.pending).toEqual([])
  })

  test("is reported with the server's error if TYPE is not permitted", async () => {
    const failing = expect(store.renew('k', 's.1', 500)).rejects.toMatchObject({
      kind: 'conflict',
      message: expect.stringContaining('p:{k}'),
    })
    await replyWith(WRONGTYPE)
    for (let i = 0; i < 3; i++) await client.take('TYPE').fail(replyError('NOPERM no rights'))
    await failing
  })

  test('does not stop a query of all names from reporting the other names', async () => {
    const querying = store.query({})
    await flushPromises()
    await client.take('SCAN').reply(['0', ['p:{a}', 'p:{b}']])
    const call = client.take('EVALSHA')
    await call.reply(['5000000', WRONGTYPE, EMPTY_INSPECT_REPLY])
    await client.take('TYPE').reply('string')
    await expect(querying).resolves.toEqual({ held: [], pending: [] })
  })
})

describe('a query', () => {
  test('of all names scans the keys and inspects each name once', async () => {
    const querying = store.query({ prefix: 'a' })
    await flushPromises()
    const scan = client.take('SCAN')
    expect(scan.args).toEqual(['SCAN', '0', 'MATCH', 'p:{a*}', 'COUNT', '1000'])
    await scan.reply(['17', ['p:{ab}', 'p:{ab}:queue', 'p:{a}', 'p:{b}']])
    const next = client.take('SCAN')
    expect(next.args[1]).toBe('17')
    await next.reply(['0', ['p:{ab}', 'p:inbox:x']])
    const call = client.take('EVALSHA')
    expect(call.args.slice(2, 7)).toEqual(['2', 'p:{ab}', 'p:{a}', expect.stringMatching(/^<\d+ Q$/), 'Q'])
    await call.reply(['5000000', EMPTY_INSPECT_REPLY, EMPTY_INSPECT_REPLY])
    await expect(querying).resolves.toEqual({ held: [], pending: [] })
  })

  test('of many names inspects them in chunks, so that no request times out', async () => {
    const querying = store.query({})
    await flushPromises()
    await client.take('SCAN').reply(['0', Array.from({ length: 1_500 }, (_, i) => `p:{${i}}`)])
    const chunkSizes = []
    for (let calls = client.pending.length; calls > 0; calls = client.pending.length) {
      const sent = Array.from({ length: calls }, () => client.take('EVALSHA'))
      const names = sent.map(({ args }) => Number(args[2]))
      chunkSizes.push(names.reduce((sum, count) => sum + count, 0))
      for (const [i, call] of sent.entries()) await call.reply(['5000000', ...Array(names[i]).fill(EMPTY_INSPECT_REPLY)])
    }
    expect(chunkSizes).toEqual([1_000, 500])
    await expect(querying).resolves.toEqual({ held: [], pending: [] })
  })

  test('that would scan too many keys rejects instead of returning partial results', async () => {
    vi.spyOn(client, 'command').mockResolvedValue(['1', ['p:{a}']])
    await expect(store.query({})).rejects.toThrow('more than 100,000,000 keys')
  })

  test('of one name inspects only that name', async () => {
    const querying = store.query({ name: 'k' })
    expect(await replyWith(EMPTY_INSPECT_REPLY)).toEqual(['p:{k}', expect.stringMatching(/^<\d+ Q$/)])
    await querying
    expect(client.pending).toEqual([])
  })
})

describe('warnings', () => {
  test.each([
    ['maxmemory:1048576\r\nmaxmemory_policy:allkeys-lru\r\n', 1],
    ['maxmemory:1048576\r\nmaxmemory_policy:volatile-ttl\r\n', 1],
    ['maxmemory:1048576\r\nmaxmemory_policy:noeviction\r\n', 0],
    ['maxmemory:0\r\nmaxmemory_policy:allkeys-lru\r\n', 0],
    ['', 0],
    [replyError('NOPERM no rights'), 0],
  ])('warns if the server may evict locks: %j', async (memory, count) => {
    const { listener } = await listen(memory)
    expect(listener.warning).toHaveBeenCalledTimes(count)
    if (count) expect(listener.warning).toHaveBeenCalledWith('EVICTION', expect.stringContaining('Set it to noeviction'))
  })

  test('sends client warnings to each session, and checks the server only once', async () => {
    client.warnings = [{ code: 'KEY_PREFIX', message: 'it has a prefix' }]
    const { listener } = await listen('maxmemory:1\r\nmaxmemory_policy:allkeys-lru\r\n')
    const later = createSpyListener()
    await store.listen('BBBBBBBBBBBBBBBBBBBBBB', later)
    expect(client.pending).toEqual([])
    const codes = (sessionListener: typeof listener) => sessionListener.warning.mock.calls.map(([code]) => code).sort()
    expect(codes(later)).toEqual(['EVICTION', 'KEY_PREFIX'])
    expect(codes(listener)).toContain('EVICTION')
  })
})

describe('the connection', () => {
  test('notifies subscribed sessions of disconnects and reconnects', async () => {
    const { listener, leave } = await listen()
    await client.down('reset')
    await client.up()
    expect(listener.disconnected).toHaveBeenCalledWith(expect.objectContaining({ message: 'reset' }), false)
    expect(listener.restored).toHaveBeenCalledTimes(1)
    await leave()
    await client.up()
    expect(listener.restored).toHaveBeenCalledTimes(1)
  })

  test('is closed with the store, leaving no watchers or timers', async () => {
    const { leave } = await listen()
    await leave()
    await store.close()
    expect([client.closeCount, client.watchers.size, clock.pending, client.keepsAlive]).toEqual([1, 0, 0, false])
    await expect(store.renew('k', 's.1', 500)).rejects.toMatchObject({ kind: 'refused' })
  })

  test('is polled more often if it cannot receive notifications', () => {
    expect(store.checkEveryMs).toBe(2_000)
    client.wake = 'none'
    expect(createStore()).toMatchObject({ checkEveryMs: 200, verifyEveryMs: 2_000 })
    expect(createStore({ checkEveryMs: 70, claimWindowMs: 300 })).toMatchObject({ checkEveryMs: 70, verifyEveryMs: 70, claimWindowMs: 300 })
  })

  test('sets hasAnswered after the first reply', async () => {
    expect(store.hasAnswered).toBe(false)
    void store.renew('k', 's.1', 500)
    await replyWith('1 7')
    expect(store.hasAnswered).toBe(true)
  })
})

test.each([
  ['a server', {}, ''],
  ['a node of a quorum', { voter: { key: 'v', getProposedUs: () => 7 } }, '7 '],
])('subtracts the wait for the connection to %s from the durations of a release', async (_, options, prefix) => {
  client.isUp = false
  void createStore(options).release('k', 's.1', { keepMs: 3_000, outcome: { text: 'done', keepMs: 9_000 } })
  await clock.advance(1_000)
  await client.up()
  expect(client.take('EVALSHA').args.at(-2)).toBe(`${prefix}D 8010 12 s.1 2010 0 0done`)
})
