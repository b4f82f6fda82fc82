import { beforeEach, describe, expect, test, vi } from 'vitest'
import halocksmith, { createLocksmith, type Locksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { sleep } from '../../../src/util/async/timeout.js'
import { getRejection } from '../../support/locksmiths.js'

/** Closing a locksmith while callbacks run: a holder's signal aborts before another process can acquire the lock. */

let clock: FakeClock
let store: TestStore
let locksmith: Locksmith
let another: Locksmith

beforeEach(() => {
  clock = new FakeClock()
  store = new TestStore({ clock })
  locksmith = createLocksmith({ store })
  another = createLocksmith({ store })
})

/** Creates a callback that runs until `finish()` is called and exposes the signal of its lock. */
function createJob() {
  const state = { signal: undefined as AbortSignal | undefined, drain: () => {} }
  const run = async (lock: { signal: AbortSignal }) => {
    state.signal = lock.signal
    await new Promise<void>((resolve) => Object.assign(state, { drain: resolve }))
    return 'done'
  }
  return Object.assign(state, { run })
}

/** Queues another locksmith for the lock, and records whether the previous holder's signal had aborted when it entered. */
function queueNextHolder(name: string, { signal }: { signal: AbortSignal | undefined }) {
  const state = { hasAcquired: false, signalHadFired: false }
  void another.using(name, () => {
    Object.assign(state, { hasAcquired: true, signalHadFired: signal?.aborted })
  })
  return state
}

test.each<[string, (run: (lock: any) => Promise<unknown>) => [Promise<unknown>, () => Promise<void>]]>([
  ['using()', (run) => [locksmith.using('a', run), () => locksmith.close()]],
  ['using() with multiple names', (run) => [locksmith.using(['a', 'b'], run), () => locksmith.close()]],
  ['mutex().using()', (run) => [locksmith.mutex('a').using(run), () => locksmith.close()]],
  [
    'the v2 API',
    (run) => {
      const lock = halocksmith({ store })
      return [
        new Promise((resolve) => lock('a', (_, release) => run(release).then((result) => release(() => resolve(result))))),
        () => lock.close(),
      ]
    },
  ],
])('%s: aborts the signal and holds the lock until the callback returns', async (_, start) => {
  const job = createJob()
  const [result, close] = start(job.run)
  await clock.advance(100)
  const nextHolder = queueNextHolder('a', job)
  const closed = close()
  await clock.advance(1_500)
  expect(job.signal).toMatchObject({ aborted: true, reason: { code: 'LOCK_LOST', cause: { code: 'LOCK_CLOSED' } } })
  expect(nextHolder.hasAcquired).toBe(false)
  job.drain()
  await clock.advance(10)
  expect(nextHolder).toEqual({ hasAcquired: true, signalHadFired: true })
  expect(await result).toBe('done')
  await closed
})

test('releases the lock of a running callback after two seconds, and rejects the call when it ends', async () => {
  const job = createJob()
  const result = locksmith.using('a', job.run)
  await clock.advance(1)
  const nextHolder = queueNextHolder('a', job)
  const closed = locksmith.close()
  await clock.advance(1_990)
  expect(nextHolder.hasAcquired).toBe(false)
  await clock.advance(20)
  expect(nextHolder).toEqual({ hasAcquired: true, signalHadFired: true })
  await closed
  job.drain()
  await expect(result).rejects.toMatchObject({ code: 'LOCK_LOST' })
})

test('aborts the signal of a lock from acquire(), then releases the lock immediately', async () => {
  const lock = await locksmith.acquire('a')
  const nextHolder = queueNextHolder('a', lock)
  await Promise.all([locksmith.close(), clock.advance(1)])
  expect(nextHolder).toEqual({ hasAcquired: true, signalHadFired: true })
  expect(lock.state).toBe('released')
})

test('waits for all releases as long as they keep making progress', async () => {
  const slow = new TestStore({ clock })
  const release = slow.release.bind(slow)
  let count = 0
  vi.spyOn(slow, 'release').mockImplementation(async (...args) => {
    await sleep(clock, 1_000 * ++count)
    return release(...args)
  })
  locksmith = createLocksmith({ store: slow })
  for (const name of ['a', 'b', 'c', 'd', 'e']) await locksmith.acquire(name)
  let closed = false
  const closing = locksmith.close().then(() => {
    closed = true
  })
  await clock.advance(4_900)
  expect(closed).toBe(false)
  await clock.advance(100)
  await closing
  expect((await slow.query({})).held).toEqual([])
})

test('waits at most 1.5 seconds for a store that stops responding after one release', async () => {
  const release = store.release.bind(store)
  vi.spyOn(store, 'release').mockImplementation((name, ...args) =>
    name === 'a' ? sleep(clock, 10).then(() => release(name, ...args)) : new Promise(() => {}),
  )
  for (const name of ['a', 'b']) await locksmith.acquire(name)
  const onClosed = vi.fn()
  void locksmith.close().then(onClosed)
  await clock.advance(1_200)
  expect(onClosed).not.toHaveBeenCalled()
  await clock.advance(300)
  expect(onClosed).toHaveBeenCalled()
})

test('waits at most 1.5 seconds for a store that responds neither to a release nor to the end of the subscription', async () => {
  const neverRespond = vi.fn(() => new Promise<never>(() => {}))
  vi.spyOn(store, 'release').mockImplementation(neverRespond)
  vi.spyOn(store, 'listen').mockResolvedValue(neverRespond)
  await locksmith.acquire('a')
  const onClosed = vi.fn()
  void locksmith.close().then(onClosed)
  await clock.advance(1_500)
  expect(neverRespond).toHaveBeenCalledTimes(2)
  expect(onClosed).toHaveBeenCalled()
})

describe('drainMs', () => {
  test('lets callbacks finish without aborting them, and keeps renewing', async () => {
    const job = createJob()
    const result = locksmith.using('a', { ttlMs: 3_000 }, job.run)
    await clock.advance(1)
    const waiting = getRejection(locksmith.acquire('a'))
    const closed = locksmith.close({ drainMs: 60_000 })
    expect(await waiting).toMatchObject({ code: 'LOCK_CLOSED' })
    expect(await getRejection(locksmith.acquire('b'))).toMatchObject({ code: 'LOCK_CLOSED' })
    await clock.advance(50_000)
    expect(job.signal?.aborted).toBe(false)
    job.drain()
    await closed
    expect(await result).toBe('done')
    expect((await another.query()).held).toEqual([])
  })

  test('aborts the signals when it elapses', async () => {
    const job = createJob()
    void locksmith.using('a', job.run)
    await clock.advance(1)
    const closed = locksmith.close({ drainMs: 5_000 })
    await clock.advance(4_990)
    expect(job.signal?.aborted).toBe(false)
    await clock.advance(20)
    expect(job.signal?.aborted).toBe(true)
    job.drain()
    await closed
  })

  test.each([
    [{ drainMs: Number.NaN }, 'drainMs'],
    [{ drainMs: '5' }, 'drainMs'],
    [{ drain: 5 }, 'drain'],
    [5, 'options'],
  ])('rejects %o and leaves the locksmith open', async (options, option) => {
    expect(await getRejection(locksmith.close(options as object))).toMatchObject({ code: 'LOCK_OPTION', option })
    await locksmith.using('a', () => {})
  })
})
