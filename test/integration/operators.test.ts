import { describe, expect, test } from 'vitest'
import { createLocksmith, type LockInfo } from '../../src/index.js'
import { MemoryStore } from '../../src/memory.js'
import { useLocksmiths, waitersOf } from '../support/locksmiths.js'
import { inMode } from '../support/mode.mjs'
import { useRedis } from '../support/servers/redis.js'
import { eventually, until } from '../support/util/until.js'

/** What people on call see and do, from a program of their own. */

const redis = useRedis()
const make = useLocksmiths(redis)

describe('a release by force of one holder', () => {
  test('leaves the others alone, and lets the next in', async () => {
    const [workers, operator] = [make(), make()]
    const slots = workers.semaphore('encode', 3)
    const held = [await slots.acquire(), await slots.acquire(), await slots.acquire()]
    const next = make().semaphore('encode', 3).acquire()
    await waitersOf(operator, 'encode')
    const { held: shown } = await operator.query({ name: 'encode' })
    // As a program has it that was sent the list.
    const hanging = JSON.parse(JSON.stringify(shown.find(({ fencingToken }) => fencingToken === held[1]?.fencingToken)))
    expect(await operator.forceRelease('encode', hanging)).toBe(1)
    expect(await operator.forceRelease('encode', hanging)).toBe(0)
    await eventually(() => expect(held.map(({ signal }) => signal.aborted)).toEqual([false, true, false]))
    await next
    for (const lock of [held[0], held[2]]) expect(await lock?.release()).toEqual({ released: true })
  })

  test('finds one that the lock was handed off to inside its process', async () => {
    const worker = make()
    const first = await worker.acquire('job')
    const second = worker.acquire('job')
    await first.release()
    const lock = await second
    const { held } = await worker.query({ name: 'job' })
    expect(held[0]?.fencingToken).toBe(lock.fencingToken)
    expect(await worker.forceRelease('job', held[0])).toBe(1)
    await until(() => lock.signal.aborted)
  })

  test('is refused if that is no holder of the name, before anybody loses a lock', async () => {
    const locksmith = make()
    await locksmith.acquire('job')
    const { held } = await locksmith.query({ name: 'job' })
    const other = locksmith.acquire('job')
    const pending = await waitersOf(locksmith, 'job')
    for (const holder of ['job', null, {}, pending[0], { ...held[0], name: 'other' }]) {
      await expect(locksmith.forceRelease('job', holder as LockInfo)).rejects.toMatchObject({ code: 'LOCK_OPTION' })
    }
    expect((await locksmith.query({ name: 'job' })).held).toHaveLength(1)
    await locksmith.forceRelease('job')
    await other
  })

  test('is refused on a store that would take the name from all', async () => {
    class Older extends MemoryStore {
      override forceRelease = (name: string) => super.forceRelease(name)
    }
    const locksmith = createLocksmith({ store: new Older() })
    const lock = await locksmith.acquire('job')
    const { held } = await locksmith.query({ name: 'job' })
    await expect(locksmith.forceRelease('job', held[0])).rejects.toThrow(/needs a store whose forceRelease\(\)/)
    lock.assertHeld()
    await locksmith.close()
  })
})

describe('claims that wait', () => {
  const countOf = (pending: readonly LockInfo[]) => pending.reduce((sum, { claims = 1 }) => sum + claims, 0)

  test('are counted by others too, though they stand at one place', async () => {
    const [holder, server, operator] = [make(), make(), make()]
    const lock = await holder.acquire('checkout')
    const waiting = Array.from({ length: 300 }, () => server.using('checkout', () => undefined))
    await eventually(async () => expect(countOf((await operator.query({ name: 'checkout' })).pending)).toBe(300), {
      what: 'all are counted',
    })
    const own = await server.query({ name: 'checkout' })
    expect([own.pending.length, countOf(own.pending)]).toEqual([300, 300])
    await lock.release()
    await Promise.all(waiting)
  })

  test('are one where there is one, and that is not told', async () => {
    const locksmith = createLocksmith(inMode({ store: new MemoryStore() }))
    await locksmith.acquire('a')
    const next = locksmith.acquire('a')
    const [waiter] = await waitersOf(locksmith, 'a')
    expect(waiter).not.toHaveProperty('claims')
    await locksmith.forceRelease('a')
    await next
    await locksmith.close()
  })
})
