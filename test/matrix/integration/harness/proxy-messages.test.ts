import { describe, expect, test } from 'vitest'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'
import { rawClient, settled, startBoth, VERSIONS } from './proxy-clients.js'

const redis = useRedis()

describe.each(VERSIONS)('messages, version %i', (version) => {
  const listen = async () => {
    const { proxy, client } = await startBoth(redis, version)
    const heard: string[] = []
    await client.subscribe('c', (payload) => heard.push(payload))
    return { proxy, client, heard, publish: (payload: string) => redis.command('PUBLISH', 'c', payload) }
  }

  test('pass', async () => {
    const { proxy, heard, publish } = await listen()
    for (const payload of ['a', 'b']) await publish(payload)
    await until(() => heard.length === 2)
    expect([heard, proxy.pushes]).toEqual([['a', 'b'], { seen: 2, dropped: 0 }])
    expect([...proxy.links].map(({ subscribed }) => subscribed)).toEqual([true])
  })

  test('are dropped, so many or all', async () => {
    const { proxy, heard, publish } = await listen()
    proxy.dropPushes(1)
    for (const payload of ['a', 'b']) await publish(payload)
    await until(() => heard.length === 1)
    proxy.dropPushes()
    for (const payload of ['c', 'd']) await publish(payload)
    await until(() => proxy.pushes.seen === 4)
    await proxy.pass()
    await publish('e')
    await until(() => heard.includes('e'))
    expect([heard, proxy.pushes.dropped]).toEqual([['b', 'e'], 3])
  })

  test('are doubled', async () => {
    const { proxy, heard, publish } = await listen()
    proxy.duplicatePushes()
    for (const payload of ['a', 'b']) await publish(payload)
    await until(() => heard.length === 4)
    expect(heard).toEqual(['a', 'a', 'b', 'b'])
  })

  test('are held, and come in the other order', async () => {
    const { proxy, heard, publish } = await listen()
    proxy.holdPushes()
    for (const payload of ['a', 'b']) await publish(payload)
    await until(() => proxy.heldPushes === 2)
    expect(heard).toEqual([])
    proxy.releasePushes('reversed')
    await publish('c')
    await until(() => heard.length === 3)
    expect(heard).toEqual(['b', 'a', 'c'])
  })

  test('come late', async () => {
    const { proxy, heard, publish } = await listen()
    proxy.delayPushes(40)
    const began = performance.now()
    await publish('a')
    await until(() => heard.length === 1, { everyMs: 1 })
    expect(performance.now() - began).toBeGreaterThan(35)
  })

  test('pass while replies are held, and replies while messages are', async () => {
    const { proxy, client, heard, publish } = await listen()
    proxy.holdReplies()
    const more = client.subscribe('d', () => {})
    await publish('a')
    await until(() => heard.length === 1)
    expect(await settled(redis, more)).toBe(false)
    proxy.releaseReplies()
    await more
    proxy.holdPushes()
    await publish('b')
    await client.unsubscribe('d')
    expect(heard).toEqual(['a'])
  })

  test('replies find their commands between messages and subscriptions', async () => {
    const { proxy } = await startBoth(redis)
    const { frames, send, closed } = await rawClient(proxy)
    send('HELLO', version)
    // One command with two answers, one of a kind by itself, and then one for all channels that are left.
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
    expect([...proxy.links].at(-1)?.subscribed).toBe(false)

    send('SET', 'k', 'v')
    await until(() => frames.length === 11)
    const rule = proxy.dropReplies('GET')
    send('GET', 'k')
    await closed
    expect([frames.length, rule.hits]).toEqual([11, 1])
  })
})

test('a plain list that looks like a message is a reply in version 3', async () => {
  const { proxy, client } = await startBoth(redis, 3)
  await client.command('SUBSCRIBE', 'c')
  await redis.command('RPUSH', 'l', 'subscribe', 'c', 'x')
  expect(await client.command('LRANGE', 'l', 0, -1)).toEqual(['subscribe', 'c', 'x'])
  expect(proxy.pushes.seen).toBe(0)
})
