/** Tests that a released version and the current version interoperate during a rolling deploy, on any store. */

import { createRequire } from 'node:module'
import { isDeepStrictEqual } from 'node:util'
import { afterAll, afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type LockInfo, type Locksmith, type LocksmithOptions } from '../../src/index.js'
import { checkIntervals } from './histories/history.js'
import { HistoryTail } from './histories/history-tail.js'
import type { Observer } from './observer.js'
import { createTempFile, enqueueInOrder, expectNoFailures, startCycles } from './processes/contention.js'
import { type LockSpec, type LockWorker, type RemoteLock, type RemoteRequest, spawnLockWorker } from './processes/lock-worker.js'
import { stopPolling } from './processes/polling.js'
import { killWorkers } from './processes/processes.js'
import { type ReleasedVersion, unpackRelease } from './released.js'
import { settles } from './util/settles.js'
import { until } from './util/until.js'

/** A contention test ends after the lock has passed between the versions this many times. */
const MIN_ALTERNATIONS = 40

/** One version in a mixed fleet. */
export interface FleetVersion {
  /** A worker of this version that all tests of the suite share. */
  readonly worker: LockWorker
  /** Starts another worker. */
  spawn(): Promise<LockWorker>
  /** Creates a locksmith of this version in the test process. It is closed after the test. */
  createLocksmith(options?: LocksmithOptions): Locksmith
}

export interface FleetVersions {
  readonly older: FleetVersion
  readonly newer: FleetVersion
}

/**
 * Sets up both versions on one store.
 *
 * @param location its URL is not read before the first test, which is skipped if the store is unavailable
 */
export function useMixedFleet(release: ReleasedVersion, location: { readonly url: string }): () => FleetVersions {
  let versionsPromise: Promise<FleetVersions> | undefined
  const locksmiths: Locksmith[] = []
  const start = async (create: typeof createLocksmith, module?: string): Promise<FleetVersion> => {
    const spawn = () => spawnLockWorker({ locksmith: { url: location.url }, ...(module !== undefined && { module }) })
    const createVersionLocksmith = (options: LocksmithOptions = {}) => {
      const locksmith = create({ url: location.url, ...options })
      locksmiths.push(locksmith)
      return locksmith
    }
    return { worker: await spawn(), spawn, createLocksmith: createVersionLocksmith }
  }
  let versions: FleetVersions | undefined
  beforeEach(async () => {
    const module = unpackRelease(release)
    versionsPromise ??= Promise.all([start(createRequire(import.meta.url)(module).createLocksmith, module), start(createLocksmith)]).then(
      ([older, newer]) => ({ older, newer }),
    )
    versions = await versionsPromise
  })
  afterEach(async () => void (await Promise.all(locksmiths.splice(0).map((locksmith) => locksmith.close()))))
  afterAll(killWorkers)
  return () => versions as FleetVersions
}

/** The two orders in which a test uses the versions. */
const ORDERS: readonly (readonly [string, (versions: FleetVersions) => readonly [FleetVersion, FleetVersion]])[] = [
  ['released version', ({ older, newer }) => [older, newer]],
  ['current version', ({ older, newer }) => [newer, older]],
]

const RECIPES: [string, LockSpec, LockSpec][] = [
  ['a mutex', { kind: 'mutex' }, { kind: 'mutex' }],
  ['a semaphore', { kind: 'semaphore', limit: 2, permits: 2 }, { kind: 'semaphore', limit: 2 }],
  ['a reader to a writer', { kind: 'read' }, { kind: 'write' }],
  ['a writer to a reader', { kind: 'write' }, { kind: 'read' }],
]

