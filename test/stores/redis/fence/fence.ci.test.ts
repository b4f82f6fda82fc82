import { createRequire } from 'node:module'
import { setImmediate as nextIteration } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { type Fence, fence } from '../../../../src/fence/index.js'
import { getFenceKey } from '../../../../src/fence/keys.js'
import { LockOptionError, LockUnavailableError } from '../../../../src/index.js'
import { ClientError } from '../../../../src/store/redis/clients/index.js'
import { connectNodeRedis, LIBRARIES, type RawClient } from '../../../support/clients/libraries.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { eventually } from '../../../support/util/until.js'

/** A later holder's fencing token blocks writes by earlier holders to the same keys. */

const DAY_MS = 24 * 3_600_000

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const spawnWorker = useWorkers()
const require = createRequire(import.meta.url)
const cleanups: (() => unknown)[] = []
let client: RawClient

beforeEach(async () => {
  client = await connectNodeRedis('redis-6', { socket: { port: redis.port, host: '127.0.0.1' } })
  cleanups.push(() => client.destroy())
})

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
})

describe('with two holders', () => {
  let [early, later]: Fence[] = []
  beforeEach(() => {
    early = fence(1_000, client)
    later = fence(1_001, client)
  })

  test('the earlier holder can write until the later holder has written', async () => {
    expect(await early!.set('a', '1')).toBe(true)
    expect(await early!.set('a', '2')).toBe(true)
    expect(await later!.set('a', '3')).toBe(true)
    expect(await early!.set('a', '4')).toBe(false)
    expect(await later!.set('a', '5')).toBe(true)
    expect(await redis.command('GET', 'a')).toBe('5')
  })

  test('raise() blocks the earlier holder without writing the key', async () => {
    await early!.set('a', '1')
    expect(await later!.raise('a')).toBe(true)
    expect(await redis.command('GET', 'a')).toBe('1')
    expect(await early!.set('a', '2')).toBe(false)
    expect(await early!.raise('a')).toBe(false)
    expect(await redis.command('GET', 'a')).toBe('1')
  })

  test('the earlier holder cannot recreate a key that the later holder deleted', async () => {
    await early!.hSet('a', 'field', '1')
    expect(await later!.del('a')).toBe(true)
    expect(await early!.hSet('a', 'field', '2')).toBe(false)
    expect(await redis.command('EXISTS', 'a')).toBe(0)
    // Each key has its own fence.
    expect(await early!.hSet('b', 'field', '2')).toBe(true)
    expect(await redis.command('HGETALL', 'b')).toEqual(['field', '2'])
  })

  test('a script runs only if it passes the fences of all its keys', async () => {
    await later!.raise('b')
    const script = "for i, key in ipairs(KEYS) do redis.call('APPEND', key, ARGV[i]) end return #ARGV"
    expect(await early!.eval(script, ['a', 'b'], ['1', '2'])).toEqual({ applied: false })
    expect(await redis.keys()).toEqual([getFenceKey('b')])
    expect(await later!.eval(script, ['a', 'b'], ['1', '2'])).toEqual({ applied: true, reply: 2 })
    expect(await redis.command('MGET', 'a', 'b')).toEqual(['1', '2'])
    expect(await early!.set('a', '3')).toBe(false)
  })
})

test('at maxmemory, fencing and deletes still work, and writes that allocate are rejected', async () => {
  const [early, later] = [fence(1_000, client), fence(1_001, client)]
  await early.set('a', '1')
  await redis.command('CONFIG', 'SET', 'maxmemory', 1)
  try {
    expect(await later.raise('b')).toBe(true)
    for (const write of [
      () => later.set('c', 'x'),
      () => later.hSet('c', 'x', 'x'),
      () => later.eval("redis.call('SET', KEYS[1], 1)", ['c'], []),
    ]) {
      await expect(write()).rejects.toMatchObject({ code: 'REPLY', message: expect.stringContaining('OOM') })
    }
    expect(await later.del('a')).toBe(true)
    expect(await redis.keys()).toEqual([getFenceKey('a'), getFenceKey('b')])
  } finally {
    await redis.command('CONFIG', 'SET', 'maxmemory', 0)
  }
  expect([await early.set('a', '2'), await early.set('b', '2')]).toEqual([false, false])
})

test('rejects the late write of a process that was paused while holding the lock', async () => {
  const worker = spawnWorker('late-writer.mjs', { url: redis.url, name: 'stock', key: 'stock' })
  await worker.next('holds')
  await worker.pause()
  const lock = await makeLocksmith().acquire('stock')
  expect(await fence(lock, client).set('stock', 'later')).toBe(true)
  worker.send({ type: 'write' })
  worker.resume()
  expect(await worker.next('wrote')).toMatchObject({ applied: false, state: 'lost' })
  expect(await redis.command('GET', 'stock')).toBe('later')
})

