import { createRequire } from 'node:module'
import { afterEach, expect, test, vi } from 'vitest'
import { MemoryStore } from '../../../../src/memory.js'
import { getRejection, useLocksmiths } from '../../../support/locksmiths.js'
import { useRedis } from '../../../support/servers/redis.js'

/** Locks on a server use real time even when a test installs fake timers, so nothing here waits for a clock that never advances. */

const require = createRequire(import.meta.url)
const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const { setTimeout: realTimeout } = globalThis
const sleep = (ms: number) => new Promise((resolve) => realTimeout(resolve, ms))

const cleanups: (() => unknown)[] = []
afterEach(async () => {
  vi.useRealTimers()
  for (const cleanup of cleanups.splice(0)) await cleanup()
})

const CLIENTS: Record<string, () => Promise<{ client?: unknown }>> = {
  'the built-in client': async () => ({}),
  'a node-redis client': async () => {
    const client = require('redis-6').createClient({ url: redis.url })
    cleanups.push(() => client.destroy())
    return { client: await client.connect() }
  },
  'an ioredis client': async () => {
    const client = new (require('ioredis-6').Redis)(redis.url)
    cleanups.push(() => client.disconnect())
    return { client }
  },
}

test.each(Object.entries(CLIENTS))('fake timers do not affect a locksmith with %s, while installed or afterwards', async (_, connect) => {
  const locksmith = makeLocksmith(await connect())
  const held = await locksmith.acquire('held', { ttlMs: 2_000 })
  vi.useFakeTimers()
  // More claims than are handed off within one tick of the event loop.
  const sections = Array.from({ length: 100 }, (_, i) => locksmith.using('k', () => i))
  expect(await Promise.all(sections)).toHaveLength(100)
  expect(await getRejection(locksmith.acquire('held', { waitMs: 2_100 }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
  const createdUnderFakeTimers = makeLocksmith(await connect())
  expect(await createdUnderFakeTimers.using('another', () => 'done')).toBe('done')
  vi.useRealTimers()
  await sleep(2_100)
  expect(held.state).toBe('held')
  expect(await held.release()).toEqual({ released: true })
  expect(await createdUnderFakeTimers.using('another', () => 'done')).toBe('done')
})

test('a memory store used under fake timers renews new locks after real timers are restored', async () => {
  const locksmith = makeLocksmith({ store: new MemoryStore() })
  vi.useFakeTimers()
  await locksmith.acquire('before')
  await vi.advanceTimersByTimeAsync(60_000)
  vi.useRealTimers()
  const lock = await locksmith.acquire('after', { ttlMs: 2_000 })
  await sleep(2_100)
  expect(lock.state).toBe('held')
})
