import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, test } from 'vitest'
import { type LockEvents, onLockEvent } from '../../../src/index.js'
import { TestStore } from '../../../src/testing/index.js'
import { collectEvents, getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { LEASE_MS, outlastLease, useWaitsAfterReply } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'

// Every claim publishes a final event, so that subscribers can track claims to their end.

useWaitsAfterReply()

describeEachStore((store) => {
  const { create } = store

  describe('halocksmith:ungranted reports the reason when', () => {
    const captureUngranted = async (work: () => Promise<unknown>) => {
      const [message, ...more] = await collectEvents('halocksmith:ungranted', work)
      expect(more).toEqual([])
      expect(message).toMatchObject({ name: 'a', id: expect.stringMatching(/^[\w-]{16}\.\w+$/) })
      return message as LockEvents['halocksmith:ungranted']
    }

    test('the lock is busy', async () => {
      await create().acquire('a')
      const locksmith = create()
      const busy = await captureUngranted(() => locksmith.tryAcquire('a'))
      expect(busy).toMatchObject({ reason: 'busy', error: undefined })
      const timeout = await captureUngranted(() => getRejection(locksmith.acquire('a', { waitMs: 500 })))
      expect(timeout).toMatchObject({ reason: 'timeout', error: undefined })
      expect(timeout.waitedMs).toBeGreaterThanOrEqual(499)
    })

    test('the signal aborts, even with a lock error as its reason', async () => {
      await create().acquire('a')
      const store = new TestStore()
      const other = await create({ store }).acquire('other')
      const locksmith = create()
      const { signal } = other
      const { reason, error } = await captureUngranted(async () => {
        const waiting = getRejection(locksmith.acquire('a', { signal }))
        await waitForWaiters(locksmith, 'a')
        await store.loseLock('other')
        await waiting
      })
      expect([reason, error]).toEqual(['aborted', signal.reason])
    })

    test('the store is unreachable or the locksmith is closed', async () => {
      const store = new TestStore()
      await store.disconnect()
      const unreachable = await captureUngranted(() => getRejection(create({ store }).acquire('a', { waitMs: 20 })))
      expect(unreachable).toMatchObject({ reason: 'failed', error: { code: 'LOCK_UNAVAILABLE' } })
      await create().acquire('a')
      const locksmith = create()
      const closed = await captureUngranted(async () => {
        const waiting = getRejection(locksmith.acquire('a'))
        await waitForWaiters(locksmith, 'a')
        await Promise.all([waiting, locksmith.close()])
      })
      expect(closed).toMatchObject({ reason: 'failed', error: { code: 'LOCK_CLOSED' } })
    })

    test('once() receives the result of another run', async () => {
      const [first, second] = [create(), create()]
      await first.once('a', { keepMs: 10_000 }, () => 'done')
      const cached = await captureUngranted(async () => expect(await second.once('a', { keepMs: 10_000 }, () => 'again')).toBe('done'))
      expect(cached).toMatchObject({ reason: 'result', error: undefined })
    })
  })

  test('publishes halocksmith:ungranted in the async context of the acquire call', async () => {
    const request = new AsyncLocalStorage<string>()
    await create().acquire('a')
    const locksmith = create()
    const contexts: unknown[] = []
    const unsubscribe = onLockEvent('halocksmith:ungranted', () => contexts.push(request.getStore()))
    await Promise.all(['one', 'two'].map((name) => request.run(name, () => getRejection(locksmith.acquire('a', { waitMs: 50 })))))
    unsubscribe()
    expect(contexts.sort()).toEqual(['one', 'two'])
  })

  if (store.scope !== 'machine')
    test('publishes halocksmith:renewed with the duration, except for locks with autoExtend: false', async () => {
      const locksmith = create()
      const renewed = await collectEvents('halocksmith:renewed', async () => {
        const fixed = await locksmith.acquire('fixed', { ttlMs: LEASE_MS, autoExtend: false })
        const lock = await locksmith.acquire('a', { ttlMs: LEASE_MS })
        await outlastLease(lock)
        expect(fixed.state).toBe('lost')
        await lock.release()
      })
      expect(renewed.length).toBeGreaterThan(0)
      expect(new Set(renewed.map(({ name }) => name))).toEqual(new Set(['a']))
      for (const { tookMs } of renewed) expect(tookMs).toBeGreaterThan(0)
    })
})
