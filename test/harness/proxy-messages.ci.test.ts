import { describe, expect, test } from 'vitest'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'
import { connectRawClient, hasSettled, RESP_VERSIONS, startProxyWithClient } from './proxy-clients.js'

const redis = useRedis()

describe.each(RESP_VERSIONS)('Pub/Sub messages in RESP%i', (version) => {
  const listen = async () => {
    const { proxy, client } = await startProxyWithClient(redis, version)
    const received: string[] = []
    await client.subscribe('c', (payload) => received.push(payload))
    return { proxy, client, received, publish: (payload: string) => redis.command('PUBLISH', 'c', payload) }
  }

  test('are forwarded', async () => {
    const { proxy, received, publish } = await listen()
    for (const payload of ['a', 'b']) await publish(payload)
    await until(() => received.length === 2)
    expect([received, proxy.pushes]).toEqual([['a', 'b'], { seen: 2, dropped: 0 }])
    expect([...proxy.connections].map(({ subscribed }) => subscribed)).toEqual([true])
  })

  test('can be dropped, by count or all', async () => {
    const { proxy, received, publish } = await listen()
    proxy.dropPushes(1)
    for (const payload of ['a', 'b']) await publish(payload)
    await until(() => received.length === 1)
    proxy.dropPushes()
    for (const payload of ['c', 'd']) await publish(payload)
    await until(() => proxy.pushes.seen === 4)
    await proxy.clearFaults()
    await publish('e')
    await until(() => received.includes('e'))
    expect([received, proxy.pushes.dropped]).toEqual([['b', 'e'], 3])
  })

  test('can be duplicated', async () => {
    const { proxy, received, publish } = await listen()
    proxy.duplicatePushes()
    for (const payload of ['a', 'b']) await publish(payload)
    await until(() => received.length === 4)
    expect(received).toEqual(['a', 'a', 'b', 'b'])
  })

  test('can be held and released in reverse order', async () => {
    const { proxy, received, publish } = await listen()
    proxy.holdPushes()
    for (const payload of ['a', 'b']) await publish(payload)
    await until(() => proxy.heldPushes === 2)
    expect(received).toEqual([])
    proxy.releasePushes('reversed')
    await publish('c')
    await until(() => received.length === 3)
    expect(received).toEqual(['b', 'a', 'c'])
  })

  test('can be delayed', async () => {
    const { proxy, received, publish } = await listen()
    proxy.delayPushes(40)
    const startedMs = performance.now()
    await publish('a')
    await until(() => received.length === 1, { intervalMs: 1 })
    expect(performance.now() - startedMs).toBeGreaterThan(35)
  })

  test('are held independently of replies', async () => {
    const { proxy, client, received, publish } = await listen()
    proxy.holdReplies()
    const subscribing = client.subscribe('d', () => {})
    await publish('a')
    await until(() => received.length === 1)
    expect(await hasSettled(redis, subscribing)).toBe(false)
    proxy.releaseReplies()
    await subscribing
    proxy.holdPushes()
    await publish('b')
    await client.unsubscribe('d')
    expect(received).toEqual(['a'])
  })

  test('do not disturb the matching of replies to commands', async () => {
    const { proxy } = await startProxyWithClient(redis)
    const { frames, send, closed } = await connectRawClient(proxy)
    send('HELLO', version)
    // One command with several replies, one pattern subscription, and later one command for all remaining channels.
    send('SUBSCRIBE', 'x', 'y', 'z')
    send('PSUBSCRIBE', 'c*')
    send('UNSUBSCRIBE', 'x')
    await until(() => frames.length === 6)
    await redis.command('PUBLISH', 'c', 'm')
    send('UNSUBSCRIBE')
    send('PUNSUBSCRIBE')
    await until(() => frames.length === 10)
    expect(frames.slice(1).map((frame) => frame.slice(0, 2).join(' '))).toEqual([
      ...['subscribe x', 'subscribe y', 'subscribe z', 'psubscribe c*', 'unsubscribe x', 'pmessage c*'],
      ...[expect.stringMatching('unsubscribe [yz]'), expect.stringMatching('unsubscribe [yz]'), 'punsubscribe c*'],
    ])
    expect([...proxy.connections].at(-1)?.subscribed).toBe(false)

    send('SET', 'k', 'v')
    await until(() => frames.length === 11)
    const rule = proxy.dropReplies('GET')
    send('GET', 'k')
    await closed
    expect([frames.length, rule.hits]).toEqual([11, 1])
  })
})

test('in RESP3, an array that looks like a message is treated as a reply', async () => {
  const { proxy, client } = await startProxyWithClient(redis, 3)
  await client.command('SUBSCRIBE', 'c')
  await redis.command('RPUSH', 'l', 'subscribe', 'c', 'x')
  expect(await client.command('LRANGE', 'l', 0, -1)).toEqual(['subscribe', 'c', 'x'])
  expect(proxy.pushes.seen).toBe(0)
})
