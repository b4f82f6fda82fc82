import { describe, expect, test } from 'vitest'
import { BareRedis } from '../../scripts/servers/bare-redis.mjs'
import { useRedis } from '../support/servers/redis.js'
import { expectWithin } from '../support/util/expect-within.js'
import { until } from '../support/util/until.js'
import { connectTo, hasSettled, startProxyWithClient } from './proxy-clients.js'

const redis = useRedis()

describe('without faults', () => {
  test('forwards and counts all commands', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    const replies = await Promise.all(Array.from({ length: 5_000 }, (_, i) => client.command('ECHO', `${i} \r\n`)))
    expect(replies).toEqual(Array.from({ length: 5_000 }, (_, i) => `${i} \r\n`))
    await client.command('SET', 'large', 'x'.repeat(1_000_000))
    expect(await client.command('GET', 'large')).toHaveLength(1_000_000)
    expect(proxy.commands).toEqual({ ECHO: 5_000, SET: 1, GET: 1 })
  })

  test('closes the server connection when the client closes', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    await client.command('PING')
    client.close()
    await until(() => proxy.connections.size === 0)
    await until(async () => (await redis.clientList()).length === 0)
  })

  test('closes the client connection when the server dies', async () => {
    const { client } = await startProxyWithClient(redis)
    await client.command('PING')
    await redis.server.kill()
    await client.closed
    await redis.server.start()
  })

  test('closes a new connection when the server is down', async () => {
    const { proxy } = await startProxyWithClient(redis)
    await redis.server.kill()
    const client = await connectTo(proxy)
    await client.closed
    await redis.server.start()
  })
})

describe('cut', () => {
  test('resets connections and loses data in flight', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    proxy.holdReplies()
    const pending = client.command('PING')
    await until(() => proxy.commands.PING)
    proxy.resetConnections()
    await expect(pending).rejects.toMatchObject({ code: 'ECONNRESET' })
    proxy.releaseReplies()
    expect(await (await connectTo(proxy)).command('PING')).toBe('PONG')
  })

  test('accepts a filter, such as subscribers only', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    const listener = await connectTo(proxy)
    await listener.subscribe('c', () => {})
    proxy.resetConnections(({ subscribed }) => subscribed)
    await listener.closed
    expect(await client.command('PING')).toBe('PONG')
  })

  test('refuse() rejects new connections until accept()', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    proxy.refuse()
    await expect(BareRedis.connect({ port: proxy.port })).rejects.toMatchObject({ code: 'ECONNREFUSED' })
    expect(await client.command('PING')).toBe('PONG')
    await proxy.accept()
    expect(await (await connectTo(proxy)).command('PING')).toBe('PONG')
  })
})

describe('a black hole', () => {
  const startBlackHole = async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    await client.command('SET', 'n', 0)
    proxy.blackHole()
    const pending = client.command('INCR', 'n')
    await until(() => proxy.commands.INCR)
    expect(await hasSettled(redis, pending)).toBe(false)
    expect(await redis.command('GET', 'n')).toBe('0')
    return { proxy, client, pending }
  }

  test('delivers the buffered data when healed', async () => {
    const { proxy, client, pending } = await startBlackHole()
    proxy.heal()
    expect(await pending).toBe(1)
    expect(await client.command('INCR', 'n')).toBe(2)
  })

  test('discards the buffered data when healed with "lost"', async () => {
    const { proxy, client, pending } = await startBlackHole()
    proxy.heal('lost')
    // The first request is never answered, so the client takes the reply to the second request for the reply to the first.
    const second = client.command('ECHO', 'second')
    expect(await pending).toBe('second')
    expect(await hasSettled(redis, second)).toBe(false)
    expect(await redis.command('GET', 'n')).toBe('0')
    const rule = proxy.dropReplies('INCR')
    await expect(client.command('INCR', 'n')).rejects.toThrow()
    expect(rule.hits).toBe(1)
    await expect(second).rejects.toThrow()
  })

  test('resets the connection when healed with "reset"', async () => {
    const { proxy, pending } = await startBlackHole()
    proxy.heal('reset')
    await expect(pending).rejects.toMatchObject({ code: 'ECONNRESET' })
  })

  test('also affects new connections', async () => {
    const { proxy } = await startBlackHole()
    const late = await connectTo(proxy)
    const pending = late.command('PING')
    expect(await hasSettled(redis, pending)).toBe(false)
    proxy.heal()
    expect(await pending).toBe('PONG')
  })

  test('hides a client’s disconnect from the server', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    await client.subscribe('c', () => {})
    proxy.blackHole()
    client.close()
    await client.closed
    expect(await hasSettled(redis, client.closed)).toBe(true)
    expect(await redis.command('PUBLISH', 'c', 'm')).toBe(1)
    proxy.heal()
    await until(async () => (await redis.command('PUBLISH', 'c', 'm')) === 0)
  })

  test('can be limited to some connections', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    const other = await connectTo(proxy)
    proxy.blackHole(({ id }) => id === 1)
    expect(await other.command('PING')).toBe('PONG')
    expect(await hasSettled(redis, client.command('PING'))).toBe(false)
    expect(await (await connectTo(proxy)).command('PING')).toBe('PONG')
    proxy.heal('reset')
    await client.closed
    expect(await other.command('PING')).toBe('PONG')
  })
})

