/** Whatever a locksmith can do works between two processes that have nothing in common but the place of their locks. */

import { beforeEach, expect, test } from 'vitest'
import halocksmith, { type LockFunction, type Locksmith, type Release } from '../../../src/index.js'
import { waitersOf } from '../locksmiths.js'
import type { Place } from '../observer.js'
import { settles } from '../util/settles.js'
import { until } from '../util/until.js'
import { type LockWorker, spawnLockWorker } from './lock-worker.js'
import { stopPolling } from './polling.js'
import { useWorkers } from './processes.js'
import { SectionWorker } from './section-worker.js'

/** Where nothing but the lease tells that a process has ended. */
const TTL_MS = 2_000

/**
 * @param make makes a locksmith there, which is closed after the test
 * @param detectsDeath whether the store notices the end of a process; otherwise its lease has to expire
 */
export function testBetweenProcesses(place: Place, make: () => Locksmith, detectsDeath: boolean): void {
  const spawnWorker = useWorkers('file')
  let locksmith: Locksmith
  let other: LockWorker
  // Not before the first test: all are skipped where there can be no such place.
  beforeEach(async () => {
    locksmith = make()
    other ??= await spawnLockWorker({ locksmith: { url: place.url } })
  })

  test('a mutex is handed from one to the other, with a larger token', async () => {
    await stopPolling(other)
    const lock = await locksmith.acquire('m')
    expect(await other.tryAcquire({ name: 'm' })).toBeNull()
    const waiting = other.acquire({ name: 'm', handle: 'mine' })
    await waitersOf(locksmith, 'm')
    const [next] = await settles(Promise.all([waiting, lock.release()]))
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
    const back = locksmith.acquire('m')
    await waitersOf(locksmith, 'm')
    await settles(Promise.all([back, other.release('mine')]))
  })

  test('a semaphore has its permits in both together', async () => {
    await stopPolling(other)
    const recipe = { kind: 'semaphore', limit: 3 } as const
    await other.acquire({ name: 's', recipe })
    const lock = await locksmith.semaphore('s', 3).acquire({ permits: 2 })
    expect(await other.tryAcquire({ name: 's', recipe })).toBeNull()
    const waiting = other.acquire({ name: 's', recipe })
    await waitersOf(locksmith, 's')
    await settles(Promise.all([waiting, lock.release()]))
  })

  test('readers share, and a writer is alone', async () => {
    await other.acquire({ name: 'rw', handle: 'reads', recipe: { kind: 'read' } })
    const { read, write } = locksmith.readWriteLock('rw')
    const reader = await read.acquire()
    expect(await write.tryAcquire()).toBeNull()
    await reader.release()
    const writing = write.acquire()
    await waitersOf(locksmith, 'rw')
    await other.release('reads')
    await writing
    expect(await other.tryAcquire({ name: 'rw', recipe: { kind: 'read' } })).toBeNull()
  })

  test('several names are had all or none', async () => {
    await other.acquire({ name: ['a', 'b'], handle: 'both' })
    expect(await locksmith.tryAcquire(['b', 'c'])).toBeNull()
    expect(await locksmith.tryAcquire('c')).not.toBeNull()
    const waiting = locksmith.acquire(['b', 'a'])
    await waitersOf(locksmith, 'a')
    await other.release('both')
    expect((await waiting).names).toEqual(['a', 'b'])
  })

  test('a query names who holds and who waits, in any process', async () => {
    const name = "it's 100 % odd \\ \u0000 \u{1f512}"
    await other.acquire({ name, handle: 'odd', options: { metadata: { job: 'one' } } })
    const waiting = locksmith.acquire(name)
    await waitersOf(locksmith, name)
    const { held, pending } = await locksmith.query({ name })
    expect(held).toEqual([expect.objectContaining({ name, pid: other.process.pid, metadata: { job: 'one' } })])
    expect(pending).toEqual([expect.objectContaining({ name, pid: process.pid })])
    await other.release('odd')
    await waiting
  })

  test('forceRelease takes a lock from another process, which is told', async () => {
    await other.acquire({ name: 'taken', handle: 'taken' })
    expect(await locksmith.forceRelease('taken')).toBe(1)
    expect((await other.lost('taken')).error.code).toBe('LOCK_LOST')
    expect(await locksmith.tryAcquire('taken')).not.toBeNull()
  })

  test('the v2 API locks there, and excludes a locksmith', async () => {
    const lock: LockFunction = halocksmith({ url: place.url, retries: 0 })
    try {
      const [error, release] = await new Promise<[Error | null, Release]>((resolve) => lock('v2', (...args) => resolve(args as never)))
      expect(error).toBeNull()
      expect(await other.tryAcquire({ name: 'v2' })).toBeNull()
      await release()
      expect(await other.tryAcquire({ name: 'v2' })).not.toBeNull()
    } finally {
      await lock.close()
    }
  })

  test('once runs in one of both, and lead in one at a time', async () => {
    const ttlMs = detectsDeath ? 600_000 : TTL_MS
    const sections = new SectionWorker(spawnWorker('section-worker.mjs', { locksmith: { url: place.url, ttlMs } }))
    await sections.process.next('ready')
    let end = (_: string) => {}
    const running = locksmith.once('result', () => new Promise<string>((resolve) => (end = resolve)))
    await until(async () => (await locksmith.query({ name: 'result' })).held.length === 1, { what: 'it runs' })
    const asked = sections.ask({ method: 'once', name: 'result' })
    await waitersOf(locksmith, 'result')
    end('of the one that ran')
    expect(await running).toBe('of the one that ran')
    expect((await asked.answered).answers).toEqual([{ value: 'of the one that ran', times: 1 }])

    await sections.ask({ method: 'lead', name: 'leader' }).begins()
    if (detectsDeath) await stopPolling()
    const leading = locksmith.lead('leader', () => {})
    await waitersOf(locksmith, 'leader')
    await settles(Promise.all([leading, sections.process.kill()]))
  })
}
