import { expect, test } from 'vitest'
import { errorOf, eventsOf, useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { startProxy } from '../../support/servers/proxy.js'
import { useRedis } from '../../support/servers/redis.js'

/** A proxy that ends the connection at each command that it does not know, as twemproxy does. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const KNOWN = ['EVAL', 'EVALSHA', 'GET', 'TYPE']

test('locks work behind it, each name in a call of its own, and waiters poll', async () => {
  const proxy = await startProxy({ port: redis.port })
  const unknown: string[] = []
  const calls: number[] = []
  proxy.onCommand(({ name, args }) => {
    if (name.startsWith('EVAL')) calls.push(Number(args[1]))
    if (!KNOWN.includes(name)) unknown.push(name)
    return !KNOWN.includes(name)
  }, 'cut before')
  const [a, b] = [makeLocksmith({ url: proxy.url }), makeLocksmith({ url: proxy.url })]
  const warnings = await eventsOf('halocksmith:warning', async () => {
    const locks = await Promise.all(['x', 'y', 'z'].map((name) => a.acquire(name)))
    const next = b.acquire('x')
    await waitersOf(a, 'x')
    await Promise.all(locks.map((lock) => lock.release()))
    await (await next).release()
  })
  expect(warnings.map(({ code }) => code)).toEqual(['NO_CHANNEL_RIGHT', 'NO_CHANNEL_RIGHT'])
  expect(warnings[0]?.message).toContain("unknown command 'SUBSCRIBE' of a proxy that ends the connection")
  // Names may be on several servers behind it, which the first key of a call decides.
  expect(new Set(calls)).toEqual(new Set([1]))
  expect((await errorOf(a.query())).message).toContain("unknown command 'SCAN'")
  // Twice for each of them, to be sure.
  expect(unknown).toEqual(['HELLO', 'HELLO', 'HELLO', 'HELLO'])
})

test('a server that hung up while it started is none', async () => {
  const proxy = await startProxy({ port: redis.port })
  const rule = proxy.onCommand('HELLO', 'cut before', { times: 1 })
  const locksmith = makeLocksmith({ url: proxy.url })
  await (await locksmith.acquire('k')).release()
  await rule.hit(1)
  expect((await locksmith.query()).held).toEqual([])
  expect((await redis.clientList()).map(({ fields }) => fields.resp)).toEqual(['3'])
})
