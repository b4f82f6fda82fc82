import { describe, expect, test, vi } from 'vitest'
import type { HeldLock } from '../../../src/locks/held-lock.js'
import { EXCLUSIVE } from '../../../src/locks/mutex.js'
import { VERIFY_TTL_MS } from '../../../src/store/store.js'
import { toPublicId } from '../../../src/util/claim-id.js'
import { MAX_HANDOFF_AGE_MS } from '../../../src/util/time/lease-timing.js'
import {
  acquireAndHandOff,
  acquireLock,
  acquireWithWaiter,
  clock,
  FIRST_TOKEN,
  grantedReply,
  heldReply,
  lockManager,
  sharedGrantId,
  startAcquire,
  store,
  waitingReply,
} from '../../support/acquire/lock-manager-fixture.js'
import { flushPromises, unreachableFailure } from '../../support/store/fake-store.js'
import { TTL_MS } from '../../support/store/lock-manager.js'

/** A lock after a handoff: the state of the new holder, and the result of `query()`. */

describe('a lock received by handoff', () => {
  test('uses the options of its own claim', async () => {
    const first = await acquireLock()
    const entry = startAcquire({ minHoldMs: 500 })
    await flushPromises()
    await store.take('acquire').reply(waitingReply())
    await clock.advance(400)
    void first.release()
    await flushPromises()
    await store.take('release').reply({ status: 'released' })
    await clock.advance(300)
    // minHoldMs counts from the handoff, not from the original grant.
    void entry.lock?.release()
    await flushPromises()
    const requests = store.pending.includes('renew') ? [store.take('renew'), store.take('release')] : [store.take('release')]
    expect(requests.at(-1)?.args[2]).toMatchObject({ keepMs: 200 })
  })

  test('starts only when the store has its metadata', async () => {
    const first = await acquireLock()
    const entry = startAcquire({ metadata: { job: 'x' } })
    await flushPromises()
    await store.take('acquire').reply(waitingReply())
    await clock.advance(1)
    void first.release()
    await flushPromises()
    const renewal = store.take('renew')
    expect(renewal.args).toEqual(['a', sharedGrantId(), TTL_MS, { fencingToken: FIRST_TOKEN + 1, info: '["h",1,null,{"job":"x"}]' }, 0])
    expect(entry.lock).toBeUndefined()
    await renewal.reply(heldReply())
    expect(entry.lock?.state).toBe('held')
  })

  test('is reported with the token of the current holder when handoffs end', async () => {
    const first = await acquireLock()
    const entry = startAcquire()
    await flushPromises()
    await store.take('acquire').reply(waitingReply())
    await clock.advance(1)
    void first.release()
    await flushPromises()
    await store.take('release').reply({ status: 'released' })
    await clock.advance(MAX_HANDOFF_AGE_MS - 100)
    expect(store.pending).toEqual([])
    await clock.advance(100)
    const renewal = store.take('renew')
    const holder = { fencingToken: FIRST_TOKEN + 1, info: '["h",1]' }
    expect(renewal.args).toEqual(['a', sharedGrantId(), VERIFY_TTL_MS, holder, 0])
    // The holder update is resent until the store acknowledges it.
    await renewal.fail(unreachableFailure())
    await clock.advance(1_000)
    const retry = store.take('renew')
    expect(retry.args.slice(2, 4)).toEqual([TTL_MS, holder])
    await retry.reply(heldReply())
    await clock.advance(TTL_MS / 3)
    expect(store.take('renew').args[3]).toBeUndefined()
    expect(entry.lock?.state).toBe('held')
  })

  test('is renewed after 50 ms with a holder update if autoExtend is false', async () => {
    const { first, entry } = await acquireWithWaiter({ autoExtend: false })
    await clock.advance(1)
    void first.release()
    await flushPromises()
    await store.take('release').reply({ status: 'released' })
    await clock.advance(49)
    expect(store.pending).toEqual([])
    await clock.advance(1)
    const renewal = store.take('renew')
    const { fencingToken } = entry.lock as HeldLock
    expect(renewal.args[3]).toMatchObject({ fencingToken })
    expect(renewal.args[2]).toBe(TTL_MS - 50)
    await renewal.reply(heldReply(TTL_MS - 50))
    expect(entry.lock?.remainingMs).toBeGreaterThan(TTL_MS - 50 - 311)
  })

  test('is valid only for the remainder of the lease in the store', async () => {
    const { first, entry } = await acquireWithWaiter({ autoExtend: false })
    await clock.advance(4_000)
    while (store.pending.includes('acquire')) await store.take('acquire').reply(waitingReply())
    void first.release()
    await flushPromises()
    expect(entry.lock?.remainingMs).toBe(TTL_MS - 4_000 - 310)
  })

  test('is not possible if the previous holder extended the lease beyond the requested duration', async () => {
    const { first, entry } = await acquireWithWaiter()
    const extending = first.extend(3_600_000)
    await store.take('renew').reply(heldReply(3_600_000))
    await extending
    await clock.advance(1)
    void first.release()
    await flushPromises()
    expect(entry.lock).toBeUndefined()
    expect(store.pending).toEqual(['release'])
  })

  test('is lost if a renewal sent for the previous holder reports the loss', async () => {
    const { first, entry } = await acquireWithWaiter()
    await clock.advance(1)
    store.listener?.restored()
    const renewal = store.take('renew')
    while (store.pending.includes('acquire')) await store.take('acquire').reply(waitingReply())
    void first.release()
    await flushPromises()
    const { signal } = entry.lock as HeldLock
    await renewal.reply({ status: 'lost' })
    expect(signal.aborted).toBe(true)
    expect([first.state, entry.lock?.state]).toEqual(['released', 'lost'])
  })

  test('is lost if an extend() by the previous holder reports the loss', async () => {
    const { first, entry } = await acquireWithWaiter()
    const extending = first.extend().catch((error) => error)
    const renewal = store.take('renew')
    await clock.advance(1)
    void first.release()
    await flushPromises()
    const { signal } = entry.lock as HeldLock
    await renewal.reply({ status: 'lost' })
    expect(await extending).toMatchObject({ code: 'LOCK_LOST' })
    expect(signal.aborted).toBe(true)
  })

  test('inherits the deadline from a renewal by the previous holder', async () => {
    const { first, entry } = await acquireWithWaiter()
    await clock.advance(1_000)
    const extending = first.extend()
    await store.take('renew').reply(heldReply())
    await extending
    void first.release()
    await flushPromises()
    expect(entry.lock?.remainingMs).toBe(TTL_MS - 310)
  })

  test('is verified after a notification that it may have been force-released', async () => {
    const { first, second } = await acquireAndHandOff()
    const { signal } = second
    store.listener?.changed(sharedGrantId())
    await store.take('renew').reply({ status: 'lost' })
    expect(signal.aborted).toBe(true)
    expect(first.state).toBe('released')
    await expect(second.release()).resolves.toEqual({ released: false, reason: 'lost' })
  })

  test('emits its own events, with the id of its claim', async () => {
    const { subscribe, unsubscribe } = await import('node:diagnostics_channel')
    const messages: unknown[] = []
    const listener = (message: unknown, name: string | symbol) => messages.push([name, message])
    for (const name of ['halocksmith:granted', 'halocksmith:released']) subscribe(name, listener)
    const { second } = await acquireAndHandOff()
    void second.release()
    await store.take('release').reply({ status: 'released' })
    for (const name of ['halocksmith:granted', 'halocksmith:released']) unsubscribe(name, listener)
    const [firstId, secondId] = [toPublicId(`${store.session}.1`), toPublicId(`${store.session}.2`)]
    expect(messages).toEqual([
      ['halocksmith:granted', { name: 'a', id: firstId, fencingToken: FIRST_TOKEN, waitedMs: 0 }],
      ['halocksmith:released', { name: 'a', id: firstId, fencingToken: FIRST_TOKEN, released: true }],
      ['halocksmith:granted', { name: 'a', id: secondId, fencingToken: FIRST_TOKEN + 1, waitedMs: 1 }],
      ['halocksmith:released', { name: 'a', id: secondId, fencingToken: FIRST_TOKEN + 1, released: true }],
    ])
  })

  test('is serialized with the grant id that the store knows', async () => {
    const { second } = await acquireAndHandOff()
    expect(JSON.parse(second.serialize()).locks).toMatchObject([{ id: sharedGrantId(), fencingToken: FIRST_TOKEN + 1 }])
  })
})