/** Tests lock handoff and transfer. */
export function testHandoff(getVersions: () => FleetVersions, observer: Observer): void {
  describe.each(ORDERS)('%s first', (_first, inOrder) => {
    test.each(RECIPES)('hands off %s by notification', async (_label, recipe, other) => {
      const [{ worker: holder }, { worker: waiter }] = inOrder(getVersions())
      // The first lock on a Redis server that has just started waits for a timer, which would be stopped too.
      await waiter.release((await waiter.acquire({ name: 'first' })).handle)
      await stopPolling(waiter)
      const held = await holder.acquire({ name: 'n', recipe })
      const waiting = waiter.acquire({ name: 'n', recipe: other })
      await observer.waitForWaiters('n', 1)
      await holder.release(held.handle)
      const next = await settles(waiting)
      expect(next.fencingToken).toBeGreaterThan(held.fencingToken)
      expect(await waiter.release(next.handle)).toMatchObject({ released: true })
    })

    test('restores and force-releases locks of the other version', async () => {
      const [{ worker: first }, { worker: second }] = inOrder(getVersions())
      const held = await first.acquire({ name: ['x', 'y'], options: { maxHoldMs: 60_000, minHoldMs: 10 } })
      const restored = await second.restore(await first.serialize(held.handle))
      expect(restored).toMatchObject({ names: ['x', 'y'], state: 'held', fencingToken: held.fencingToken })
      await second.extend(restored.handle)
      expect(await second.release(restored.handle)).toMatchObject({ released: true })

      const taken = await first.acquire({ name: 'taken', options: { ttlMs: 1_000 } })
      const waiting = first.acquire({ name: 'taken' })
      await observer.waitForWaiters('taken', 1)
      expect(await second.forceRelease('taken')).toBe(1)
      expect((await first.waitForLoss(taken.handle)).error.code).toBe('LOCK_LOST')
      await first.release((await waiting).handle)
    })
  })
}