describe('lost replies', () => {
  test('the server executes the command, and the connection is reset', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    const rule = proxy.dropReplies('INCR')
    await expect(client.command('INCR', 'n')).rejects.toMatchObject({ code: 'ECONNRESET' })
    expect(await redis.command('GET', 'n')).toBe('1')
    expect(await rule.hit()).toEqual({ name: 'INCR', args: ['n'], connectionId: 1 })
    expect(await (await connectTo(proxy)).command('INCR', 'n')).toBe(2)
  })

  test('the connection can become a black hole instead', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    proxy.dropReplies('INCR', { by: 'hole' })
    const before = client.command('PING')
    const lost = client.command('INCR', 'n')
    const after = client.command('PING')
    expect(await before).toBe('PONG')
    await until(async () => (await redis.command('GET', 'n')) === '1')
    expect(await hasSettled(redis, Promise.race([lost, after]))).toBe(false)
    proxy.heal('reset')
    await expect(lost).rejects.toThrow()
    await expect(after).rejects.toThrow()
  })

  test('drops the given number of replies, resetting a connection each time', async () => {
    const { proxy } = await startProxyWithClient(redis)
    const rule = proxy.dropReplies(/^INCR n$/, { times: 2 })
    for (let i = 0; i < 2; i++) await expect((await connectTo(proxy)).command('INCR', 'n')).rejects.toThrow()
    expect(await (await connectTo(proxy)).command('INCR', 'n')).toBe(3)
    expect(rule.hits).toBe(2)
  })

  test('in a pipeline, earlier replies arrive, and later commands execute but lose their replies', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    proxy.dropReplies(({ args }) => args[1] === '3')
    const results = await Promise.allSettled([1, 2, 3, 4].map((by) => client.command('INCRBY', 'n', by)))
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected', 'rejected'])
    await until(async () => (await redis.command('GET', 'n')) === '10')
  })

  test('held replies arrive later, in order', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    proxy.holdReplies()
    const pending = Promise.all([client.command('INCR', 'n'), client.command('INCR', 'n')])
    await until(async () => (await redis.command('GET', 'n')) === '2')
    expect(await hasSettled(redis, pending)).toBe(false)
    proxy.releaseReplies()
    expect(await pending).toEqual([1, 2])
  })
})

describe('rules', () => {
  test('cut before: the server does not execute the command', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    const rule = proxy.onCommand('incr', 'cut before')
    const results = await Promise.allSettled([client.command('SET', 'n', 7), client.command('INCR', 'n'), client.command('INCR', 'n')])
    expect(results.map(({ status }) => status).slice(1)).toEqual(['rejected', 'rejected'])
    expect(rule.hits).toBe(1)
    rule.off()
    expect(Number((await redis.command('GET', 'n')) ?? 7)).toBe(7)
    expect(await (await connectTo(proxy)).command('INCRBY', 'm', 8)).toBe(8)
  })

  test('hole before: the request is held until the proxy is healed', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    proxy.onCommand('INCR', 'hole before', { times: 1 })
    const pending = client.command('INCR', 'n')
    expect(await hasSettled(redis, pending)).toBe(false)
    expect(await redis.command('GET', 'n')).toBeNull()
    proxy.heal()
    expect(await pending).toBe(1)
  })

  test('an async decision blocks its command and the following ones', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    let decide = () => {}
    const decided = new Promise<void>((resolve) => (decide = resolve))
    const rule = proxy.onCommand('INCR', async ({ args }) => {
      await decided
      return args[0] === 'b' ? 'cut after' : 'pass'
    })
    const pending = [client.command('INCR', 'a'), client.command('GET', 'a'), client.command('INCR', 'b')]
    await rule.hit()
    expect(await hasSettled(redis, Promise.race(pending))).toBe(false)
    decide()
    const results = await Promise.allSettled(pending)
    expect(results).toMatchObject([{ value: 1 }, { value: '1' }, { status: 'rejected' }])
    expect(await rule.hit(2)).toMatchObject({ args: ['b'] })
    expect(await redis.command('GET', 'b')).toBe('1')
  })

  test('the oldest matching rule applies, and pass() removes all rules', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    const [first, second] = [proxy.onCommand('PING', 'pass', { times: 1 }), proxy.onCommand(/./, 'pass')]
    await client.command('PING')
    await client.command('PING')
    await proxy.clearFaults()
    await client.command('PING')
    expect([first.hits, second.hits]).toEqual([1, 1])
  })
})

describe('a slow network', () => {
  test('delays each direction', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    const measureRoundTrip = async () => {
      const startedMs = performance.now()
      await client.command('PING')
      return performance.now() - startedMs
    }
    proxy.delay(30)
    expect(await measureRoundTrip()).toBeGreaterThan(55)
    proxy.delay({ toServerMs: 30 })
    expect(await measureRoundTrip()).toBeGreaterThan(25)
    await proxy.clearFaults()
    await until(async () => (await measureRoundTrip()) < 25, { description: 'the delay is removed' })
  })

  test('keeps the order, and delays pipelined commands concurrently', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    proxy.delay(20)
    // Sequential delays would take twenty seconds.
    const replies = await expectWithin(15_000, () => Promise.all(Array.from({ length: 500 }, () => client.command('INCR', 'n'))))
    expect(replies).toEqual(Array.from({ length: 500 }, (_, i) => i + 1))
  })

  test('limits the bandwidth', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    await redis.command('SET', 'k', 'x'.repeat(4_000))
    proxy.throttle(20_000)
    const startedMs = performance.now()
    expect(await client.command('GET', 'k')).toHaveLength(4_000)
    expect(performance.now() - startedMs).toBeGreaterThan(150)
  })

  test('loses data in flight on a cut', async () => {
    const { proxy, client } = await startProxyWithClient(redis)
    proxy.throttle(100)
    const pending = client.command('SET', 'k', 'x'.repeat(4_000))
    await until(() => proxy.commands.SET)
    proxy.resetConnections()
    await expect(pending).rejects.toMatchObject({ code: 'ECONNRESET' })
    expect(await redis.command('GET', 'k')).toBeNull()
  })
})
