import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { createRequire } from 'node:module'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import halocksmith, { type LockEventName } from '../../../src/index.js'
import { useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { HANDING_ON } from '../../support/mode.mjs'
import { useWorkers } from '../../support/processes/processes.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** In whose name a program is told of its locks, where it keeps that in an AsyncLocalStorage. Each lock here is called as the request that takes it. */

const require = createRequire(import.meta.url)
const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const spawnWorker = useWorkers()
const request = new AsyncLocalStorage<string>()

const CHANNELS = ['waiting', 'granted', 'released', 'unknown', 'held', 'lost'].map((event) => `halocksmith:${event}` as LockEventName)
let heard: string[] = []
const listener = (message: unknown, channel: string | symbol) => {
  heard.push(`${String(channel).slice('halocksmith:'.length)} ${(message as { name: string }).name} in ${request.getStore()}`)
}
beforeEach(() => {
  heard = []
  for (const channel of CHANNELS) subscribe(channel, listener)
})
afterEach(() => {
  for (const channel of CHANNELS) unsubscribe(channel, listener)
})

test("what a connection brings runs in nobody's context, also on one that was made in a request", async () => {
  const asked: unknown[] = []
  const client = request.run('first', () => new (require('ioredis-6').Redis)(redis.url))
  const { call } = client
  client.call = (...args: unknown[]) => {
    asked.push(request.getStore())
    return call.apply(client, args)
  }
  const locksmith = makeLocksmith({ client })
  const holder = makeLocksmith()
  const lock = await holder.acquire('a')
  const waiting = request.run('a', () => locksmith.acquire('a'))
  await waitersOf(holder, 'a')
  asked.length = 0
  client.stream.destroy()
  // When it is there again, the claim is asked for anew.
  await until(() => asked.length > 0)
  expect(asked).toEqual(asked.map(() => undefined))
  await lock.release()
  await (await waiting).release()
  await locksmith.close()
  client.disconnect()
})

describe('what a request hears of its lock, it hears in its own context:', () => {
  test.each([
    ['that it was taken away', {}, true],
    ['that its lease ended', { ttlMs: 1_500, autoExtend: false }, false],
  ])('%s', async (_, options, taken) => {
    const locksmith = makeLocksmith()
    const operator = makeLocksmith()
    // The connection and the timers are made in this one.
    const first = await request.run('first', () => locksmith.acquire('first', { ttlMs: 3_000 }))
    const told = await request.run('second', async () => {
      const { signal } = await locksmith.acquire('second', options)
      const aborted = new Promise((resolve) => signal.addEventListener('abort', () => resolve(request.getStore())))
      if (taken) await operator.forceRelease('second')
      return aborted
    })
    expect(told).toBe('second')
    await request.run('third', () => first.release())
    expect(heard).toEqual(['granted first in first', 'granted second in second', 'lost second in second', 'released first in first'])
  })

  test('that it waits, although another one shows it', async () => {
    const locksmith = makeLocksmith(HANDING_ON)
    const lock = await request.run('a', () => locksmith.acquire('a'))
    heard = []
    const waiting = request.run('a', () => locksmith.acquire('a'))
    await waitersOf(locksmith, 'a')
    await request.run('b', () => lock.release())
    await waiting
    expect(heard).toEqual(['waiting a in a', 'released a in a', 'granted a in a'])
  })
})

test('the callbacks of the v2 API run in the context of their call', async () => {
  const lock = halocksmith({ host: '127.0.0.1', port: redis.port })
  await request.run('first', () => lock('k').then((release) => release()))
  const seen = await new Promise((resolve) => {
    request.run('second', () =>
      lock('k', (_, release) => {
        const inCallback = request.getStore()
        release(() => resolve([inCallback, request.getStore()]))
      }),
    )
  })
  await lock.close()
  expect(seen).toEqual(['second', 'second'])
})

test.each(['own connection', 'node-redis', 'ioredis'])('a request leaves nothing of itself in the library: %s', async (kind) => {
  const worker = spawnWorker('requests.cjs', {}, { execArgv: ['--expose-gc'], env: { REDIS_URL: redis.url, CLIENT: kind } })
  const { heard, kept } = await worker.next('done', 30_000)
  expect(kept).toEqual([])
  const inAnothers = heard.filter((line: string) => !/^\w+ (\w+) in (?:\1|none)$/.test(line))
  expect(inAnothers).toEqual(['section in b', 'section in b'])
  expect(heard).toEqual(expect.arrayContaining(['released long in long', 'waiting b in b', 'granted b in b', 'warning forgotten in none']))
})
