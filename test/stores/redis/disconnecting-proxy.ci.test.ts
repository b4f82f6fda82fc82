import { expect, test } from 'vitest'
import { collectEvents, getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { startProxy } from '../../support/servers/proxy.js'
import { useRedis } from '../../support/servers/redis.js'

/** A proxy that closes the connection on every unsupported command, as twemproxy does. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const SUPPORTED = ['EVAL', 'EVALSHA', 'GET', 'TYPE']

test('locks work behind the proxy, with one name per script call and polling waiters', async () => {
  const proxy = await startProxy({ port: redis.port })
  const unsupported: string[] = []
  const keyCounts: number[] = []
  proxy.onCommand(({ name, args }) => {
    if (name.startsWith('EVAL')) keyCounts.push(Number(args[1]))
    if (!SUPPORTED.includes(name)) unsupported.push(name)
    return !SUPPORTED.includes(name)
  }, 'cut before')
  const [a, b] = [makeLocksmith({ url: proxy.url }), makeLocksmith({ url: proxy.url })]
  const warnings = await collectEvents('halocksmith:warning', async () => {
    const locks = await Promise.all(['x', 'y', 'z'].map((name) => a.acquire(name)))
    const next = b.acquire('x')
    await waitForWaiters(a, 'x')
    await Promise.all(locks.map((lock) => lock.release()))
    await (await next).release()
  })
  expect(warnings.map(({ code }) => code)).toEqual(['NO_CHANNEL_RIGHT', 'NO_CHANNEL_RIGHT'])
  expect(warnings[0]?.message).toContain("unknown command 'SUBSCRIBE': the proxy closes the connection")
  // The proxy may shard names over several servers, and it routes a call by its first key.
  expect(new Set(keyCounts)).toEqual(new Set([1]))
  expect((await getRejection(a.query())).message).toContain("unknown command 'SCAN'")
  // After its first HELLO, each locksmith makes four tests before it assumes a proxy.
  expect(unsupported).toEqual(Array(10).fill('HELLO'))
})

test('does not mistake a server that closed the connection during startup for a proxy', async () => {
  const proxy = await startProxy({ port: redis.port })
  const rule = proxy.onCommand('HELLO', 'cut before', { times: 1 })
  const locksmith = makeLocksmith({ url: proxy.url })
  await (await locksmith.acquire('k')).release()
  await rule.hit(1)
  expect((await locksmith.query()).held).toEqual([])
  expect((await redis.clientList()).map(({ fields }) => fields.resp)).toEqual(['3'])
})
