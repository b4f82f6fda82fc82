import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { createRequire } from 'node:module'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import halocksmith, { type LockEventName } from '../../../../src/index.js'
import { toRedisClient } from '../../../../src/store/redis/clients/index.js'
import { useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { DEFAULT_HANDOFF } from '../../../support/mode.mjs'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** Which AsyncLocalStorage context lock events and callbacks run in. Each lock is named after the request that acquires it. */

const require = createRequire(import.meta.url)
const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const spawnWorker = useWorkers()
const request = new AsyncLocalStorage<string>()

const CHANNELS = ['waiting', 'granted', 'released', 'unknown', 'held', 'lost'].map((event) => `halocksmith:${event}` as LockEventName)
let events: string[] = []
const listener = (message: unknown, channel: string | symbol) => {
  events.push(`${String(channel).slice('halocksmith:'.length)} ${(message as { name: string }).name} in ${request.getStore()}`)
}
beforeEach(() => {
  events = []
  for (const channel of CHANNELS) subscribe(channel, listener)
})
afterEach(() => {
  for (const channel of CHANNELS) unsubscribe(channel, listener)
})

test('connection events run in no context, even if the client was created inside a request', async () => {
  const callContexts: unknown[] = []
  const client = request.run('first', () => new (require('ioredis-6').Redis)(redis.url))
  const adapter = toRedisClient(client)
  const { command } = adapter
  adapter.command = (...args) => {
    callContexts.push(request.getStore())
    return command.apply(adapter, args)
  }
  const locksmith = makeLocksmith({ client: adapter })
  const holder = makeLocksmith()
  const lock = await holder.acquire('a')
  const waiting = request.run('a', () => locksmith.acquire('a'))
  await waitForWaiters(holder, 'a')
  callContexts.length = 0
  client.stream.destroy()
  // After reconnecting, the locksmith resends the acquire request.
  await until(() => callContexts.length > 0)
  expect(callContexts).toEqual(callContexts.map(() => undefined))
  await lock.release()
  await (await waiting).release()
  await locksmith.close()
  client.disconnect()
})

describe('lock events run in the context of the acquiring request:', () => {
  test.each([
    ['the lock is force-released', {}, true],
    ['the lease expires', { ttlMs: 1_500, autoExtend: false }, false],
  ])('%s', async (_, options, isForceReleased) => {
    const locksmith = makeLocksmith()
    const operator = makeLocksmith()
    // The connection and the timers are created in this request.
    const first = await request.run('first', () => locksmith.acquire('first', { ttlMs: 3_000 }))
    const abortContext = await request.run('second', async () => {
      const { signal } = await locksmith.acquire('second', options)
      const aborted = new Promise((resolve) => signal.addEventListener('abort', () => resolve(request.getStore())))
      if (isForceReleased) await operator.forceRelease('second')
      return aborted
    })
    expect(abortContext).toBe('second')
    await request.run('third', () => first.release())
    expect(events).toEqual(['granted first in first', 'granted second in second', 'lost second in second', 'released first in first'])
  })

  test('waiting and granted, even when another request triggers them', async () => {
    const locksmith = makeLocksmith(DEFAULT_HANDOFF)
    const lock = await request.run('a', () => locksmith.acquire('a'))
    events = []
    const waiting = request.run('a', () => locksmith.acquire('a'))
    await waitForWaiters(locksmith, 'a')
    await request.run('b', () => lock.release())
    await waiting
    expect(events).toEqual(['waiting a in a', 'released a in a', 'granted a in a'])
  })
})

test('v2 API callbacks run in the context of their caller', async () => {
  const lock = halocksmith({ host: '127.0.0.1', port: redis.port })
  await request.run('first', () => lock('k').then((release) => release()))
  const contexts = await new Promise((resolve) => {
    request.run('second', () =>
      lock('k', (_, release) => {
        const inCallback = request.getStore()
        release(() => resolve([inCallback, request.getStore()]))
      }),
    )
  })
  await lock.close()
  expect(contexts).toEqual(['second', 'second'])
})

test.each(['own connection', 'node-redis', 'ioredis'])('the library retains no request context: %s', async (kind) => {
  const worker = spawnWorker('requests.cjs', {}, { execArgv: ['--expose-gc'], env: { REDIS_URL: redis.url, CLIENT: kind } })
  const { heard: events, kept } = await worker.next('done', 30_000)
  expect(kept).toEqual([])
  const inOtherContext = events.filter((line: string) => !/^\w+ (\w+) in (?:\1|none)$/.test(line))
  expect(inOtherContext).toEqual(['section in b', 'section in b'])
  expect(events).toEqual(expect.arrayContaining(['released long in long', 'waiting b in b', 'granted b in b', 'dropped forgotten in none']))
})
