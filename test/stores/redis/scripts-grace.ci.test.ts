import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { RECORD_TTL_MS } from '../../../src/store/grace-record.js'
import { scriptFor } from '../../../src/store/redis/script.js'
import { useRedis } from '../../support/servers/redis.js'
import { MOCK_TIME } from '../../support/store/script-comparison.js'
import { acquireOperation, STATE_KEY } from '../../support/store/scripts.js'

/** The operation that keeps the grace record. Runs the script directly on a real server, at times that the test chooses. */

const redis = useRedis()
const KEY = 'p:{0}:grace'
const CHANNEL = 'p:grace:0'
const CALL_MS = 30_000
/** So far ahead of the server's clock that no key really expires. */
const START_MS = Date.UTC(2200, 0, 1)
const { source } = scriptFor({ inboxPrefix: 'p:inbox:', claimWindowMs: 5_000, waiterLifeMs: 10_000, oldPrefix: 'p:' })

let nowMs = START_MS
let send = (...args: (string | number)[]) => redis.command(...args)
beforeEach(() => {
  nowMs = START_MS
  send = (...args) => redis.command(...args)
})

const run = (key: string, operation: string) => send('EVAL', MOCK_TIME + source, 1, key, operation, 'id:', `${nowMs}000`)
const readFields = (...fields: string[]) => redis.command('HMGET', KEY, ...fields)
const readRunId = async () => /run_id:(\w+)/.exec(await redis.command('INFO', 'server'))?.[1]

async function check({ caller = 'a', channel = '0', call = '-', verifiedStamp = '-', revision = '' } = {}) {
  const [, reply] = await run(KEY, `K ${caller} ${channel} ${call} ${verifiedStamp} ${revision}`.trim())
  const [status, stamp, record, storedServer, used, server, uptime, callMs, isReplaced, ownCall] = reply
  expect(status, String(stamp)).toBe(1)
  return { stamp, record, storedServer, usedMs: Number(used), server, uptime, callMs, isReplaced, ownCall }
}

const replace = async (stamp: string, record = '{}', channel = '0') =>
  check({ channel, revision: `${stamp} ${await readRunId()} ${CALL_MS} ${record}` })

async function subscribe(count: number): Promise<void> {
  for (let index = 0; index < count; index++) {
    const subscriber = await redis.connect()
    await subscriber.subscribe(CHANNEL, () => {})
  }
}

async function configure(name: string, value: string): Promise<void> {
  const [, previous] = await redis.command('CONFIG', 'GET', name)
  onTestFinished(() => redis.command('CONFIG', 'SET', name, previous))
  await redis.command('CONFIG', 'SET', name, value)
}

async function useUserWithout(command: string): Promise<void> {
  await redis.command('ACL', 'SETUSER', 'locks', 'reset', 'on', 'nopass', '~*', '&*', '+@all', `-${command}`)
  const client = await redis.connect()
  await client.command('AUTH', 'locks', 'any')
  send = (...args) => client.command(...args)
}

