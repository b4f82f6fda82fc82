import { createRequire } from 'node:module'
import { afterEach, expect, test, vi } from 'vitest'
import { MemoryStore } from '../../../src/memory.js'
import { errorOf, useLocksmiths } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'

/** Locks on a server go by real time, whatever a test does with timers: none of these waits for a clock that nobody moves. */

const require = createRequire(import.meta.url)
const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const { setTimeout: realTimeout } = globalThis
const pause = (ms: number) => new Promise((resolve) => realTimeout(resolve, ms))

const ends: (() => unknown)[] = []
afterEach(async () => {
  vi.useRealTimers()
  for (const end of ends.splice(0)) await end()
})

const CLIENTS: Record<string, () => Promise<{ client?: unknown }>> = {
  'a connection of its own': async () => ({}),
  'a node-redis client': async () => {
    const client = require('redis-6').createClient({ url: redis.url })
    ends.push(() => client.destroy())
    return { client: await client.connect() }
  },
  'an ioredis client': async () => {
    const client = new (require('ioredis-6').Redis)(redis.url)
    ends.push(() => client.disconnect())
    return { client }
  },
}

test.each(Object.entries(CLIENTS))("a test's fake timers do nothing to a locksmith on %s, then and afterwards", async (_, connect) => {
  const locksmith = makeLocksmith(await connect())
  const held = await locksmith.acquire('held', { ttlMs: 2_000 })
  vi.useFakeTimers()
  // More at once than go on within one turn of the event loop.
  const sections = Array.from({ length: 100 }, (_, i) => locksmith.using('k', () => i))
  expect(await Promise.all(sections)).toHaveLength(100)
  expect(await errorOf(locksmith.acquire('held', { waitMs: 2_100 }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
  const madeThen = makeLocksmith(await connect())
  expect(await madeThen.using('another', () => 'done')).toBe('done')
  vi.useRealTimers()
  await pause(2_100)
  expect(held.state).toBe('held')
  expect(await held.release()).toEqual({ released: true })
  expect(await madeThen.using('another', () => 'done')).toBe('done')
})

test('a store in memory whose locks were taken under fake timers keeps others alive afterwards', async () => {
  const locksmith = makeLocksmith({ store: new MemoryStore() })
  vi.useFakeTimers()
  await locksmith.acquire('before')
  await vi.advanceTimersByTimeAsync(60_000)
  vi.useRealTimers()
  const lock = await locksmith.acquire('after', { ttlMs: 2_000 })
  await pause(2_100)
  expect(lock.state).toBe('held')
})
