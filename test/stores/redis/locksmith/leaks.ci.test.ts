import { describe, expect, test } from 'vitest'
import { connectNodeRedis } from '../../../support/clients/libraries.js'
import { useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { isLastToken, useRedis } from '../../../support/servers/redis.js'
import { activeResources, getIncreases, listenerCounts, trackResources } from '../../../support/util/leaks.js'
import { eventually, until } from '../../../support/util/until.js'

/** Memory, timers, listeners, subscriptions and keys are proportional to current use, and do not accumulate over time. */

const redis = useRedis()
const spawnWorker = useWorkers()
const createTestLocksmith = useLocksmiths(redis)

/** Far less than the smallest object that a lock or wait could leak, and more than the noise averaged over thousands of them. */
const MAX_BYTES_EACH = 200

const PREFIX = '__halocksmith:'

describe('thousands of', () => {
  test.each([
    'locks of one name each',
    'locks of few names',
    'locks whose signal is looked at',
    'locks of the callback API',
    'web locks, some of them stolen',
    'attempts at a busy lock',
    'waits that time out',
    'waits that are aborted',
    'waits that share a signal',
  ])('%s leak nothing', async (scenario) => {
    const worker = spawnWorker('growth.cjs', {}, { execArgv: ['--expose-gc'], env: { REDIS_URL: redis.url, SCENARIO: scenario } })
    const { bytesEach, inside, newListeners, active } = await worker.next('done', 50_000)
    expect(bytesEach).toBeLessThan(MAX_BYTES_EACH)
    expect(inside).toEqual({
      slots: 0,
      queues: 0,
      cancellations: 0,
      abandoned: 0,
      areCanceledIdsBounded: true,
      leases: 0,
      renewals: 0,
      polls: 0,
      releases: 0,
    })
    expect([newListeners, active]).toEqual([0, []])
    // Each of the three locksmiths has at most one connection and two subscriptions. The callback API's locksmith may be unused.
    const clients = await redis.clientList()
    expect(clients.length).toBeLessThanOrEqual(3)
    expect(Math.max(...clients.map(({ sub }) => sub)), JSON.stringify(clients)).toBeLessThanOrEqual(2)
    worker.send({ type: 'close' })
    expect(await worker.exited).toEqual({ code: 0, signal: null })
    expect(worker.output).toBe('')
    expect(await redis.clientList()).toEqual([])
    expect(await redis.command('PUBSUB', 'CHANNELS', '*')).toEqual([])
    // A claim canceled while its request was in flight leaves a tombstone for 30 s, in case the request arrives late.
    const isTokenOrTombstone = (field: string) => field === 'token' || field === 'gone' || field.includes('.')
    await redis.expectEmpty(
      '',
      (leftover) => isLastToken(leftover) || (leftover.key === `${PREFIX}{taken}` && leftover.fields.every(isTokenOrTombstone)),
    )
  })
})

describe('in this process', () => {
  test('close() leaves no timer or socket, whether ref’d or not', async () => {
    await createTestLocksmith().using('warm-up', () => {})
    const before = activeResources()
    const tracker = trackResources()
    const [a, b] = [createTestLocksmith(), createTestLocksmith()]
    const held = await a.acquire('k')
    const waits = Array.from({ length: 50 }, (_, i) => b.acquire('k', { waitMs: i % 2 ? 60_000 : 20 }).catch((error) => error.code))
    await a.semaphore('s', 100).acquire({ ttlMs: 500 })
    for (let i = 0; i < 100; i++) await a.using(`k${i}`, () => {})
    await waitForWaiters(b, 'k', 25)
    await held.release()
    await Promise.all([a.close(), b.close()])
    await Promise.all(waits)
    await eventually(() => {
      const origins = Object.keys(tracker.alive()).flatMap((kind) => tracker.origins(kind))
      // until() uses a timer between polls.
      expect(origins.filter((stack) => !stack.includes('until.ts'))).toEqual([])
    })
    tracker.stop()
    expect(getIncreases(before, activeResources())).toEqual({})
  })

  test('many locksmiths leave no listener, subscription or connection on an external client', async () => {
    const client = await connectNodeRedis('redis-6', { socket: { host: redis.host, port: redis.port } })
    try {
      const before = listenerCounts(client)
      for (let i = 0; i < 20; i++) {
        const locksmith = createTestLocksmith({ client })
        const lock = await locksmith.acquire('k')
        const waiting = locksmith.acquire('k')
        await lock.release()
        await (await waiting).release()
        await locksmith.close()
      }
      const added = Object.entries(getIncreases(before, listenerCounts(client))).filter(([name]) => !name.startsWith('Symbol('))
      expect(added).toEqual([])
      await until(async () => (await redis.clientList()).length === 1, { description: 'only the caller’s connection remains' })
      expect(await redis.command('PUBSUB', 'CHANNELS', '*')).toEqual([])
    } finally {
      client.destroy()
    }
  })

  test('adds one listener per event to an external client, however many locksmiths use it', async () => {
    const client = await connectNodeRedis('redis-6', { socket: { host: redis.host, port: redis.port } })
    try {
      const before = listenerCounts(client)
      const locksmiths = Array.from({ length: 12 }, () => createTestLocksmith({ client }))
      await Promise.all(locksmiths.map((locksmith) => locksmith.using('k', () => {})))
      // Closing one locksmith must not remove the listeners that the others need.
      await locksmiths[0]?.close()
      expect(getIncreases(before, listenerCounts(client))).toMatchObject({ ready: 1, end: 1, error: 1 })
      await redis.command('CLIENT', 'KILL', 'TYPE', 'normal', 'SKIPME', 'yes')
      await expect(locksmiths[1]?.using('k', () => 'again')).resolves.toBe('again')
    } finally {
      client.destroy()
    }
  })

  test('adds no listener to the process', async () => {
    const before = listenerCounts(process)
    const locksmith = createTestLocksmith()
    await locksmith.using('k', () => {})
    expect(listenerCounts(process)).toEqual(before)
  })
})

test('keys expire little more than an hour after their last use', async () => {
  const locksmith = createTestLocksmith()
  const lock = await locksmith.acquire('k', { ttlMs: 24 * 3_600_000 })
  await locksmith.semaphore('s', 3).using(() => {})
  await lock.release()
  for (const { key, ttlMs } of await redis.leftovers()) {
    expect(ttlMs, key).toBeGreaterThan(3_000_000)
    expect(ttlMs, key).toBeLessThanOrEqual(4_200_000)
  }
  await redis.expectOnlyTokens()
})

test('a queue that is recreated while the lock is held has an expiry from the start', async () => {
  const [a, b] = [createTestLocksmith(), createTestLocksmith()]
  const lock = await a.acquire('k')
  const controller = new AbortController()
  const first = b.acquire('k', { signal: controller.signal })
  await waitForWaiters(b, 'k', 1)
  controller.abort()
  await expect(first).rejects.toBe(controller.signal.reason)
  await waitForWaiters(b, 'k', 0)
  const second = b.acquire('k')
  await waitForWaiters(b, 'k', 1)
  // The waiter's process may die before its next poll.
  const keys = await redis.leftovers()
  expect(keys.map(({ key }) => key).sort()).toEqual([`${PREFIX}{k}`, `${PREFIX}{k}:queue`, `${PREFIX}{k}:waiters`])
  for (const { key, ttlMs } of keys) expect(ttlMs, key).toBeGreaterThan(0)
  await lock.release()
  await (await second).release()
})
