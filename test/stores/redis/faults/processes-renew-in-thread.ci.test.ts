import { statSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { LocksmithOptions } from '../../../../src/index.js'
import { useObserver } from '../../../support/observer.js'
import { createTempFile } from '../../../support/processes/contention.js'
import { type LockWorker, spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { type SpawnOptions, useWorkers } from '../../../support/processes/processes.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { startQuorumServers } from '../../../support/servers/quorum.js'
import { useRedis } from '../../../support/servers/redis.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { until } from '../../../support/util/until.js'

/** `renewInThread`: a holder's event loop is blocked for longer than its lease. */

const redis = useRedis()
const postgres = usePostgres()
const cluster = useCluster({ shared: true })
const sentinels = useReplicaSet({ replicas: 1, sentinels: 3, shared: true })
const observer = useObserver(redis)
useWorkers()

const TTL_MS = 5_000
/** For tests that start several threads, or restart a server, before the first renewal, and for a long pause. */
const LONGER_TTL_MS = 10_000

const spawn = (options: LocksmithOptions, spawnOptions?: SpawnOptions): Promise<LockWorker> =>
  spawnLockWorker({ locksmith: { ttlMs: TTL_MS, renewInThread: true, ...options } }, spawnOptions)

/**
 * Makes a worker acquire a lock and block its event loop, and resolves once it is blocked. `unblocked` resolves to the lock's status
 * afterward.
 */
async function acquireAndBlock(
  worker: LockWorker,
  name: string,
  blockMs: number,
  options = {},
  grant?: () => Promise<void>,
): Promise<{ unblocked: ReturnType<LockWorker['acquireAndBlock']> }> {
  const file = createTempFile(name)
  const unblocked = worker.acquireAndBlock({ name, handle: name, options }, blockMs, { file })
  await grant?.()
  await until(() => statSync(file).size > 0, { description: 'the worker holds the lock', timeoutMs: 20_000 })
  return { unblocked }
}

test('keeps the lock on every store while blocked for more than two leases', async ({ skip }) => {
  const { nodes } = await startQuorumServers(3, skip)
  const stores: Record<string, LocksmithOptions> = {
    'a server': { url: redis.url },
    'a Cluster': { nodes: cluster.seeds },
    sentinels: { sentinels: sentinels.set.sentinelAddresses },
    'independent servers': { nodes },
    ...(postgres.port > 0 && { PostgreSQL: { url: postgres.server.url() } }),
  }
  const results = await Promise.all(
    Object.entries(stores).map(async ([store, options]) => {
      const worker = await spawn({ ...options, ttlMs: LONGER_TTL_MS })
      const { state, aborted } = await worker.acquireAndBlock({ name: 'long', handle: 'long' }, 2.1 * LONGER_TTL_MS)
      const { released } = await worker.release('long')
      await worker.close()
      return [store, { state, aborted, released }]
    }),
  )
  const kept = { state: 'held', aborted: false, released: true }
  expect(Object.fromEntries(results)).toEqual(Object.fromEntries(Object.keys(stores).map((store) => [store, kept])))
  // The renewal thread has exited and closed its connections.
  const listClients = async () => (await redis.clientList()).filter(({ fields }) => fields.name !== 'observer')
  await until(async () => (await listClients()).length <= 1, { description: 'only the observer is connected' })
})

test('keeps a lock that it had to wait for', async () => {
  const [busy, other] = await Promise.all([spawn({ url: redis.url, ttlMs: 30_000 }), spawn({ url: redis.url })])
  await other.acquire({ name: 'pushed', handle: 'first' })
  const { unblocked } = await acquireAndBlock(busy, 'pushed', 7_000, {}, async () => {
    await observer.waitForWaiters('pushed', 1)
    await other.release('first')
  })
  expect(await unblocked).toMatchObject({ state: 'held', aborted: false })
})

test('a process that is also stopped loses the lock, and detects the loss before its next step', async () => {
  const [stopped, other] = await Promise.all([spawn({ url: redis.url }), spawn({ url: redis.url })])
  const { unblocked } = await acquireAndBlock(stopped, 'stopped', 4_000)
  await stopped.process.pause()
  const next = await other.acquire({ name: 'stopped' })
  stopped.process.resume()
  const { state, aborted, atNs } = await unblocked
  expect({ state, aborted }).toEqual({ state: 'lost', aborted: true })
  expect(atNs).toBeGreaterThan(next.atNs)
  await observer.waitUntilHeldOnlyBy('stopped', [other.process.pid])
})

test('the error of a stopped process names the stall and suggests no option', async () => {
  // The CPU time of connecting counts toward the stall. The pause lasts one lease, and must be long enough to make that time negligible.
  const stopped = await spawn({ url: redis.url, ttlMs: LONGER_TTL_MS, renewInThread: false })
  await stopped.acquire({ name: 'idle', handle: 'idle' })
  await stopped.process.pause()
  await observer.waitUntilFree('idle', 2 * LONGER_TTL_MS)
  stopped.process.resume()
  const { message } = (await stopped.waitForLoss('idle')).error
  expect(message).toMatch(/its lease of 10000 ms expired while the process was paused for \d+\.\d s$/)
})

test('a lock that is force-released meanwhile is lost as soon as the event loop resumes', async () => {
  const [busy, other] = await Promise.all([spawn({ url: redis.url, ttlMs: 30_000 }), spawn({ url: redis.url })])
  const { unblocked } = await acquireAndBlock(busy, 'forced', 4_000)
  expect(await other.forceRelease('forced')).toBe(1)
  expect(await unblocked).toMatchObject({ state: 'lost', aborted: true, error: { message: expect.stringContaining('no longer has it') } })
})

test('maxHoldMs and autoExtend: false still end the lease', async () => {
  const [long, fixed] = await Promise.all([spawn({ url: redis.url }), spawn({ url: redis.url })])
  const options = { ttlMs: 4_000, maxHoldMs: 8_000 }
  const [first, second] = await Promise.all([
    acquireAndBlock(long, 'longest', 10_000, options),
    acquireAndBlock(fixed, 'fixed', 10_000, { ttlMs: 4_000, autoExtend: false }),
  ])
  await observer.waitUntilFree('fixed')
  expect(await observer.getHolderPids('longest')).toEqual([long.process.pid])
  await observer.waitUntilFree('longest')
  for (const { unblocked } of [first, second]) expect(await unblocked).toMatchObject({ state: 'lost', aborted: true })
})

test('keeps the lock across a server restart', async ({ skip }) => {
  if (postgres.port === 0) skip()
  const busy = await spawn({ url: postgres.server.url(), ttlMs: LONGER_TTL_MS })
  const { unblocked } = await acquireAndBlock(busy, 'restarted', 1.5 * LONGER_TTL_MS)
  await postgres.server.stop()
  await postgres.server.start()
  expect(await unblocked).toMatchObject({ state: 'held', aborted: false })
})

test('loses the lock when its lease expires while the server is down', async () => {
  const busy = await spawn({ url: redis.url })
  const { unblocked } = await acquireAndBlock(busy, 'gone', 7_000)
  await redis.server.kill()
  const error = { message: expect.stringContaining('expired because no renewal succeeded') }
  expect(await unblocked).toMatchObject({ state: 'lost', aborted: true, error })
  await redis.server.start()
})

/** Spawn options that terminate the first `count` worker threads as soon as they start. With `'message'`, the first one loads its driver before. */
const terminateThreads = (count: number, firstEvent = 'online') => {
  const code = `let index = 0
    process.on('worker', (worker) => {
      const event = index === 0 ? '${firstEvent}' : 'online'
      if (index++ < ${count}) worker.on(event, (message) => message !== 'started' && worker.terminate())
    })`
  return { execArgv: ['--import', `data:text/javascript,${encodeURIComponent(code)}`] }
}

test('refuses the lock, and releases it, if no thread has ever run', async () => {
  const [never, other] = await Promise.all([spawn({ url: redis.url }, terminateThreads(1_000)), spawn({ url: redis.url })])
  await expect(never.acquire({ name: 'refused', options: { ttlMs: 600_000 } })).rejects.toMatchObject({ code: 'LOCK_OPTION' })
  await other.acquire({ name: 'refused' })
})

test('replaces a thread that exits, and warns once if its successors cannot run', async () => {
  const [once, always] = await Promise.all([
    spawn({ url: redis.url }, terminateThreads(1)),
    spawn({ url: redis.url }, terminateThreads(1_000, 'message')),
  ])
  for (const worker of [once, always]) await worker.acquire({ name: `of ${worker.process.pid}`, handle: 'first' })
  await until(() => always.process.output.includes('HALOCKSMITH_NO_THREAD'), { description: 'the warning is printed', timeoutMs: 20_000 })
  expect(await once.acquireAndBlock({ name: 'replaced' }, 8_000)).toMatchObject({ state: 'held' })
  await always.acquire({ name: 'another' })
  expect(await always.getState('first')).toMatchObject({ state: 'held' })
  expect(always.process.output.split('HALOCKSMITH_NO_THREAD')).toHaveLength(2)
})

test('an idle process that holds a lock exits', async () => {
  const worker = await spawn({ url: redis.url })
  await worker.acquire({ name: 'left' })
  worker.disconnect()
  expect(await worker.process.exited).toEqual({ code: 0, signal: null })
})