/** Tests queries, queues, permits, results, downgrades and steals. */
export function testSharedFeatures(getVersions: () => FleetVersions, observer: Observer): void {
  test('a waiter of either version receives a current-version result that exceeds 1 MiB only with its type annotations', async () => {
    const { older, newer } = getVersions()
    const value = Array.from({ length: 20_000 }, (_, id) => ({ id, at: new Date(id * 1_234_567) }))
    for (const version of [older, newer]) {
      const [, waited] = await runOnceWithWaiter(observer, newer.createLocksmith(), version.createLocksmith(), async () => value)
      expect(isDeepStrictEqual(waited, { value })).toBe(true)
    }
  })

  test('the current version force-releases one of two holders of either version, and the other keeps its permit', async () => {
    const { older, newer } = getVersions()
    const locksmith = newer.createLocksmith()
    const claim: RemoteRequest = { name: 'permit', recipe: { kind: 'semaphore', limit: 2 } }
    for (const [hungWorker, healthyWorker] of [
      [older.worker, newer.worker],
      [newer.worker, older.worker],
    ] as const) {
      const [lost, kept] = [await hungWorker.acquire(claim), await healthyWorker.acquire(claim)]
      const { held } = await locksmith.query({ name: 'permit' })
      const holder = held.find(({ pid }) => pid === hungWorker.process.pid)
      expect(await locksmith.forceRelease('permit', holder)).toBe(1)
      expect((await hungWorker.waitForLoss(lost.handle)).error.code).toBe('LOCK_LOST')
      expect(await healthyWorker.release(kept.handle)).toMatchObject({ released: true })
    }
  })

  describe.each(ORDERS)('%s first', (_first, inOrder) => {
    test('both versions report the same holders and waiters', async () => {
      const [{ worker: first }, { worker: second }] = inOrder(getVersions())
      const held = await first.acquire({ name: 'seen', recipe: { kind: 'read' }, options: { metadata: { job: '7' } } })
      const waiting = second.acquire({ name: 'seen', recipe: { kind: 'write' }, options: { metadata: { job: '8' } } })
      await observer.waitForWaiters('seen', 1)
      const [older, newer] = [
        await getVersions().older.worker.query({ name: 'seen' }),
        await getVersions().newer.worker.query({ name: 'seen' }),
      ]
      expect(older.held.map(stableFields)).toMatchObject([{ pid: first.process.pid, mode: 'shared', metadata: { job: '7' } }])
      expect(older.pending.map(stableFields)).toMatchObject([{ pid: second.process.pid, mode: 'exclusive', metadata: { job: '8' } }])
      expect([newer.held.map(stableFields), newer.pending.map(stableFields)]).toMatchObject([
        older.held.map(stableFields),
        older.pending.map(stableFields),
      ])
      await first.release(held.handle)
      await second.release((await waiting).handle)
    })

    test('both versions share one queue, ordered by priority and then by arrival', async () => {
      const [first, second] = inOrder(getVersions())
      const held = await first.worker.acquire({ name: 'queue' })
      const served: string[] = []
      const claims: Promise<unknown>[] = []
      for (const [version, priority, label] of [
        [first, 0, 'third'],
        [second, 0, 'fourth'],
        [second, 1, 'first'],
        [first, 1, 'second'],
      ] as const) {
        claims.push(version.createLocksmith().using('queue', { priority }, () => served.push(label)))
        await observer.waitForWaiters('queue', claims.length)
      }
      await first.worker.release(held.handle)
      await Promise.all(claims)
      expect(served).toEqual(['first', 'second', 'third', 'fourth'])
    })

    test('both versions share the permits of a semaphore, also while its limit changes', async () => {
      const [{ worker: first }, { worker: second }] = inOrder(getVersions())
      const [two, four] = [2, 4].map((limit) => ({ name: 'permits', recipe: { kind: 'semaphore', limit } as const })) as [
        RemoteRequest,
        RemoteRequest,
      ]
      const holders = [await first.acquire(two), await first.acquire(two)]
      expect(await second.tryAcquire(two)).toBeNull()
      const others = [await second.acquire(four), await second.acquire(four)] as [RemoteLock, RemoteLock]
      expect(await second.tryAcquire(four)).toBeNull()
      const waiting = second.acquire(two)
      await observer.waitForWaiters('permits', 1)
      for (const { handle } of holders) await first.release(handle)
      expect((await observer.query('permits')).pending, 'two holders with the higher limit remain').toHaveLength(1)
      await second.release(others[0].handle)
      for (const { handle } of [await waiting, others[1]]) await second.release(handle)
    })

    test("both versions share once() results and errors, and can forget() each other's results", async () => {
      const [first, second] = inOrder(getVersions()).map((version) => version.createLocksmith()) as [Locksmith, Locksmith]
      const result = { at: new Date(5), ids: new Set([1n]), left: undefined }
      expect(await runOnceWithWaiter(observer, first, second, async () => result)).toEqual([{ value: result }, { value: result }])
      const missing = Object.assign(new Error('no such page'), { code: 'E_PAGE', status: 404 })
      const [failed, waiterResult] = await runOnceWithWaiter(observer, first, second, () => Promise.reject(missing))
      expect(failed).toEqual({ error: missing })
      expect(waiterResult).toMatchObject({
        error: { code: 'LOCK_ONCE_FAILED', cause: { message: missing.message, code: 'E_PAGE', status: 404 } },
      })

      await first.once('kept', { keepMs: 60_000 }, () => 'old')
      expect(await second.forget('kept', 'another')).toBe(false)
      expect(await second.once('kept', () => 'never')).toBe('old')
      expect(await second.forget('kept', 'old')).toBe(true)
      expect(await first.once('kept', () => 'new')).toBe('new')
    })

    test("a downgrade admits the other version's readers, and a steal notifies its holder", async () => {
      const [{ worker }, other] = inOrder(getVersions())
      const locksmith = other.createLocksmith()
      const writer = await locksmith.acquire('page')
      const reading = worker.acquire({ name: 'page', recipe: { kind: 'read' } })
      await observer.waitForWaiters('page', 1)
      await writer.downgrade()
      await worker.release((await reading).handle)
      await writer.release()

      const held = await worker.acquire({ name: 'loot' })
      await locksmith.locks.request('loot', { steal: true }, async () => {
        expect((await worker.waitForLoss(held.handle)).error.code).toBe('LOCK_LOST')
        expect(await worker.tryAcquire({ name: 'loot' })).toBeNull()
      })
      await worker.release((await worker.acquire({ name: 'loot' })).handle)
    })
  })
}

/**
 * Tests an upgrade or a rollback in which all processes of one version exit before the first process of the other starts.
 *
 * @param createStore resolves to the URL of an unused store
 */
export function testStoredData(getVersions: () => FleetVersions, createStore: () => Promise<string>): void {
  test.each(ORDERS)('%s first: the other version can use the stored data', async (_first, inOrder) => {
    const [first, second] = inOrder(getVersions())
    const url = await createStore()
    const before = first.createLocksmith({ url })
    const transferred = await before.acquire('given', { ttlMs: 60_000 })
    const serialized = transferred.serialize()
    const { fencingToken } = await before.using('k', async (lock) => lock)
    await before.once('result', { keepMs: 60_000 }, () => 'kept')
    await before.close()

    const after = second.createLocksmith({ url })
    expect(await after.query()).toMatchObject({ held: [{ name: 'given', fencingToken: transferred.fencingToken }], pending: [] })
    expect(await after.tryAcquire('given')).toBeNull()
    const restored = await after.restore(serialized)
    expect(await restored.release()).toEqual({ released: true })
    expect((await after.acquire('k')).fencingToken).toBeGreaterThan(fencingToken)
    expect(await after.once('result', () => 'never')).toBe('kept')
  })
}