describe('query()', () => {
  const record = { name: 'a', mode: 'exclusive', permits: 1, limit: 1, ageMs: 5 } as const

  test('shows the current local holder if the store has not been updated yet, and leaves other holders unchanged', async () => {
    const { second } = await acquireAndHandOff()
    await clock.advance(20.7)
    const local = { ...record, id: sharedGrantId(), info: 'old', fencingToken: FIRST_TOKEN, expiresInMs: 500 }
    const remote = { ...local, id: 'other.1' }
    vi.spyOn(store, 'query').mockResolvedValue({ held: [local, remote], pending: [] })
    const { held: holders } = await lockManager.query({ name: 'a' })
    expect(holders).toEqual([{ ...local, fencingToken: second.fencingToken, info: '["h",1]', ageMs: 20 }, remote])
  })

  test('keeps the age of the current local holder once the store has been updated', async () => {
    const { second } = await acquireAndHandOff()
    const local = { ...record, id: sharedGrantId(), info: '["h",1]', fencingToken: second.fencingToken, expiresInMs: 500 }
    vi.spyOn(store, 'query').mockResolvedValue({ held: [local], pending: [] })
    await clock.advance(2)
    expect((await lockManager.query({})).held).toEqual([{ ...local, ageMs: 2 }])
  })

  test('lists local-only waiters after the waiters in the store', async () => {
    await acquireWithWaiter()
    startAcquire({ metadata: { job: 'x' } })
    startAcquire()
    await clock.advance(30.5)
    const queued = { ...record, id: `${store.session}.2`, info: 'i', priority: 0, position: 2 }
    vi.spyOn(store, 'query').mockResolvedValue({ held: [], pending: [{ ...queued, id: 'other.1', position: 1 }, queued] })
    const { pending } = await lockManager.query({})
    expect(pending.slice(2)).toEqual([
      { ...record, id: `${store.session}.3`, info: '["h",1,null,{"job":"x"}]', priority: 0, position: 3, ageMs: 30 },
      { ...record, id: `${store.session}.4`, info: '["h",1]', priority: 0, position: 4, ageMs: 30 },
    ])
    expect(pending.slice(0, 2).map(({ id }) => id)).toEqual(['other.1', `${store.session}.2`])
  })

  test('lists local-only waiters before remote waiters with a lower priority', async () => {
    await acquireWithWaiter()
    startAcquire()
    const local = { ...record, id: `${store.session}.2`, info: 'i', priority: 0, position: 1 }
    const low = { ...local, id: 'other.1', priority: -1, position: 2 }
    const otherName = { ...low, name: 'b', id: 'other.2', position: 1 }
    vi.spyOn(store, 'query').mockResolvedValue({ held: [], pending: [local, low, otherName] })
    const { pending } = await lockManager.query({})
    expect(pending.map(({ name, id, position }) => [name, id, position])).toEqual([
      ['a', local.id, 1],
      ['a', `${store.session}.3`, 2],
      ['a', low.id, 3],
      ['b', otherName.id, 1],
    ])
  })

  test('applies the filter to local-only waiters', async () => {
    await acquireWithWaiter()
    startAcquire()
    const count = async (filter: object) => (await lockManager.query(filter)).pending.length
    expect(await count({ name: 'a' })).toBe(1)
    expect(await count({ name: 'b' })).toBe(0)
    expect(await count({ prefix: '' })).toBe(1)
    expect(await count({ prefix: 'ab' })).toBe(0)
    expect(await count({})).toBe(1)
  })
})

test('the cancellation of a request in doubt repeats the options of the release, which it may overtake', async () => {
  const acquiring = lockManager.acquire('a', EXCLUSIVE, { minHoldMs: 5_000 })
  await flushPromises()
  await store.take('acquire').reply({ ...grantedReply(), isRepeated: true })
  void (await acquiring).release()
  for (let i = 0; i < 2; i++)
    expect(store.take('release').args[2]).toEqual({ withdraw: true, keepMs: 5_000, fencingToken: grantedReply().fencingToken })
})