test('a released lock can write until the next holder raises the fence', async () => {
  const locksmith = makeLocksmith()
  const first = await locksmith.acquire('stock')
  await first.release()
  expect(await fence(first, client).set('stock', '1')).toBe(true)
  const second = await locksmith.acquire('stock')
  expect(await fence(second, client).raise('stock')).toBe(true)
  expect(await fence(first, client).set('stock', '2')).toBe(false)
})

describe('a fence key is kept', () => {
  const getFenceTtlMs = (key: string): Promise<number> => redis.command('PTTL', getFenceKey(key))

  test('for a year after the last write to a key without expiry', async () => {
    await fence(1, client).set('a', '1')
    expect(await getFenceTtlMs('a')).toBeGreaterThan(365 * DAY_MS)
    expect(await getFenceTtlMs('a')).toBeLessThanOrEqual(366 * DAY_MS)
  })

  test.each([
    ['that was deleted', (writer: Fence) => writer.del('a'), 0],
    ['that was only raised', (writer: Fence) => writer.raise('a'), 0],
    ['that expires in a day', (writer: Fence) => writer.eval("redis.call('SET', KEYS[1], '', 'EX', 86400)", ['a'], []), DAY_MS],
  ])('a week longer than a key %s', async (_, write, keyTtlMs) => {
    await write(fence(1, client))
    expect(await getFenceTtlMs('a')).toBeGreaterThan(keyTtlMs + 7 * DAY_MS - 10_000)
    expect(await getFenceTtlMs('a')).toBeLessThanOrEqual(keyTtlMs + 7 * DAY_MS)
  })

  test('after its data key has expired', async () => {
    await fence(2, client).eval("redis.call('SET', KEYS[1], 'x', 'PX', 1)", ['a'], [])
    await eventually(async () => expect(await redis.command('EXISTS', 'a')).toBe(0))
    expect(await fence(1, client).set('a', '1')).toBe(false)
  })
})

describe('a script', () => {
  const run = (script: string, keys = ['a'], args: string[] = []) => fence(7, client).eval(script, keys, args)

  test.each([
    ['nothing', 'local x = 1', null],
    ['nil', 'return nil', null],
    ['false', 'return false', null],
    ['a number', 'return 3.7', 3],
    ['a status', "return redis.status_reply('FINE')", 'FINE'],
    ['a list', "return { 1, 'two', { 'three', {} } }", [1, 'two', ['three', []]]],
    ['an empty list', 'return {}', []],
    ['a trailing comment', 'return 1 -- one', 1],
    ['a shebang line', '#!lua\nreturn 1', 1],
    ['flags', '#!lua flags=allow-stale,allow-oom,no-cluster\nreturn 1', 1],
    ['flags, with CRLF line endings', '#!lua flags=allow-oom\r\nreturn 1\r\n', 1],
    ['only flags', '#!lua flags=allow-oom', null],
    ['a flag inside a comment', '-- #!lua flags=no-writes\nreturn 1', 1],
    ['functions that use KEYS', 'local function first() return KEYS[1] end return first()', 'a'],
  ])('returns the same reply as without a fence: %s', async (_, script, reply) => {
    expect(await run(script)).toEqual({ applied: true, reply })
  })

  test('receives exactly the given keys and arguments', async () => {
    const result = await run('return { KEYS, ARGV, { #KEYS, #ARGV } }', ['a', 'b', 'a'], ['', 'x\0ä'])
    expect(result).toEqual({
      applied: true,
      reply: [
        ['a', 'b', 'a'],
        ['', 'x\0ä'],
        [3, 2],
      ],
    })
    expect(await run('return { #KEYS, #ARGV }')).toEqual({ applied: true, reply: [1, 0] })
  })

  test.each([
    ['a failing command', "redis.call('SET', KEYS[1], 1)\nreturn redis.call('LPUSH', KEYS[1], 1)", /^WRONGTYPE .*user_script:2/],
    ['a Lua error', '\n\nerror("oops")', /user_script:3: oops/],
    ['an error after a shebang line', '#!lua flags=allow-oom\r\n\r\nerror("oops")', /user_script:3: oops/],
    ['a returned error reply', "return redis.error_reply('MINE is this')", /^MINE is this/],
    ['a returned error reply without a code', "return { err = 'insufficient funds' }", /insufficient funds$/],
    ['a syntax error', '\nreturn (', /user_script:/],
  ])('rejects with its own error: %s', async (_, script, message) => {
    const error = await run(script).catch((reason) => reason)
    expect(error).toBeInstanceOf(ClientError)
    expect(error).toMatchObject({ code: 'REPLY', message: expect.stringMatching(message) })
  })

  test.each(['#!lua flags=no-writes\nreturn 1', '#!lua flags=allow-stale,no-writes\r\nreturn 1'])(
    'is rejected, naming the flag, if a flag would stop the fence from writing: %j',
    async (script) => {
      const { calls } = await redis.countCommands(async () => {
        await expect(run(script)).rejects.toMatchObject({
          code: 'LOCK_OPTION',
          option: 'script',
          message: expect.stringContaining('no-writes'),
        })
      })
      expect(calls).toEqual({})
    },
  )

  test('with the allow-oom flag can write at maxmemory', async () => {
    await redis.command('CONFIG', 'SET', 'maxmemory', 1)
    try {
      expect(await run("#!lua flags=allow-oom\nreturn redis.call('SET', KEYS[1], 1)")).toEqual({ applied: true, reply: 'OK' })
    } finally {
      await redis.command('CONFIG', 'SET', 'maxmemory', 0)
    }
  })

  test('that fails halfway still raises the fence', async () => {
    await expect(run("redis.call('SET', KEYS[1], 'half') error('oops')")).rejects.toThrow('oops')
    expect(await fence(6, client).set('a', 'early')).toBe(false)
    expect(await redis.command('GET', 'a')).toBe('half')
  })

  test.each(['ERR Invalid argument', 'ERR unknown'])("that returns %j keeps its error, although it resembles a proxy's", async (text) => {
    await expect(run(`return { err = '${text}' }`)).rejects.toMatchObject({ name: 'ClientError', code: 'REPLY', message: text })
  })

  test('never runs twice, whatever its error message says', async () => {
    await run('return 1')
    const script = "redis.call('INCR', KEYS[1]) error('no EVALSHA')"
    for (const times of ['1', '2']) {
      await expect(run(script)).rejects.toThrow('no EVALSHA')
      expect(await redis.command('GET', 'a')).toBe(times)
    }
  })

  test('is sent in full with each call, so that no error reply repeats it', async () => {
    await run('return 1')
    const { calls } = await redis.countCommands(() => run('return 1'))
    expect(calls).toMatchObject({ eval: 1 })
    expect(calls).not.toHaveProperty('evalsha')
    await redis.command('SCRIPT', 'FLUSH')
    expect(await run('return 1')).toEqual({ applied: true, reply: 1 })
  })
})