const CONTENDED: [string, (older: boolean) => LockSpec, number][] = [
  ['a mutex', () => ({ kind: 'mutex' }), 1],
  ['a semaphore', () => ({ kind: 'semaphore', limit: 2 }), 2],
  ['a read-write lock', (older) => ({ kind: older ? 'read' : 'write' }), Number.POSITIVE_INFINITY],
  // Its limit changes during the deploy.
  ['a semaphore with two limits', (older) => ({ kind: 'semaphore', limit: older ? 2 : 4 }), 4],
]

export function testContention(getVersions: () => FleetVersions, observer: Observer, expectClean = async (): Promise<void> => {}): void {
  test.each(CONTENDED)('preserves mutual exclusion when both versions contend for %s', async (name, getRecipe, limit) => {
    const { older, newer } = getVersions()
    const workers = [older.worker, newer.worker]
    const historyFile = createTempFile('witness')
    const tail = new HistoryTail(historyFile)
    onTestFinished(() => tail.close())
    const job = { names: [name], claims: 4, forMs: 600_000, thinkMs: 1, witnessFile: historyFile }
    const reports = startCycles(workers, (i) => ({ ...job, recipe: getRecipe(i === 0) }))
    const countAlternations = () => {
      tail.read()
      const pids = tail.records.filter(({ kind }) => kind === 'in').map(({ holder }) => holder.split('.')[0])
      return pids.filter((pid, i) => i > 0 && pid !== pids[i - 1]).length
    }
    await until(() => countAlternations() >= MIN_ALTERNATIONS, { description: 'the versions alternate', timeoutMs: 30_000, intervalMs: 50 })
    await Promise.all(workers.map((worker) => worker.stopCycles()))
    expectNoFailures(await reports)
    tail.read()
    expect(checkIntervals(tail.records, limit).violations).toEqual([])
    // Aborted claims are canceled in the background.
    await observer.waitUntilUnused(name)
    await expectClean()
  })
}

/** @param detectsProcessExit whether the store detects that a process has exited; otherwise its lease has to expire */
export function testProcessExit(getVersions: () => FleetVersions, observer: Observer, detectsProcessExit: boolean): void {
  test.each(ORDERS)('%s killed as holder and as waiter: the other version acquires the lock', async (_first, inOrder) => {
    const [first, { worker: nextWaiter }] = inOrder(getVersions())
    const [holder, waiter] = (await Promise.all([first.spawn(), first.spawn()])) as [LockWorker, LockWorker]
    if (detectsProcessExit) await stopPolling(nextWaiter)
    const claim = { name: 'k', options: { ttlMs: detectsProcessExit ? 600_000 : 2_000 } }
    const { fencingToken } = await holder.acquire(claim)
    const [, next] = await enqueueInOrder(
      observer,
      'k',
      [waiter, nextWaiter].map((worker) => ({ worker, options: claim.options })),
    )
    await Promise.all([holder.process.kill(), waiter.process.kill()])
    const lock = await settles(next as Promise<RemoteLock>)
    expect(lock.fencingToken).toBeGreaterThan(fencingToken)
    await nextWaiter.release(lock.handle)
  })
}

type Settled = { value: unknown } | { error: unknown }

/** Runs `work` through `runner.once()` while `waiter` waits for the same result. Resolves to the results of both calls. */
async function runOnceWithWaiter(
  observer: Observer,
  runner: Locksmith,
  waiter: Locksmith,
  work: () => Promise<unknown>,
): Promise<Settled[]> {
  let begin = () => {}
  const gate = new Promise<void>((resolve) => {
    begin = resolve
  })
  const running = settled(runner.once('beside', () => gate.then(work)))
  await observer.waitUntilHeldBy('beside', process.pid)
  const waiting = settled(waiter.once('beside', () => 'never'))
  await observer.waitForWaiters('beside', 1)
  begin()
  return Promise.all([running, waiting])
}

function settled(promise: Promise<unknown>): Promise<Settled> {
  return promise.then(
    (value) => ({ value }),
    (error) => ({ error }),
  )
}

/** Omits the fields that change over time. */
function stableFields({ heldMs: _, expiresInMs: __, waitingMs: ___, ...info }: LockInfo): Partial<LockInfo> {
  return info
}
