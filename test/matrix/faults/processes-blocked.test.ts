import { statSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { LocksmithOptions } from '../../../src/index.js'
import { useObserver } from '../../support/observer.js'
import { tempFile } from '../../support/processes/contention.js'
import { type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { type SpawnOptions, useWorkers } from '../../support/processes/processes.js'
import { useCluster } from '../../support/servers/cluster.js'
import { startIndependents } from '../../support/servers/independents.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { useRedis } from '../../support/servers/redis.js'
import { useReplicaSet } from '../../support/servers/replicas.js'
import { until } from '../../support/util/until.js'

/** With `renewInThread`: the event loop of a holder is blocked for longer than its lease lasts. */

const redis = useRedis()
const postgres = usePostgres()
const cluster = useCluster({ shared: true })
const sentinels = useReplicaSet({ replicas: 1, sentinels: 3, shared: true })
const observer = useObserver(redis)
useWorkers()

const TTL_MS = 5_000
/** For tests in which several threads start, or a server restarts, before the first renewal. */
const LONGER_TTL_MS = 10_000

const spawn = (options: LocksmithOptions, more?: SpawnOptions): Promise<LockWorker> =>
  spawnLockWorker({ locksmith: { ttlMs: TTL_MS, renewInThread: true, ...options } }, more)

/** Keeps a process busy; resolves when it is. `looked`: what it finds afterwards. */
async function occupy(
  worker: LockWorker,
  name: string,
  ms: number,
  options = {},
  letIn?: () => Promise<void>,
): Promise<{ looked: ReturnType<LockWorker['occupy']> }> {
  const file = tempFile(name)
  const looked = worker.occupy({ name, handle: name, options }, ms, { file })
  await letIn?.()
  await until(() => statSync(file).size > 0, { what: 'it has the lock', timeoutMs: 20_000 })
  return { looked }
}

test('for more than two leases: the lock is kept, wherever it is', async ({ skip }) => {
  const { nodes } = await startIndependents(3, skip)
  const places: Record<string, LocksmithOptions> = {
    'a server': { url: redis.url },
    'a Cluster': { nodes: cluster.seeds },
    sentinels: { sentinels: sentinels.set.sentinelAddresses },
    'independent servers': { nodes },
    ...(postgres.port > 0 && { PostgreSQL: { url: postgres.server.url() } }),
  }
  const found = await Promise.all(
    Object.entries(places).map(async ([place, options]) => {
      const worker = await spawn({ ...options, ttlMs: LONGER_TTL_MS })
      const { state, aborted } = await worker.occupy({ name: 'long', handle: 'long' }, 2.1 * LONGER_TTL_MS)
      const { released } = await worker.release('long')
      await worker.close()
      return [place, { state, aborted, released }]
    }),
  )
  const kept = { state: 'held', aborted: false, released: true }
  expect(Object.fromEntries(found)).toEqual(Object.fromEntries(Object.keys(places).map((place) => [place, kept])))
  // The thread has gone with its connections.
  const programs = async () => (await redis.clientList()).filter(({ fields }) => fields.name !== 'observer')
  await until(async () => (await programs()).length <= 1, { what: 'only the observer is connected' })
})

test('also a lock that it has waited for is kept', async () => {
  const [busy, other] = await Promise.all([spawn({ url: redis.url, ttlMs: 30_000 }), spawn({ url: redis.url })])
  await other.acquire({ name: 'pushed', handle: 'first' })
  const { looked } = await occupy(busy, 'pushed', 7_000, {}, async () => {
    await observer.queued('pushed', 1)
    await other.release('first')
  })
  expect(await looked).toMatchObject({ state: 'held', aborted: false })
})

test('a process that is stopped meanwhile loses it, and learns that before its next step', async () => {
  const [stopped, other] = await Promise.all([spawn({ url: redis.url }), spawn({ url: redis.url })])
  const { looked } = await occupy(stopped, 'stopped', 4_000)
  await stopped.process.pause()
  const next = await other.acquire({ name: 'stopped' })
  stopped.process.resume()
  const { state, aborted, atNs } = await looked
  expect({ state, aborted }).toEqual({ state: 'lost', aborted: true })
  expect(atNs).toBeGreaterThan(next.atNs)
  await observer.heldByOnly('stopped', [other.process.pid])
})

test('who was stopped is told that, and of no option', async () => {
  const stopped = await spawn({ url: redis.url, ttlMs: 2_000, renewInThread: false })
  await stopped.acquire({ name: 'idle', handle: 'idle' })
  await stopped.process.pause()
  await observer.free('idle')
  stopped.process.resume()
  const { message } = (await stopped.lost('idle')).error
  expect(message).toMatch(/its lease of 2000 ms has ended while this process stood still for \d\.\d s$/)
})

test('a lock that is taken away meanwhile is lost as soon as the event loop goes on', async () => {
  const [busy, other] = await Promise.all([spawn({ url: redis.url, ttlMs: 30_000 }), spawn({ url: redis.url })])
  const { looked } = await occupy(busy, 'forced', 4_000)
  expect(await other.forceRelease('forced')).toBe(1)
  expect(await looked).toMatchObject({ state: 'lost', aborted: true, error: { message: expect.stringContaining('no longer has it') } })
})

test('the longest hold, and a lease of a fixed length, end all the same', async () => {
  const [long, fixed] = await Promise.all([spawn({ url: redis.url }), spawn({ url: redis.url })])
  const options = { ttlMs: 4_000, maxHoldMs: 8_000 }
  const [first, second] = await Promise.all([
    occupy(long, 'longest', 10_000, options),
    occupy(fixed, 'fixed', 10_000, { ttlMs: 4_000, autoExtend: false }),
  ])
  await observer.free('fixed')
  expect(await observer.holders('longest')).toEqual([long.process.pid])
  await observer.free('longest')
  for (const { looked } of [first, second]) expect(await looked).toMatchObject({ state: 'lost', aborted: true })
})

test('the server restarts meanwhile: the lock is kept', async ({ skip }) => {
  if (postgres.port === 0) skip()
  const busy = await spawn({ url: postgres.server.url(), ttlMs: LONGER_TTL_MS })
  const { looked } = await occupy(busy, 'restarted', 1.5 * LONGER_TTL_MS)
  await postgres.server.stop()
  await postgres.server.start()
  expect(await looked).toMatchObject({ state: 'held', aborted: false })
})

test('the server is gone: the lock is lost when its lease ends', async () => {
  const busy = await spawn({ url: redis.url })
  const { looked } = await occupy(busy, 'gone', 7_000)
  await redis.server.kill()
  const error = { message: expect.stringContaining('has ended, and no renewal got through') }
  expect(await looked).toMatchObject({ state: 'lost', aborted: true, error })
  await redis.server.start()
})

/** Ends threads as soon as they run. */
const ending = (count: number) => {
  const code = `let left = ${count}; process.on('worker', (worker) => left-- > 0 && worker.on('online', () => worker.terminate()))`
  return { execArgv: ['--import', `data:text/javascript,${encodeURIComponent(code)}`] }
}

test('a thread that ends is replaced; if none can run, that is told once', async () => {
  const [once, always] = await Promise.all([spawn({ url: redis.url }, ending(1)), spawn({ url: redis.url }, ending(1_000))])
  for (const worker of [once, always]) await worker.acquire({ name: `of ${worker.process.pid}`, handle: 'first' })
  await until(() => always.process.output.includes('HALOCKSMITH_NO_THREAD'), { what: 'it is told', timeoutMs: 20_000 })
  expect(await once.occupy({ name: 'replaced' }, 8_000)).toMatchObject({ state: 'held' })
  await always.acquire({ name: 'another' })
  expect(await always.look('first')).toMatchObject({ state: 'held' })
  expect(always.process.output.split('HALOCKSMITH_NO_THREAD')).toHaveLength(2)
})

test('a process that holds a lock, and has nothing else to do, ends', async () => {
  const worker = await spawn({ url: redis.url })
  await worker.acquire({ name: 'left' })
  worker.leave()
  expect(await worker.process.exited).toEqual({ code: 0, signal: null })
})