describe('the record', () => {
  test('is only read without a caller', async () => {
    const missing = { stamp: '-', record: '', storedServer: '', usedMs: 0, server: '', uptime: 0, callMs: 0, isReplaced: 0, ownCall: '-' }
    expect(await check({ caller: '-' })).toEqual(missing)
    expect(await redis.keys()).toEqual([])

    const { stamp, storedServer } = await replace('-', '{"a": 1}')
    nowMs += 5
    expect(await check({ caller: '-' })).toEqual({ ...missing, stamp, record: '{"a": 1}', storedServer, usedMs: START_MS })
  })

  test('is replaced only if its stamp and the server are those that the caller has seen', async () => {
    const first = await replace('-', '1')
    expect(first).toMatchObject({ stamp: expect.stringMatching(/^[\da-f]{12}$/), record: '1', isReplaced: 1 })
    const unchanged = { stamp: first.stamp, record: '1', isReplaced: 0 }
    expect(await replace('-', '2')).toMatchObject(unchanged)
    expect(await check({ revision: `${first.stamp} another ${CALL_MS} 2` })).toMatchObject(unchanged)

    // The time is the same, as it can be after the clock was set back.
    const second = await replace(first.stamp, '2')
    expect(second).toMatchObject({ record: '2', isReplaced: 1, ownCall: '-' })
    expect(second.stamp).not.toBe(first.stamp)
    expect(await readFields('stamp', 'record')).toEqual([second.stamp, '2'])
  })

  test('has the time of its last use, which never decreases', async () => {
    await replace('-')
    nowMs += 10
    expect((await check()).usedMs).toBe(nowMs)
    nowMs -= 5
    expect((await check()).usedMs).toBe(nowMs + 5)
    expect(await readFields('used')).toEqual([`${nowMs + 5}`])
  })

  test('of another server stays as it is until it is replaced', async () => {
    const { stamp, storedServer } = await replace('-')
    await redis.command('HSET', KEY, 'server', 'another - - 0 0 -')
    nowMs += 10
    expect(await check()).toMatchObject({ storedServer: 'another - - 0 0 -', usedMs: START_MS, server: `${storedServer} 0` })
    expect(await readFields('server', 'used')).toEqual(['another - - 0 0 -', `${START_MS}`])
    expect(await replace(stamp)).toMatchObject({ storedServer, usedMs: nowMs })
  })

  test('loses its expired fields once a minute, and is then kept for longer', async () => {
    await replace('-')
    const fields = { '{early}': nowMs + 1, '{due}': nowMs + 60_001, '{late}': nowMs + 60_002, '{damaged}': 'x', other: 1 }
    await redis.command('HSET', KEY, ...Object.entries(fields).flat())
    const readNames = async () => (await redis.command('HKEYS', KEY)).filter((name: string) => name in fields).sort()
    nowMs += 60_000
    await check()
    expect(await readNames()).toHaveLength(5)
    nowMs += 1
    await check()
    expect(await readNames()).toEqual(['other', '{late}'])
    expect(await redis.command('PEXPIRETIME', KEY)).toBe(nowMs + RECORD_TTL_MS)
    expect(await readFields('pruned')).toEqual([`${nowMs}`])
  })

  test('can be checked and replaced on a full server', async () => {
    const { stamp } = await replace('-')
    await configure('maxmemory', '1')
    nowMs += 10
    expect(await check()).toMatchObject({ stamp, usedMs: START_MS })
    expect(await replace(stamp, '2')).toMatchObject({ record: '2', isReplaced: 1 })
  })
})

describe('the description of the server', () => {
  test('comes from INFO', async () => {
    const info = await redis.command('INFO', 'replication')
    const ids = ['master_replid', 'master_replid2'].map((name) => new RegExp(`${name}:(\\w+)`).exec(info)?.[1])
    const description = [await readRunId(), ...ids, 0, 0, '-'].join(' ')
    expect(await replace('-')).toMatchObject({
      storedServer: description,
      server: `${description} 0`,
      uptime: expect.stringMatching(/^\d+$/),
    })
  })

  test.each([
    ['0', 'allkeys-lru', '0'],
    ['1gb', 'noeviction', '0'],
    ['1gb', 'volatile-lru', '1'],
  ])('tells whether it evicts, with maxmemory %s and %s', async (maxmemory, policy, evicts) => {
    await configure('maxmemory', maxmemory)
    await configure('maxmemory-policy', policy)
    expect((await replace('-')).server.at(-1)).toBe(evicts)
    expect(await readFields('evicts')).toEqual([evicts])
  })

  test.each([1, -1])('is read again after a second, if the clock moves by %i', async (direction) => {
    await replace('-')
    await configure('maxmemory', '1gb')
    await configure('maxmemory-policy', 'allkeys-lru')
    nowMs += direction * 1_000
    expect((await check()).server.at(-1)).toBe('0')
    nowMs += direction
    expect((await check()).server.at(-1)).toBe('1')
    expect(await readFields('described')).toEqual([`${nowMs}`])

    await redis.command('CONFIG', 'SET', 'maxmemory-policy', 'noeviction')
    nowMs += direction * 1_000
    expect((await check()).server.at(-1)).toBe('1')
  })

  test('is unknown to a user without INFO, and is completed by one who has it', async () => {
    await useUserWithout('info')
    const unknown = { storedServer: '- - - 0 0 -', server: '- - - 0 0 - 0', uptime: '-', isReplaced: 1 }
    expect(await check({ revision: `- - ${CALL_MS} {}` })).toMatchObject(unknown)
    send = (...args) => redis.command(...args)
    expect((await check()).storedServer).toMatch(new RegExp(`^${await readRunId()} `))
  })

  test('is kept by a user without INFO', async () => {
    const { storedServer, server } = await replace('-')
    await useUserWithout('info')
    nowMs += 5_000
    expect(await check()).toMatchObject({ storedServer, server, usedMs: nowMs })
  })
})

