import { beforeEach, expect, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { FakeStore, turn, unreachable } from '../../support/store/fake-store.js'

/** On a store where claims may be made before messages are heard. */

let clock: FakeClock
let store: FakeStore & { listensLater?: boolean }
let locksmith: Locksmith

beforeEach(() => {
  clock = new FakeClock()
  store = Object.assign(new FakeStore(), { clock, listensLater: true })
  locksmith = createLocksmith({ store })
})

const granted = () => ({ status: 'granted' as const, fencingToken: 1, validUntilMs: clock.now() + 30_000 })

async function acquire() {
  const acquiring = locksmith.acquire('k')
  await turn()
  await store.take('acquire').reply(granted())
  return acquiring
}

test('a lock that is held for a moment needs no subscription', async () => {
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

test('one that is held for longer is looked at as soon as messages are heard', async () => {
  const lock = await acquire()
  await clock.advance(100)
  expect(store.listener).toBeDefined()
  await store.take('renew').reply({ status: 'lost' })
  expect(lock.state).toBe('lost')
})

test('it is looked at once more when the server confirms the subscription late', async () => {
  const lock = await acquire()
  await clock.advance(100)
  const held = { status: 'held' as const, validUntilMs: clock.now() + 30_000 }
  await store.take('renew').reply(held)
  // After a lost connection, only uncertain locks are renewed at once.
  store.listener?.restored()
  expect(store.open).toEqual([])
  store.listener?.restored(true)
  await store.take('renew').reply({ status: 'lost' })
  expect(lock.state).toBe('lost')
})

test('the look renews a lock that is unknown', async () => {
  const lock = await acquire()
  await clock.advance(100)
  await store.take('renew').fail(unreachable())
  expect(lock.state).toBe('unknown')
  store.listener?.changed(`${store.session}.1`)
  expect(store.take('renew').args[2]).toBe(30_000)
})

test('a lock that is held while the subscription can’t be had tries again', async () => {
  const listen = vi.spyOn(store, 'listen').mockRejectedValueOnce(unreachable())
  await acquire()
  await clock.advance(1_099)
  expect(listen).toHaveBeenCalledTimes(1)
  await clock.advance(1)
  expect(store.listener).toBeDefined()
})

test('a claim that has to wait subscribes at once, and is made again when messages are heard', async () => {
  const acquiring = locksmith.acquire('k')
  await turn()
  const first = store.take('acquire')
  expect(store.listener).toBeUndefined()
  await first.reply({ status: 'waiting', ticket: 5, nextEndMs: clock.now() + 30_000 })
  expect(store.listener).toBeDefined()
  await store.take('acquire').reply(granted())
  expect((await acquiring).state).toBe('held')
})

test('a subscription that is confirmed after close() is ended', async () => {
  const end = vi.fn(async () => {})
  let confirm = (_: typeof end): void => {}
  vi.spyOn(store, 'listen').mockReturnValue(new Promise((resolve) => (confirm = resolve)))
  const lock = await acquire()
  await clock.advance(100)
  store.answer('release', () => ({ status: 'released' }))
  await lock.release()
  await locksmith.close()
  confirm(end)
  await turn()
  expect(end).toHaveBeenCalledOnce()
})
