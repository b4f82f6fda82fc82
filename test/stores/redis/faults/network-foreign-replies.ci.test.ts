/** C14: what follows from one reply that belongs to another command. `network-random-replies.ci.test.ts` tests the rule itself. */

import { describe, expect, onTestFinished, test } from 'vitest'
import { fence } from '../../../../src/fence/index.js'
import { createLocksmith, type Locksmith, type LocksmithOptions, type LockWarning } from '../../../../src/index.js'
import { slotOf } from '../../../../src/store/redis/clients/index.js'
import { ONE_PER_ADAPTER } from '../../../support/clients/adapters.js'
import { createCustomAdapter } from '../../../support/clients/custom-adapter.js'
import { CLUSTER_LIBRARIES, type ConnectedClient, getLibrary, LIBRARIES, type RawClient } from '../../../support/clients/libraries.js'
import { requireRelease, V3_5_3 } from '../../../support/released.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { startProxy } from '../../../support/servers/proxy.js'
import { useRedis } from '../../../support/servers/redis.js'
import { type ProxiedReply, RedisReplyProxy } from '../../../support/servers/redis-reply-proxy.js'
import { until } from '../../../support/util/until.js'

const redis = useRedis()

const FOREIGN_OK = { replaceWith: '+OK\r\n' }
const FOREIGN_NOSCRIPT = { replaceWith: '-NOSCRIPT No matching script. Please use EVAL.\r\n' }
const INCREMENT = "return redis.call('INCR', KEYS[1])"

/** Matches the reply to a script call with an argument that begins like this. */
const callWith =
  (start: string) =>
  ({ command }: ProxiedReply): boolean =>
    command.slice(3).some((arg) => arg.startsWith(start))
const isAcquire = callWith('A ')
/** The call of a fenced script itself has the token 7. */
const isFencedCall = ({ command }: ProxiedReply): boolean => command.includes('7')

function keepUntilEnd(connected: ConnectedClient): RawClient {
  onTestFinished(connected.dispose)
  return connected.raw
}

async function connect(library = 'redis 6', port = redis.port): Promise<RawClient> {
  return keepUntilEnd(await getLibrary(LIBRARIES, library).connect(port))
}

function open(options: LocksmithOptions): { locksmith: Locksmith; warnings: LockWarning[] } {
  const warnings: LockWarning[] = []
  const locksmith = createLocksmith({ ...options, onWarning: (warning) => warnings.push(warning) })
  onTestFinished(async () => void (await locksmith.close()))
  return { locksmith, warnings }
}

/** A locksmith behind the proxy, by default with an adapter that shares the client's connection, and another one that holds `busy`. */
async function setUp(library?: string, adapt: (client: RawClient) => object = createCustomAdapter) {
  const proxy = await RedisReplyProxy.start(redis)
  const client = await connect(library, proxy.port)
  const { locksmith: other } = open({ url: redis.url })
  await other.acquire('busy')
  const { locksmith, warnings } = open({ client: adapt(client) })
  await locksmith.using('start', () => {})
  return { proxy, client, locksmith, warnings, other }
}

/** Gives every command on the application's connection a foreign reply from now on. */
async function breakConnection(proxy: RedisReplyProxy, client: RawClient): Promise<void> {
  await fence(1, client).raise('app:mark')
  proxy.getFault = ({ isShared }) => (isShared ? FOREIGN_OK : undefined)
}

test.for(ONE_PER_ADAPTER)('$name: locks are not affected by the replies on the client’s connection', async ({ name }) => {
  const { proxy, client, locksmith, warnings } = await setUp(name, (raw) => raw)
  const held = await locksmith.acquire('held')
  await breakConnection(proxy, client)

  const [busy, free] = await Promise.all([locksmith.tryAcquire('busy'), locksmith.tryAcquire('free'), held.extend()])
  expect([busy, free?.state]).toEqual([null, 'held'])
  expect(await held.release()).toEqual({ released: true })
  expect(warnings).toEqual([])
})

test('the fault is survived each time that the client has reconnected', async () => {
  const { proxy, client, locksmith, warnings } = await setUp()
  for (let i = 0; i < 3; i++) {
    const replaced = proxy.once(isAcquire, FOREIGN_OK)
    expect(await locksmith.tryAcquire('busy')).toBeNull()
    await replaced

    const reconnected = new Promise((resolve) => client.once('ready', resolve))
    proxy.closeConnections()
    await reconnected
  }
  expect(warnings.filter(({ code }) => code === 'FOREIGN_REPLY')).toHaveLength(1)
})