describe('a call to verify the locks', () => {
  test('awaits nobody without subscribers, or if the caller has no channel', async () => {
    expect(await replace('-')).toMatchObject({ callMs: 0, ownCall: `${nowMs}000` })
    await redis.flush()
    await subscribe(1)
    expect(await replace('-', '{}', '-')).toMatchObject({ callMs: 0 })
  })

  test('does not await the subscriber of a pattern', async () => {
    const monitor = await redis.connect()
    await monitor.command('PSUBSCRIBE', 'p:*')
    await subscribe(2)
    await replace('-')
    expect(await readFields('awaited')).toEqual(['2'])
  })

  test('awaits each receiver if the user may not count the subscribers', async () => {
    await subscribe(2)
    await useUserWithout('pubsub')
    await replace('-')
    expect(await readFields('awaited')).toEqual(['2'])
  })

  test('ends when each subscriber has answered it once, with the current stamp', async () => {
    await subscribe(2)
    const { stamp, ownCall: call, callMs } = await replace('-')
    expect(callMs).toBe(CALL_MS)
    nowMs += 10
    for (const answer of [{ call }, { verifiedStamp: stamp }, { call: '1', verifiedStamp: stamp }]) await check({ caller: 'c', ...answer })
    expect(await readFields('awaited')).toEqual(['2'])

    for (let count = 0; count < 2; count++) expect((await check({ call, verifiedStamp: stamp })).callMs).toBe(CALL_MS - 10)
    expect(await readFields('awaited', `{${call}a}`)).toEqual(['1', `${nowMs + CALL_MS}`])
    await configure('maxmemory', '1')
    expect((await check({ caller: 'b', call, verifiedStamp: stamp })).callMs).toBe(0)
    expect((await check()).callMs).toBe(0)
  })

  test.each([1, -1])('ends without an answer, if the clock moves by %i', async (direction) => {
    await subscribe(1)
    await replace('-')
    nowMs += direction * (CALL_MS - 1)
    expect((await check({ channel: '-' })).callMs).toBe(1)
    nowMs += direction
    expect(await check()).toMatchObject({ callMs: 0, ownCall: '-' })
  })

  test('is repeated at an interval that doubles from 100 ms to four seconds', async () => {
    await subscribe(1)
    await replace('-')
    for (const intervalMs of [100, 101, 203, 407, 815, 1_631, 3_263, 4_000, 4_000]) {
      nowMs += intervalMs
      expect((await check()).ownCall).toBe('-')
      nowMs += 1
      expect((await check({ channel: '-' })).ownCall).toBe('-')
      expect((await check()).ownCall).toBe(`${nowMs}000`)
    }
  })

  test('is shown to a query after two seconds', async () => {
    await subscribe(1)
    await replace('-')
    nowMs += 1_999
    expect((await check({ caller: '-' })).callMs).toBe(0)
    nowMs += 1
    expect(await check({ caller: '-' })).toMatchObject({ callMs: CALL_MS - 2_000, ownCall: '-' })
  })
})

describe('a claim', () => {
  const acquire = (id: string): Promise<string> => run(STATE_KEY, acquireOperation(id))
  const getStamp = (reply: string) => reply.split('\n')[0]?.split(' ')[1]

  test('reports the stamp, and lists no lock on a server that does not evict', async () => {
    expect(getStamp(await acquire('s.1'))).toBe('-')
    await redis.flush()
    const { stamp } = await replace('-')
    expect(getStamp(await acquire('s.2'))).toBe(stamp)
    expect(await readFields(STATE_KEY)).toEqual([null])
  })

  test('removes the stamp if its lock was evicted', async () => {
    await configure('maxmemory', '1gb')
    await configure('maxmemory-policy', 'allkeys-lru')
    const { stamp } = await replace('-')
    expect(getStamp(await acquire('s.1'))).toBe(stamp)
    expect(await readFields(STATE_KEY)).toEqual([`${nowMs + 60_000}`])
    await redis.command('DEL', STATE_KEY)
    expect(getStamp(await acquire('t.1'))).toBe('-')
    expect(await readFields('stamp')).toEqual([null])
  })
})
