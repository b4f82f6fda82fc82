import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, expect, inject, onTestFinished } from 'vitest'
import type { LocksmithOptions } from '../../../src/index.js'
import type { HoldRecord } from '../histories/history.js'
import { msToNs, type Observer } from '../observer.js'
import type { TestRedis } from '../servers/redis.js'
import { type CycleJob, type CycleReport, type LockWorker, type RemoteLock, type RemoteRequest, spawnLockWorker } from './lock-worker.js'
import { useWorkers } from './processes.js'
import { measureStall } from './stall.js'

/** Creates an empty temporary file, which is removed when the test finishes. */
export function createTempFile(name: string): string {
  const dir = mkdtempSync(join(process.env.HALOCKSMITH_RUN_DIR ?? tmpdir(), 'contention-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const file = join(dir, name)
  writeFileSync(file, '')
  return file
}

/**
 * Counts each holder's acquisitions in the period when all `holders` were contending. The period starts when the last holder first
 * acquires, and ends at the earliest final acquisition, after which that holder may have had no work left.
 */
export function countContendedAcquisitions(history: readonly HoldRecord[], holders: number): number[] {
  const entries = history.filter(({ kind }) => kind === 'in').sort((a, b) => a.fencingToken - b.fencingToken)
  const first = new Map<string, number>()
  const last = new Map<string, number>()
  for (const { holder, fencingToken } of entries) {
    if (!first.has(holder)) first.set(holder, fencingToken)
    last.set(holder, fencingToken)
  }
  if (first.size !== holders) throw new Error(`only ${first.size} of ${holders} holders acquired the lock`)
  const from = Math.max(...first.values())
  const to = Math.min(...last.values())
  const counts = new Map([...first.keys()].map((holder) => [holder, 0]))
  for (const { holder, fencingToken } of entries) {
    if (fencingToken >= from && fencingToken <= to) counts.set(holder, (counts.get(holder) ?? 0) + 1)
  }
  return [...counts.values()]
}

/** Starts lock workers that share one server. */
export function spawnLockWorkers(redis: TestRedis, count: number, options: LocksmithOptions = {}): Promise<LockWorker[]> {
  return Promise.all(Array.from({ length: count }, () => spawnLockWorker({ locksmith: { url: redis.url, ...options } })))
}

/**
 * Starts a pool of lock workers that all tests of a file reuse, so the tests must leave them unchanged. Call it at the top of the file,
 * after `useRedis`. The returned function gives the first `count` workers.
 */
export function useWorkerPool(redis: TestRedis, size: number, options?: LocksmithOptions): (count?: number) => LockWorker[] {
  useWorkers('file')
  let workers: LockWorker[] = []
  beforeAll(async () => {
    // Without a server all tests are skipped.
    if (inject('redisProgram').path !== null) workers = await spawnLockWorkers(redis, size, options)
  })
  return (count = size) => workers.slice(0, count)
}

/** Counts the connected locksmiths. Each uses one connection for both commands and Pub/Sub. */
export async function countConnections(redis: TestRedis): Promise<number> {
  return (await redis.clientList()).length
}

/**
 * Runs acquire/release cycles in each worker, as configured by `getJob`. The result need not be awaited: killing a worker does not cause
 * an unhandled rejection.
 */
export function startCycles(workers: readonly LockWorker[], getJob: (index: number) => CycleJob): Promise<CycleReport[]> {
  const reports = Promise.all(workers.map((worker, i) => worker.runCycles(getJob(i))))
  reports.catch(() => {})
  return reports
}

/** Asserts that every acquire succeeded, and that no lock was lost. */
export function expectNoFailures(reports: readonly CycleReport[]): void {
  expect(reports.map(({ lost, failures }) => ({ lost, failures }))).toEqual(reports.map(() => ({ lost: 0, failures: [] })))
}

/** The maximum delay between the expiry of a lease on the server and the next waiter's acquisition. */
const MAX_TAKEOVER_DELAY_MS = 250

/**
 * Asserts that `next` acquires the lock promptly after the lease of a holder that never released it expires, and not before. Resolves to
 * the acquired lock.
 *
 * @param token the holder's fencing token, which the next waiter's must exceed
 */
export async function expectAcquiredAfterExpiry(
  observer: Observer,
  { name, pid, token }: { name: string; pid: number; token: number },
  next: Promise<RemoteLock>,
): Promise<RemoteLock> {
  const { notBeforeNs, notAfterNs } = await observer.getLeaseExpiry(name, pid)
  const { result: nextLock, stallMs } = await measureStall(() => next)
  expect(nextLock.atNs, name).toBeGreaterThan(notBeforeNs)
  expect(nextLock.atNs, name).toBeLessThan(notAfterNs + msToNs(MAX_TAKEOVER_DELAY_MS + stallMs))
  expect(nextLock.fencingToken, name).toBeGreaterThan(token)
  return nextLock
}

/** Queues claims in order, waiting until each is queued before starting the next. Returns their acquire promises in that order. */
export async function enqueueInOrder(
  observer: Observer,
  name: string,
  claims: readonly (Omit<RemoteRequest, 'name'> & { worker: LockWorker })[],
): Promise<Promise<RemoteLock>[]> {
  const alreadyQueued = (await observer.query(name)).pending.length
  const locks: Promise<RemoteLock>[] = []
  for (const [i, { worker, ...request }] of claims.entries()) {
    const lock = worker.acquire({ name, ...request })
    // The promise is awaited later or never, because its process may be killed.
    lock.catch(() => {})
    locks.push(lock)
    await observer.waitForWaiters(name, alreadyQueued + i + 1)
  }
  return locks
}
