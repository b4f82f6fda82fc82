import { beforeEach, describe, expect, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { getRejection } from '../../support/locksmiths.js'
import { FakeStore, flushPromises, unreachableFailure } from '../../support/store/fake-store.js'
import { eventually } from '../../support/util/until.js'

/** Lazy subscription, on a store that accepts acquire requests before the session has subscribed. */

let clock: FakeClock
let store: FakeStore & { canAcquireBeforeSubscribe?: boolean }
let locksmith: Locksmith

beforeEach(() => {
  clock = new FakeClock()
  store = Object.assign(new FakeStore(), { clock, canAcquireBeforeSubscribe: true })
  locksmith = createLocksmith({ store })
})

const granted = () => ({ status: 'granted' as const, fencingToken: 1, validUntilMs: clock.now() + 30_000 })

async function acquire() {
  const acquiring = locksmith.acquire('k')
  await flushPromises()
  await store.take('acquire').reply(granted())
  return acquiring
}

test('does not subscribe for a lock that is held briefly', async () => {
  const lock = await acquire()
  await clock.advance(99)
  expect(store.listener).toBeUndefined()
  const released = lock.release()
  await store.take('release').reply({ status: 'released' })
  await released
  await locksmith.close()
  await clock.advance(1_000)
  expect(store.listener).toBeUndefined()
})

test('subscribes after 100 ms and then verifies the held lock', async () => {
  const lock = await acquire()
  await clock.advance(100)
  expect(store.listener).toBeDefined()
  await store.take('renew').reply({ status: 'lost' })
  expect(lock.state).toBe('lost')
})

test.each([
  ['after a reconnect', false],
  ['if the server confirms the subscription late', true],
])('verifies the lock again %s', async (_, isFirst) => {
  const lock = await acquire()
  await clock.advance(100)
  const held = { status: 'held' as const, validUntilMs: clock.now() + 30_000 }
  await store.take('renew').reply(held)
  store.listener?.restored(isFirst)
  await store.take('renew').reply({ status: 'lost' })
  expect(lock.state).toBe('lost')
})

test('verifies a lock in the unknown state with a full renewal', async () => {
  const lock = await acquire()
  await clock.advance(100)
  await store.take('renew').fail(unreachableFailure())
  expect(lock.state).toBe('unknown')
  store.listener?.changed(`${store.session}.1`)
  expect(store.take('renew').args[2]).toBe(30_000)
})

test('retries a failed subscription while a lock is held', async () => {
  const listen = vi.spyOn(store, 'listen').mockRejectedValueOnce(unreachableFailure())
  await acquire()
  await clock.advance(1_099)
  expect(listen).toHaveBeenCalledTimes(1)
  await clock.advance(1)
  expect(store.listener).toBeDefined()
})

describe('the first claim', () => {
  /** Keeps the subscription pending. Returns a function that confirms it. */
  function delaySubscription(): () => Promise<void> {
    let confirm = (_: () => Promise<void>): void => {}
    vi.spyOn(store, 'listen').mockReturnValue(new Promise((resolve) => (confirm = resolve)))
    return () => {
      confirm(async () => {})
      return flushPromises()
    }
  }

  /** Takes the pending requests and formats each as its name, its claim number and whether it joins the queue. */
  const takeRequests = () =>
    store.pending
      .map(() => store.take('acquire').args[0])
      .map(({ name, id, queue }) => `${name} ${id.split('.')[1]} ${queue ? 'place' : 'attempt'}`)

  test('sends a probe, and joins the queue after subscribing if the lock is busy', async () => {
    const confirm = delaySubscription()
    const acquiring = locksmith.acquire('k')
    const first = store.take('acquire')
    expect(first.args[0].queue).toBe(false)
    expect(store.listen).not.toHaveBeenCalled()
    await first.reply({ status: 'busy' })
    expect(store.pending).toEqual([])
    await confirm()
    const second = store.take('acquire')
    expect(second.args[0]).toEqual({ ...first.args[0], queue: true })
    await second.reply(granted())
    expect((await acquiring).state).toBe('held')
  })

  test('is not overtaken by later claims for its name, and does not block other names', async () => {
    locksmith = createLocksmith({ store, handOverLimit: 0 })
    for (const name of ['k', 'k', 'other']) void locksmith.acquire(name)
    const first = store.take('acquire')
    await flushPromises()
    expect(takeRequests()).toEqual(['other 3 attempt'])
    await first.reply({ status: 'busy' })
    expect(takeRequests()).toEqual(['k 1 place', 'k 2 place'])
  })

  test('unblocks the next claim if its probe fails, and subscribes before it retries', async () => {
    locksmith = createLocksmith({ store, handOverLimit: 0 })
    for (const name of ['k', 'k', 'other']) void locksmith.acquire(name)
    const [first, other] = [store.take('acquire'), store.take('acquire')]
    const confirm = delaySubscription()
    await Promise.all([first.fail(unreachableFailure()), other.fail(unreachableFailure())])
    await clock.advance(100)
    expect(store.pending).toEqual([])
    await confirm()
    expect(takeRequests()).toEqual(['k 2 place', 'k 1 place', 'other 3 place'])
  })

  test.each([
    ['once()', () => locksmith.once('k', () => {})],
    ['a Web Lock', () => locksmith.locks.request('k', () => {})],
  ])('of %s waits for the subscription', async (_, claim) => {
    Object.assign(store, { forget: async () => false })
    const confirm = delaySubscription()
    void claim()
    await eventually(() => expect(store.listen).toHaveBeenCalled())
    expect(store.pending).toEqual([])
    await confirm()
    expect(takeRequests()).toEqual(['k 1 place'])
  })

  test.each([{}, { name: 'k' }])('reaches the store before a later query for %j', async (filter) => {
    const confirm = delaySubscription()
    const query = vi.spyOn(store, 'query')
    void locksmith.acquire('k')
    const querying = locksmith.query(filter)
    await store.take('acquire').reply({ status: 'busy' })
    expect(query).not.toHaveBeenCalled()
    await locksmith.query({ name: 'other' })
    const acquire = vi.spyOn(store, 'acquire')
    await confirm()
    await querying
    expect(query.mock.invocationCallOrder[1]).toBeGreaterThan(acquire.mock.invocationCallOrder[0] as number)
  })

  test('does not block a query if the store has never replied', async () => {
    store.hasAnswered = false
    void locksmith.acquire('k')
    expect(await locksmith.query()).toEqual({ held: [], pending: [] })
  })

  test('does not subscribe if it is a try-acquire, even if the lock is busy', async () => {
    const trying = locksmith.tryAcquire('k')
    await store.take('acquire').reply({ status: 'busy' })
    expect(await trying).toBeNull()
    expect([store.listener, store.pending]).toEqual([undefined, []])
  })

  test('rejects with LOCK_TIMEOUT and cancels nothing if waitMs elapses while subscribing', async () => {
    const confirm = delaySubscription()
    const failing = getRejection(locksmith.acquire('k', { waitMs: 20 }))
    await store.take('acquire').reply({ status: 'busy' })
    await clock.advance(20)
    expect(await failing).toMatchObject({ code: 'LOCK_TIMEOUT' })
    await confirm()
    expect(store.pending).toEqual([])
  })

  test.each([
    ['busy', () => ({ status: 'busy' as const }), []],
    ['granted', granted, ['release']],
  ])('leaves no state if it is aborted before the reply "%s"', async (_, reply, expectedRequests) => {
    const controller = new AbortController()
    const failing = getRejection(locksmith.acquire('k', { signal: controller.signal }))
    const first = store.take('acquire')
    controller.abort()
    await failing
    expect(store.pending).toEqual([])
    await first.reply(reply())
    expect(store.pending).toEqual(expectedRequests)
  })

  test('is not canceled before it joins the queue, even if its probe was sent twice', async () => {
    void locksmith.acquire('k')
    await store.take('acquire').reply({ status: 'busy', isRepeated: true })
    expect(takeRequests()).toEqual(['k 1 place'])
  })
})

test('unsubscribes if the subscription is confirmed after close()', async () => {
  const unsubscribe = vi.fn(async () => {})
  let confirm = (_: typeof unsubscribe): void => {}
  vi.spyOn(store, 'listen').mockReturnValue(new Promise((resolve) => (confirm = resolve)))
  const lock = await acquire()
  await clock.advance(100)
  store.autoReply('release', () => ({ status: 'released' }))
  await lock.release()
  await locksmith.close()
  confirm(unsubscribe)
  await flushPromises()
  expect(unsubscribe).toHaveBeenCalledOnce()
})