test('the script of a plain write is sent in full only once', async () => {
  const write = () => fence(1, client).set('k', 'v')
  await write()
  const { calls } = await redis.countCommands(write)
  expect(calls).toMatchObject({ evalsha: 1 })
  expect(calls).not.toHaveProperty('eval')
  await redis.command('SCRIPT', 'FLUSH')
  expect(await write()).toBe(true)
})

describe.each(LIBRARIES)('$name', ({ connect, skip }) => {
  test('is used for every operation and left unchanged', async (context) => {
    if (skip !== undefined) context.skip(`not applicable: ${skip}`)
    const { raw, client: port, countListeners, ownerPing, dispose } = await connect(redis.port)
    cleanups.push(dispose, () => port.close())
    // GLIDE may connect lazily, on this first command.
    await ownerPing?.()
    const listenerCount = countListeners?.()
    // Connections of earlier tests may still be closing, so only new ones count.
    const knownIds = new Set((await redis.clientList()).map(({ id }) => id))
    const [early, later] = [fence(1_000, raw), fence(1_001, raw)]
    await Promise.all([later.set('ä', 'ö'), later.hSet('{b}', 'c', 'd')])
    expect(await early.set('ä', '2')).toBe(false)
    expect(await early.eval('return 1', ['ä'], [])).toEqual({ applied: false })
    expect(await later.eval("return { redis.call('GET', KEYS[1]), ARGV[1], 3 }", ['ä'], ['x'])).toEqual({
      applied: true,
      reply: ['ö', 'x', 3],
    })
    await expect(later.hSet('ä', 'x', 'y')).rejects.toMatchObject({ replyCode: 'WRONGTYPE' })
    await nextIteration()
    expect(countListeners?.()).toBe(listenerCount)
    // After a late reply, the adapter has opened a fallback connection, which the server may still list.
    await eventually(async () => expect((await redis.clientList()).filter(({ id }) => !knownIds.has(id))).toEqual([]))
    if (ownerPing) expect(await ownerPing()).toBe('PONG')
    expect(port.isUp).toBe(true)
  })
})

