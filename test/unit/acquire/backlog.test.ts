// A backlog of one process that outlasts several grants, each of which goes back to the store after five seconds.

import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { type Locksmith, onLockEvent } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'

type RunJob = (job: () => Promise<void>, index: number) => Promise<unknown>

const JOB_MS = 2_000
const ROUNDS = 10
const openLocksmith = useLocksmiths()
let clock: FakeClock
let locksmith: Locksmith
let other: Locksmith

beforeEach(() => {
  clock = new FakeClock(0)
  const store = new TestStore({ clock })
  locksmith = openLocksmith({ store, onWarning() {} })
  other = openLocksmith({ store, onWarning() {} })
})

const work = () => new Promise<void>((resolve) => void clock.after(JOB_MS, resolve))
const createLimiter = (owner: Locksmith) => createRateLimiter(owner, 'n', { windowMs: 1_000, maxCalls: 100, concurrency: 3 })
const plain: RunJob = (job) => locksmith.using('n', job)
/** For deadlock detection, a nested request joins the store's queue while earlier ones still wait locally. */
const nested: RunJob = (job, index) => locksmith.using(`outer-${index}`, () => plain(job, index))

test.each<[string, number, RunJob]>([
  ['a mutex', 1, plain],
  ['a mutex with metadata', 1, (job, index) => locksmith.using('n', { metadata: { job: `${index}` } }, job)],
  ['a mutex whose last request is nested', 1, (job, index) => (index === ROUNDS - 1 ? nested : plain)(job, index)],
  ['a write lock', 1, (job) => locksmith.readWriteLock('n').write.using(job)],
  ['a semaphore', 3, (job) => locksmith.semaphore('n', 3).using(job)],
  ['a limiter', 3, (job) => createLimiter(locksmith).using(job)],
])('the jobs of %s start in order and without delay, and none appears over five seconds older', async (_, concurrency, runJob) => {
  const indexes = Array.from({ length: ROUNDS * concurrency }, (_, index) => index)
  const starts: { index: number; atMs: number }[] = []
  const initialAgesMs: number[] = []
  const jobs = indexes.map((index) =>
    runJob(() => {
      starts.push({ index, atMs: clock.now() })
      return work()
    }, index),
  )

  for (let round = 0; round < ROUNDS; round++) {
    await clock.advance(JOB_MS)
    const holders = (await other.query()).held.filter(({ name }) => name === 'n' || name === 'n:concurrency')
    initialAgesMs.push(...holders.map(({ heldMs = 0 }) => heldMs))
  }
  await Promise.all(jobs)

  expect(starts).toEqual(indexes.map((index) => ({ index, atMs: Math.floor(index / concurrency) * JOB_MS })))
  expect(Math.max(...initialAgesMs)).toBe(2 * JOB_MS)
})

type Request = (job: () => Promise<void>) => Promise<unknown>
const write: Request = (job) => locksmith.readWriteLock('n').write.using(job)
const nestedRead: Request = (job) => locksmith.using('outer', () => locksmith.readWriteLock('n').read.using(job))

test('a nested request that times out does not rejoin the queue if a listener of that event releases the lock', async () => {
  const lock = locksmith.readWriteLock('n')
  const started: string[] = []
  const firstWriter = await lock.write.acquire()
  const secondWriter = lock.write.acquire()
  const thirdWriter = write(async () => void started.push('writer'))
  await clock.advance(7)
  const reader = nestedRead(async () => void started.push('reader'))
  await clock.advance(7)
  const impatientReader = locksmith.using('other-outer', () => lock.read.using({ waitMs: 12_500 }, work)).catch((error) => error)

  // Both grants become too old for a handoff, so each release withdraws the slots of the readers.
  await clock.advance(6_000)
  await firstWriter.release()
  const holder = await secondWriter
  onTestFinished(onLockEvent('halocksmith:ungranted', () => void holder.release()))
  await clock.advance(7_000)

  await Promise.all([thirdWriter, reader])
  expect(await impatientReader).toMatchObject({ code: 'LOCK_TIMEOUT' })
  expect(started).toEqual(['writer', 'reader'])
  expect(await other.query()).toMatchObject({ held: [], pending: [] })
})

test('a backlog that keeps its place ahead of a nested request does not keep it ahead of another process', async () => {
  // Each job outlasts the age limit of its grant.
  const longJobMs = 3 * JOB_MS
  const longWork = () => new Promise<void>((resolve) => void clock.after(longJobMs, resolve))
  const jobs = Array.from({ length: ROUNDS }, (_, index) => (index === ROUNDS - 1 ? nested : plain)(longWork, index))
  await clock.advance(1.5 * longJobMs)
  const startedAtMs = other.using('n', () => clock.now())
  await clock.advance(ROUNDS * longJobMs)
  await Promise.all(jobs)
  // It waits for the second job, which is running, and for the third, which is in the store's queue.
  expect(await startedAtMs).toBe(3 * longJobMs)
})

test('maxHoldMs counts from the handoff, not from the grant', async () => {
  const options = { maxHoldMs: 60_000 }
  const first = await locksmith.acquire('n', options)
  const next = locksmith.acquire('n', options)
  await clock.advance(4_000)
  await first.release()
  const second = await next
  expect(second.fencingToken).toBe(first.fencingToken + 1)

  await clock.advance(58_000)
  expect(second.state).toBe('held')
  await clock.advance(2_000)
  expect(second.signal.aborted).toBe(true)
})

test('two processes with a backlog get equal shares of a limiter', async () => {
  const started: Locksmith[] = []
  const jobs = [locksmith, other].flatMap((owner) => {
    const limiter = createLimiter(owner)
    const job = () => {
      started.push(owner)
      return work()
    }
    return Array.from({ length: 3 }, async () => {
      while (clock.now() < ROUNDS * JOB_MS) await limiter.using(job)
    })
  })
  await clock.advance(ROUNDS * JOB_MS - 1)
  const counts = [locksmith, other].map((owner) => started.filter((entry) => entry === owner).length)
  await clock.advance(3 * JOB_MS)
  await Promise.all(jobs)
  expect(counts).toEqual([15, 15])
})

test('another process sees how long the first waiter has waited, and the number of waiters only if there are several', async () => {
  const holder = await other.acquire('n')
  const controller = new AbortController()
  const first = locksmith.acquire('n', { signal: controller.signal }).catch(() => undefined)
  await clock.advance(5_000)
  const second = plain(async () => {}, 0)
  await clock.advance(5_000)
  expect((await other.query()).pending).toMatchObject([{ waitingMs: 10_000, claims: 2 }])

  // The second waiter takes over the entry of the first.
  controller.abort()
  await clock.advance(5_000)
  const { pending } = await other.query()
  expect(pending).toMatchObject([{ waitingMs: 10_000 }])
  expect(pending[0]).not.toHaveProperty('claims')

  const third = plain(async () => {}, 0)
  await clock.advance(5_000)
  expect((await other.query()).pending).toMatchObject([{ waitingMs: 15_000, claims: 2 }])
  await Promise.all([holder.release(), first, second, third, clock.advance(1_000)])
})