test('an adapter that has no other connection makes requests fail with the cause and the remedy', async () => {
  const { proxy, client, locksmith } = await setUp()
  await breakConnection(proxy, client)
  const message = expect.stringMatching(/returns the replies to other commands.*Create a new client/)
  await expect(locksmith.tryAcquire('free')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE', message })
})

test('with a URL, a foreign reply replaces the connection, and the warning points to the proxy', async () => {
  const proxy = await RedisReplyProxy.start(redis)
  await open({ url: redis.url }).locksmith.acquire('busy')
  const { locksmith, warnings } = open({ url: `redis://127.0.0.1:${proxy.port}`, redis: { RESP: 2 } })
  await locksmith.acquire('start')

  void proxy.once(isAcquire, FOREIGN_OK)
  expect(await locksmith.tryAcquire('busy')).toBeNull()
  await until(() => warnings.length > 0)
  expect(warnings).toEqual([{ code: 'FOREIGN_REPLY', message: expect.stringContaining('Check the proxies') }])
})

test('a fenced write rejects with the cause and the remedy', async () => {
  const { proxy, client } = await setUp()
  await fence(100, client).set('stock', 'new')
  void proxy.once(isFencedCall, { replaceWith: '*2\r\n:1\r\n+OK\r\n' })
  const message = expect.stringMatching(/may have been applied.*\(node-redis\).*Create a new client/)
  await expect(fence(7, client).set('stock', 'stale')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE', message })
})

test('a foreign reply is not taken for the answer to whether a library adds its key prefix', async () => {
  const proxy = await RedisReplyProxy.start(redis)
  const { Redis } = await import('ioredis-6')
  const client = new Redis({ port: proxy.port, keyPrefix: 'shop:' })
  onTestFinished(() => client.disconnect())

  void proxy.once(({ command }) => command[1]?.includes('KEYS[1]') === true, { replaceWith: '+shop:stock\r\n' })
  await expect(fence(7, client).set('stock', '1')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await fence(7, client).set('stock', '2')
  expect(await redis.command('GET', 'shop:stock')).toBe('2')
})

test("a listing does not end with the reply to the application's SCAN", async () => {
  const { proxy, client, locksmith } = await setUp()
  await fence(1, client).raise('app:mark')
  proxy.getFault = ({ isShared }) => (isShared ? { replaceWith: '*2\r\n$1\r\n0\r\n*0\r\n' } : undefined)
  await expect(locksmith.query()).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
})

describe('an error reply that belongs to another command', () => {
  /** The error takes the place of the matching reply, and the next reply is foreign too. */
  function shiftFrom(proxy: RedisReplyProxy, matches: (reply: ProxiedReply) => boolean, error: string): void {
    void proxy.once(matches, { replaceWith: `-${error}\r\n` }, FOREIGN_OK)
  }

  test('does not repeat a fenced script', async () => {
    const { proxy, client } = await setUp()
    await fence(7, client).eval(INCREMENT, ['count'], [])
    void proxy.once(isFencedCall, FOREIGN_NOSCRIPT)
    await expect(fence(7, client).eval(INCREMENT, ['count'], [])).rejects.toThrow()
    expect(await redis.command('GET', 'count')).toBe('2')
  })

  test('does not repeat a fenced script after TRYAGAIN', async () => {
    const { proxy, client } = await setUp()
    await fence(7, client).eval(INCREMENT, ['count'], [])
    shiftFrom(proxy, isFencedCall, 'TRYAGAIN Multiple keys request during rehashing of slot')
    await expect(fence(7, client).eval(INCREMENT, ['count'], [])).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(await redis.command('GET', 'count')).toBe('2')
  })

  test.for([
    ['forceRelease()', 'F', (locksmith: Locksmith) => locksmith.forceRelease('busy')],
    ['forget()', 'G', (locksmith: Locksmith) => locksmith.forget('job')],
  ] as const)('does not repeat %s', async ([, operation, call]) => {
    const { proxy, locksmith } = await setUp()
    let sentCount = 0
    proxy.getFault = ({ command }) => {
      if (!command.includes(operation)) return undefined
      sentCount += 1
      return FOREIGN_NOSCRIPT
    }
    await expect(call(locksmith)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(sentCount).toBe(1)
  })

  test('does not repeat a forced release in a burst, whose calls do not all include the script', async () => {
    const proxy = await RedisReplyProxy.start(redis)
    const { locksmith } = open({ client: createCustomAdapter(await connect('redis 6', proxy.port)), batchLimit: 1 })
    await locksmith.using('start', () => {})

    const sent: string[] = []
    let isShifted = false
    proxy.getFault = ({ command }) => {
      if (!command.includes('F')) return isShifted ? FOREIGN_OK : undefined
      sent.push(command[0] as string)
      isShifted = sent.length > 1
      return isShifted ? FOREIGN_NOSCRIPT : undefined
    }
    const outcomes = await Promise.allSettled(['a', 'b', 'c'].map((name) => locksmith.forceRelease(name)))
    proxy.getFault = () => undefined
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'rejected'])
    expect(sent).toEqual(['EVAL', 'EVALSHA', 'EVALSHA'])
  })

  test('does not reject a request that was granted', async () => {
    const { proxy, locksmith, warnings } = await setUp()
    shiftFrom(proxy, isAcquire, 'WRONGTYPE Operation against a key holding the wrong kind of value')
    expect(await locksmith.tryAcquire('free')).toMatchObject({ state: 'held' })
    expect(warnings).toMatchObject([{ code: 'FOREIGN_REPLY' }])
  })
})

test('a burst of forget() sends the script once, and is completed if the server loses it meanwhile', async () => {
  const proxy = await startProxy(redis)
  const { locksmith, warnings } = open({ client: createCustomAdapter(await connect('redis 6', proxy.port)), batchLimit: 1 })
  const names = Array.from({ length: 200 }, (_, i) => `job ${i}`)
  const cacheAll = () => Promise.all(names.map((name) => locksmith.once(name, { keepMs: 600_000 }, () => 1)))
  const forgetAll = () => Promise.all(names.map((name) => locksmith.forget(name)))

  await cacheAll()
  const { result, calls } = await redis.countCommands(forgetAll)
  expect([result.every(Boolean), calls.eval]).toEqual([true, 1])

  await cacheAll()
  const flushFirst = () => redis.command('SCRIPT', 'FLUSH').then(() => 'pass' as const)
  const flush = proxy.onCommand(({ args }) => args.includes('G') && args.includes('__halocksmith:{job 100}'), flushFirst, { times: 1 })
  expect([(await forgetAll()).every(Boolean), flush.hits, warnings]).toEqual([true, 1, []])
})

test("the reply to the application's INCR does not count as the acknowledgment of a replica", async () => {
  const { proxy, locksmith } = await setUp()
  void proxy.once(({ command }) => command[0] === 'WAIT', { replaceWith: ':1\r\n' }, FOREIGN_OK)
  await expect(locksmith.tryAcquire('free', { minReplicas: 1, ttlMs: 600 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
})

describe('on a Cluster', () => {
  const cluster = useCluster({ replicas: 0, shared: true })

  test('a redirection that belongs to another command does not repeat a fenced script', async () => {
    const { nodes } = cluster.servers
    const proxies = await Promise.all(nodes.map((node) => RedisReplyProxy.start(node)))
    const owner = await cluster.servers.getOwner('count')
    await cluster.announce(proxies.map(({ port }) => port))
    const proxy = proxies[nodes.indexOf(owner)] as RedisReplyProxy
    const client = keepUntilEnd(await getLibrary(CLUSTER_LIBRARIES, 'redis 6').connect([{ host: '127.0.0.1', port: proxy.port }]))
    const increment = () => fence(7, client).eval(INCREMENT, ['count'], [])
    const moved = (key: string) => ({ replaceWith: `-MOVED ${slotOf(key)} 127.0.0.1:${proxy.port}\r\n` })
    await increment()

    void proxy.once(isFencedCall, moved('another key'))
    await expect(increment()).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    void proxy.once(isFencedCall, moved('count'), FOREIGN_OK)
    await expect(increment()).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(await owner.command('GET', 'count')).toBe('3')
  })
})

describe('a user who may not call EVAL', () => {
  async function connectWithoutEval(): Promise<RawClient> {
    const client = await connect()
    await redis.command('ACL', 'SETUSER', 'no-eval', 'reset', 'on', '>secret', '~*', '&*', '+@all', '-eval')
    onTestFinished(async () => void (await redis.command('ACL', 'DELUSER', 'no-eval')))
    await client.auth({ username: 'no-eval', password: 'secret' })
    return client
  }

  test('can force a release with the cached script, and is denied EVAL only once for that', async () => {
    const { locksmith: other } = open({ url: redis.url })
    const { locksmith } = open({ client: createCustomAdapter(await connectWithoutEval()) })
    await Promise.all([other.acquire('a'), other.acquire('b')])
    expect(await locksmith.forceRelease('a')).toBe(1)

    await redis.command('ACL', 'LOG', 'RESET')
    expect(await locksmith.forceRelease('b')).toBe(1)
    expect(await redis.command('ACL', 'LOG')).toEqual([])
  })
})

test('3.5.3 shares locks with this version on one client', async () => {
  const client = await connect()
  const { locksmith, warnings } = open({ client })
  const released = requireRelease(V3_5_3, '.').createLocksmith({ client })
  onTestFinished(() => released.close())

  let count = 0
  const increment = async () => {
    const before = count
    await client.ping()
    count = before + 1
  }
  const work = async (subject: Locksmith) => {
    for (let i = 0; i < 5; i++) await subject.using('shared', increment)
  }
  await Promise.all([locksmith, released].map(work))
  expect([count, warnings]).toEqual([10, []])
})