test('works for an ACL user with minimal permissions', async () => {
  const permissions = '~stock* +evalsha +eval +get +set +pttl +pexpire'.split(' ')
  await redis.command('ACL', 'SETUSER', 'writer', 'on', '>secret', ...permissions)
  const raw = await connectNodeRedis('redis-6', { socket: { port: redis.port }, username: 'writer', password: 'secret' })
  cleanups.push(() => raw.destroy())
  expect(await fence(1, raw).set('stock', '1')).toBe(true)
  await expect(fence(1, raw).set('other', '1')).rejects.toMatchObject({ replyCode: 'NOPERM' })
})

describe("the client's key prefix", () => {
  const ioredis = (module: string) => async () => {
    const raw = new (require(module).Redis)({ port: redis.port, keyPrefix: 'p{:' })
    cleanups.push(() => raw.disconnect())
    return raw
  }
  const legacy = (module: string) => async () => {
    const raw = require(module).createClient(redis.port, '127.0.0.1', { prefix: 'p{:' })
    cleanups.push(() => raw.end(false))
    return raw
  }
  const redis6 = () => {
    return connectNodeRedis('redis-6', { socket: { port: redis.port }, keyPrefix: 'p{:' }).then((raw) => {
      cleanups.push(() => raw.destroy())
      return raw
    })
  }
  test.each([
    ['redis 6', redis6],
    ['ioredis 6', ioredis('ioredis-6')],
    ['ioredis 5', ioredis('ioredis-5')],
    ['iovalkey', ioredis('iovalkey')],
    ['redis 3', legacy('redis-3')],
    ['redis 2', legacy('redis-2')],
  ])("is applied as in the client's own commands: %s", async (_, createClient) => {
    const raw = await createClient()
    for (const key of ['a', '}b']) {
      expect(await fence(1, raw).set(key, '1')).toBe(true)
      expect(await fence(2, raw).eval('return KEYS', [key], [])).toEqual({ applied: true, reply: [`p{:${key}`] })
      expect(await redis.command('GET', `p{:${key}`)).toBe('1')
      expect(await redis.command('GET', getFenceKey(`p{:${key}`))).toBe('2')
    }
    expect(await redis.keys()).toHaveLength(4)
  })
})

describe('rejects invalid arguments before sending anything', () => {
  const loneSurrogate = 'a\uD800'
  test.each<[string, () => unknown, RegExp]>([
    ['no token', () => fence(undefined as never, client), /^lock must be an integer from 1 .* or a held lock; got undefined/],
    ['a token of 0', () => fence(0, client), /^lock must be .* got 0/],
    ['a token as a string', () => fence('12' as never, client), /Use Number\("12"\)/],
    ['an object that is not a lock', () => fence({} as never, client), /^lock\.fencingToken must be an integer from 1 .*; got undefined/],
    ['no client', () => fence(1, undefined), /^client must be a client of redis/],
    ['a key that is not a string', () => fence(1, client).set(1 as never, ''), /^key must be a string; got 1/],
    ['a lone surrogate', () => fence(1, client).set(loneSurrogate, ''), /^key must be well-formed/],
    ['a value that is not a string', () => fence(1, client).hSet('a', 'b', 5 as never), /^value must be a string; got 5/],
    ['a field that is not a string', () => fence(1, client).hSet('a', null as never, ''), /^field must be a string; got null/],
    ['a script without keys', () => fence(1, client).eval('return 1', [], []), /^keys must contain at least one key.*; got an array of 0/],
    ['keys that are not an array', () => fence(1, client).eval('return 1', 'a' as never, []), /^keys must be an array of strings; got "a"/],
    [
      'an argument that is not a string',
      () => fence(1, client).eval('return 1', ['a'], ['', 7] as never),
      /^args\[1\] must be a string; got 7/,
    ],
  ])('%s', async (_, call, message) => {
    const { calls } = await redis.countCommands(async () => {
      const error = await new Promise((resolve) => resolve(call())).catch((reason) => reason)
      expect(error).toBeInstanceOf(LockOptionError)
      expect((error as Error).message).toMatch(message)
    })
    expect(calls).toEqual({})
  })
})

describe('without a connection', () => {
  test('rejects immediately if the application has closed the client', { timeout: 5_000 }, async () => {
    await client.close()
    const error = await fence(1, client)
      .set('a', '1')
      .catch((reason) => reason)
    expect(error).toBeInstanceOf(LockUnavailableError)
    expect(error.message).toMatch(/^Failed to send the fenced write: .*Nothing was written/)
  })

  test('waits for the client to reconnect', async () => {
    const writer = fence(1, client)
    const lost = new Promise((resolve) => client.once('reconnecting', resolve))
    await redis.killClients()
    await lost
    expect(client.isReady).toBe(false)
    expect(await writer.set('a', '1')).toBe(true)
  })
})
