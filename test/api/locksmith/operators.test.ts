import { describe, expect, test } from 'vitest'
import { createLocksmith, type LockInfo } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { withModeOptions } from '../../support/mode.mjs'
import { describeEachStore } from '../../support/stores.js'
import { eventually, until } from '../../support/util/until.js'

describeEachStore((store) => {
  const { create } = store

  /** Operator tasks from a separate process: inspecting and force-releasing locks. */

  describe('forceRelease() of one holder', () => {
    test('keeps the other holders and grants the next waiter', async () => {
      const [workers, operator] = [create(), create()]
      const slots = workers.semaphore('encode', 3)
      const held = [await slots.acquire(), await slots.acquire(), await slots.acquire()]
      const next = create().semaphore('encode', 3).acquire()
      await waitForWaiters(operator, 'encode')
      const { held: holders } = await operator.query({ name: 'encode' })
      // Round-trip through JSON, as for a program that received the list from elsewhere.
      const stuckHolder = JSON.parse(JSON.stringify(holders.find(({ fencingToken }) => fencingToken === held[1]?.fencingToken)))
      expect(await operator.forceRelease('encode', stuckHolder)).toBe(1)
      expect(await operator.forceRelease('encode', stuckHolder)).toBe(0)
      await eventually(() => expect(held.map(({ signal }) => signal.aborted)).toEqual([false, true, false]))
      await next
      for (const lock of [held[0], held[2]]) expect(await lock?.release()).toEqual({ released: true })
    })

    test('finds a holder that received the lock by local handoff', async () => {
      const worker = create()
      const first = await worker.acquire('job')
      const second = worker.acquire('job')
      await first.release()
      const lock = await second
      const { held } = await worker.query({ name: 'job' })
      expect(held[0]?.fencingToken).toBe(lock.fencingToken)
      expect(await worker.forceRelease('job', held[0])).toBe(1)
      await until(() => lock.signal.aborted)
    })

    test('rejects an argument that is not a holder of the lock, and releases nothing', async () => {
      const locksmith = create()
      await locksmith.acquire('job')
      const { held } = await locksmith.query({ name: 'job' })
      const other = locksmith.acquire('job')
      const pending = await waitForWaiters(locksmith, 'job')
      for (const holder of ['job', null, {}, pending[0], { ...held[0], name: 'other' }, [held[0], pending[0]]]) {
        await expect(locksmith.forceRelease('job', holder as LockInfo)).rejects.toMatchObject({ code: 'LOCK_OPTION' })
      }
      expect((await locksmith.query({ name: 'job' })).held).toHaveLength(1)
      await locksmith.forceRelease('job')
      await other
    })

    test('rejects if the store can only release all holders', async () => {
      class LegacyStore extends MemoryStore {
        override forceRelease = (name: string) => super.forceRelease(name)
      }
      const locksmith = createLocksmith({ store: new LegacyStore() })
      const lock = await locksmith.acquire('job')
      const { held } = await locksmith.query({ name: 'job' })
      await expect(locksmith.forceRelease('job', held[0])).rejects.toThrow(/requires a store whose forceRelease\(\)/)
      lock.assertHeld()
      await locksmith.close()
    })
  })

  describe('waiting claims', () => {
    const countClaims = (pending: readonly LockInfo[]) => pending.reduce((sum, { claims = 1 }) => sum + claims, 0)

    test('are counted by other processes even if they share one queue slot', async () => {
      const [holder, server, operator] = [create(), create(), create()]
      const lock = await holder.acquire('checkout')
      const waiting = Array.from({ length: 300 }, () => server.using('checkout', () => undefined))
      await eventually(async () => expect(countClaims((await operator.query({ name: 'checkout' })).pending)).toBe(300), {
        description: 'all claims are counted',
      })
      const localView = await server.query({ name: 'checkout' })
      expect([localView.pending.length, countClaims(localView.pending)]).toEqual([300, 300])
      await lock.release()
      await Promise.all(waiting)
    })

    test('have no `claims` property if the queue slot has only one', async () => {
      const locksmith = createLocksmith(withModeOptions({ store: new MemoryStore() }))
      await locksmith.acquire('a')
      const next = locksmith.acquire('a')
      const [waiter] = await waitForWaiters(locksmith, 'a')
      expect(waiter).not.toHaveProperty('claims')
      await locksmith.forceRelease('a')
      await next
      await locksmith.close()
    })
  })
})
