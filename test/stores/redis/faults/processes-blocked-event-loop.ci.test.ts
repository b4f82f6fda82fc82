import { writeFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { useObserver } from '../../../support/observer.js'
import { createTempFile, enqueueInOrder, spawnLockWorkers } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers, type Worker } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'

/** P6: a long computation in the critical section blocks the holder's event loop. */

const redis = useRedis()
const observer = useObserver(redis)
const spawnWorker = useWorkers()

interface Case {
  grant: 'direct' | 'pushed'
  ttlMs: number
  busyMs: number
  untilFile?: string
}

const getLockName = ({ grant, ttlMs, busyMs }: Case) => `${grant}, ${busyMs} of ${ttlMs} ms`

/** Spawns one process per case, which blocks for `busyMs` as soon as it holds the lock. */
function spawnBusy(cases: readonly Case[]): Promise<Worker[]> {
  return Promise.all(
    cases.map(async (testCase) => {
      const { ttlMs, busyMs, untilFile } = testCase
      const name = getLockName(testCase)
      const args = {
        locksmith: { url: redis.url },
        port: redis.port,
        name,
        options: { ttlMs },
        busyMs,
        untilFile,
        resource: `resource of ${name}`,
      }
      const worker = spawnWorker('busy-worker.mjs', args)
      await worker.next('ready')
      return worker
    }),
  )
}

/** Makes `busy` acquire the lock, directly or when `other` releases it. Returns its fencing token. */
async function acquire(testCase: Case, busy: Worker, other: LockWorker): Promise<number> {
  const name = getLockName(testCase)
  if (testCase.grant === 'pushed') {
    await other.acquire({ name, handle: `${name} first` })
    busy.send({ type: 'enter' })
    await observer.waitForWaiters(name, 1)
    await other.release(`${name} first`)
  } else {
    busy.send({ type: 'enter' })
  }
  return (await busy.next('entered')).fencingToken
}

test('blocked for longer than the lease: the lock is lost before the callback can write', async () => {
  const cases: Case[] = [
    { grant: 'direct', ttlMs: 700, busyMs: 700, untilFile: createTempFile('direct') },
    { grant: 'pushed', ttlMs: 700, busyMs: 700, untilFile: createTempFile('pushed') },
  ]
  const [[other], busy] = await Promise.all([spawnLockWorkers(redis, 1) as Promise<[LockWorker]>, spawnBusy(cases)])
  // The first lock on a new server is withheld for longer than these leases. Its repeated request would leave a tombstone.
  await other.acquire({ name: 'first', handle: 'first' })
  await other.release('first')
  const run = async (testCase: Case, holder: Worker) => {
    const name = getLockName(testCase)
    const resource = `resource of ${name}`
    const token = await acquire(testCase, holder, other)
    const otherLock = await other.acquire({ name, handle: name })
    expect(otherLock.fencingToken).toBeGreaterThan(token)
    expect(await other.fencedWrite(name, redis.port, resource, 'theirs')).toBe(true)
    writeFileSync(testCase.untilFile as string, 'enough')

    const { looked: status, accepted } = await holder.next('acted')
    expect(status, name).toMatchObject({ state: 'lost', aborted: true, held: false, error: { code: 'LOCK_LOST' } })
    expect(status.atNs, 'the other process acquired the lock first').toBeGreaterThan(otherLock.atNs)
    expect(accepted).toBe(false)
    holder.send({ type: 'release' })
    expect((await holder.next('released')).outcome, name).toEqual({ released: false, reason: 'lost' })

    expect(await other.getState(name)).toMatchObject({ state: 'held', held: true })
    expect(await redis.command('HGET', resource, 'value')).toBe('theirs')
    expect(await other.release(name)).toMatchObject({ released: true })
  }
  await Promise.all(cases.map((testCase, i) => run(testCase, busy[i]!)))
  await redis.expectOnlyTokens('__halocksmith:')
})

/** A waiter's event loop is blocked: the store grants it the lock meanwhile, and `acquire` resolves when the event loop resumes. */
async function testBlockedWaiter(name: string, holder: LockWorker, waiter: LockWorker): Promise<void> {
  await holder.acquire({ name, handle: name })
  const [lock] = await enqueueInOrder(observer, name, [{ worker: waiter, handle: name }])
  const busy = waiter.block(2_500)
  await holder.release(name)
  const { fencingToken } = await observer.waitUntilHeldBy(name, waiter.process.pid)
  await busy
  expect((await lock!).fencingToken).toBe(fencingToken)
  await observer.waitUntilRenewed(name, waiter.process.pid, 25_000)
  expect(await waiter.getState(name)).toMatchObject({ state: 'held', held: true })
}

test('blocked for less than the lease: the lock is still held and is renewed immediately, even if just granted', async () => {
  // Two seconds of each lease or claim window remain, in case the machine stalls too.
  const cases: Case[] = [
    { grant: 'direct', ttlMs: 4_500, busyMs: 2_000 },
    { grant: 'pushed', ttlMs: 4_500, busyMs: 2_000 },
    { grant: 'direct', ttlMs: 30_000, busyMs: 2_500 },
    { grant: 'pushed', ttlMs: 30_000, busyMs: 2_500 },
  ]
  const [[other, waiter], busy] = await Promise.all([spawnLockWorkers(redis, 2) as Promise<[LockWorker, LockWorker]>, spawnBusy(cases)])
  const run = async (testCase: Case, holder: Worker) => {
    const name = getLockName(testCase)
    const token = await acquire(testCase, holder, other)
    const [next] = await enqueueInOrder(observer, name, [{ worker: other }])
    const { looked: status, accepted } = await holder.next('acted')
    expect(status, name).toMatchObject({ state: 'held', aborted: false, held: true })
    expect(accepted).toBe(true)
    // More time remains than without a renewal, which would leave a claim window or the rest of the original lease.
    await observer.waitUntilRenewed(name, holder.pid, testCase.ttlMs * 0.8)
    expect((await observer.waitUntilHeldBy(name, holder.pid)).fencingToken).toBe(token)
    holder.send({ type: 'look' })
    expect((await holder.next('looked')).looked, name).toMatchObject({ state: 'held', aborted: false, held: true })
    holder.send({ type: 'release' })
    expect((await holder.next('released')).outcome, name).toEqual({ released: true })
    expect((await next!).fencingToken).toBeGreaterThan(token)
  }
  await Promise.all([testBlockedWaiter('waiter', other, waiter), ...cases.map((testCase, i) => run(testCase, busy[i]!))])
})
