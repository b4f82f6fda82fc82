import { setTimeout as delay } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { AcquireOptions, HeldLock, Locksmith, LocksmithOptions } from '../../../src/index.js'
import { SingleHeldLock } from '../../../src/locks/held-lock.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { DEFAULT_HANDOFF } from '../../support/mode.mjs'
import { msToNs, Observer } from '../../support/observer.js'
import { LEASE_MS, outlastLease, RENEWAL_DUE_MS, skipAhead, skipToRenewal } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** Longer than any test, so that only the number of handoffs is limited. */
const NO_TIME_LIMIT_MS = 60_000

const nowNs = () => process.hrtime.bigint()

describeEachStore((store) => {
  const { create, redis } = store

  /** Local handoff: a lock passes from one claim of a process to the next without a request to the server. */

  const observer = new Observer(store.getOptions)
  afterEach(() => observer.close())
  const makeLocksmith = (options?: LocksmithOptions) => create({ ...DEFAULT_HANDOFF, ...options })

  test('a locksmith that releases a lock to its own waiter needs no renewal, however long that has waited', async () => {
    const renew = vi.spyOn(SingleHeldLock.prototype, 'renewBeforeStart')
    onTestFinished(() => renew.mockRestore())
    const locksmith = create({ handOverLimit: 0 })
    const first = await locksmith.acquire('own')
    const waiting = locksmith.acquire('own')
    await until(async () => ((await locksmith.query({ name: 'own' })).pending[0]?.waitingMs ?? 0) > 300)
    await first.release()
    expect([(await waiting).remainingMs > 20_000, renew.mock.calls.length]).toEqual([true, 0])
  })

  describe('claims of one process', () => {
    let locksmith: Locksmith
    beforeEach(async () => {
      locksmith = makeLocksmith()
      // Open the connection and load the scripts.
      await (await locksmith.acquire('warm')).release()
    })

    /** Queues `count` claims behind `holders`, releases the holders, and counts the requests until every claim has released. */
    async function run(holders: HeldLock[], claim: () => Promise<HeldLock>, count: number) {
      const entries: { position: number; fencingToken: number; activeHolders: number }[] = []
      let activeHolders = 0
      const hold = async (position: number) => {
        const lock = await claim()
        activeHolders += 1
        entries.push({ position, fencingToken: lock.fencingToken, activeHolders })
        // Some claims hold the lock across an await.
        if (position % 50 === 0) await delay(1)
        else if (position % 5 === 0) await Promise.resolve()
        activeHolders -= 1
        expect(await lock.release()).toEqual({ released: true })
      }
      const { total } = await store.countRequests(async () => {
        const holds = Array.from({ length: count }, (_, position) => hold(position))
        await waitForWaiters(locksmith, holders[0]!.name, count)
        for (const holder of holders) await holder.release()
        await Promise.all(holds)
      })
      return { entries, requestCount: total }
    }

    test('acquire a mutex in arrival order, with increasing tokens and few requests', async () => {
      const first = await locksmith.acquire('n')
      const { entries, requestCount } = await run([first], () => locksmith.acquire('n'), 500)
      expect(entries.map(({ position }) => position)).toEqual(Array.from({ length: 500 }, (_, i) => i))
      expect(new Set(entries.map(({ activeHolders }) => activeHolders))).toEqual(new Set([1]))
      const tokens = [first.fencingToken, ...entries.map(({ fencingToken }) => fencingToken)]
      expect(tokens.every((token, i) => i === 0 || token > (tokens[i - 1] as number))).toBe(true)
      // The count includes this test's queries for waiters.
      expect(requestCount).toBeLessThan(30)
      // A later holder in another process gets a larger token than all of them.
      const last = await makeLocksmith().acquire('n')
      expect(last.fencingToken).toBeGreaterThan(tokens.at(-1) as number)
      await last.release()
      await store.expectNoLocks()
    })

    test('share the permits of a semaphore without exceeding its limit', async () => {
      const semaphore = locksmith.semaphore('n', 3)
      const holders = [await semaphore.acquire(), await semaphore.acquire(), await semaphore.acquire()]
      const { entries, requestCount } = await run(holders, () => semaphore.acquire(), 200)
      expect(Math.max(...entries.map(({ activeHolders }) => activeHolders))).toBeLessThanOrEqual(3)
      const tokens = [...holders, ...entries].map(({ fencingToken }) => fencingToken)
      expect(new Set(tokens).size).toBe(203)
      expect(entries).toHaveLength(200)
      // After 15 handoffs, a permit goes back to the store. Without handoffs, there would be 400 requests. Redis batches some.
      expect(requestCount).toBeLessThan(redis ? 120 : 200)
      await store.expectNoLocks()
    })

    test('all acquire the lock, with mutual exclusion, when their leases and modes differ', async () => {
      const first = await locksmith.acquire('n')
      let count = 0
      const { read, write } = locksmith.readWriteLock('n')
      const kinds = [
        () => locksmith.acquire('n'),
        () => locksmith.acquire('n', { ttlMs: 5_000 }),
        () => write.acquire(),
        () => read.acquire({ priority: 1 }),
      ]
      const { entries } = await run([first], () => (kinds[count++ % 4] as () => Promise<HeldLock>)(), 80)
      expect(entries.map(({ position }) => position).sort((a, b) => a - b)).toEqual(Array.from({ length: 80 }, (_, i) => i))
      // Readers go first, concurrently, because of their priority. All other claims hold the lock alone.
      for (const { position, activeHolders } of entries) if (position % 4 !== 3) expect(activeHolders).toBe(1)
      await store.expectNoLocks()
    })

    test('leave no state behind when some are aborted or time out during handoffs', async () => {
      const first = await locksmith.acquire('n')
      const controller = new AbortController()
      const claim = (i: number) =>
        locksmith.acquire('n', { ...(i % 3 === 0 && { signal: controller.signal }), ...(i > 1 && i % 3 === 1 && { waitMs: 30 }) }).then(
          async (lock) => {
            if (i === 2) controller.abort(new Error('enough'))
            await delay(1)
            await lock.release()
            return 'held'
          },
          (error) => error.code ?? error.message,
        )
      const all = [claim(0)]
      // Once the server has replied, claims with a short waitMs fail with LOCK_TIMEOUT rather than LOCK_UNAVAILABLE.
      await waitForWaiters(locksmith, 'n', 1)
      for (let i = 1; i < 90; i++) all.push(claim(i))
      // On a slow machine, the claims with a short waitMs may have timed out already.
      await until(async () => (await locksmith.query({ name: 'n' })).pending.length > 60, { description: 'the other claims are queued' })
      await first.release()
      const results = await Promise.all(all)
      expect(results.slice(0, 3)).toEqual(['held', 'held', 'held'])
      expect(results.filter((_, i) => i % 3 === 2)).toEqual(new Array(30).fill('held'))
      expect(results.filter((_, i) => i > 2 && i % 3 === 0)).toEqual(new Array(29).fill('enough'))
      expect(results).toContain('LOCK_TIMEOUT')
      await store.expectNoLocks()
    })
  })

  test('gives handed-off permits larger tokens than all earlier permits of the process', async () => {
    const locksmith = makeLocksmith()
    const pool = locksmith.semaphore('pool', 3)
    const held = [await pool.acquire(), await pool.acquire(), await pool.acquire()]
    const waiting = Array.from({ length: 12 }, () => pool.acquire())
    await waitForWaiters(locksmith, 'pool', 12)
    const tokens = held.map(({ fencingToken }) => fencingToken)
    const { total } = await store.countRequests(async () => {
      for (const next of waiting) {
        await held.shift()?.release()
        const lock = await next
        held.push(lock)
        tokens.push(lock.fencingToken)
      }
    })
    // The permits were handed off, so there are almost no requests.
    expect(total).toBeLessThan(6)
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
    for (const lock of held) await lock.release()
    await store.expectNoLocks()
  })

  test('does not starve a remote writer while local readers hand off their permits', async () => {
    const [local, remote] = [makeLocksmith({ handOverMs: NO_TIME_LIMIT_MS }), makeLocksmith()]
    const { read } = local.readWriteLock('n')
    const first = await read.acquire()
    const writing = remote.readWriteLock('n').write.acquire()
    await waitForWaiters(local, 'n', 1)
    let readers = 0
    let writerHasLock = false
    let readersBefore = 0
    const all = Array.from({ length: 60 }, async () => {
      const lock = await read.acquire()
      readers += 1
      if (!writerHasLock) readersBefore += 1
      await delay(1)
      await lock.release()
    })
    await waitForWaiters(local, 'n', 61)
    await first.release()
    const writer = await writing
    writerHasLock = true
    expect(readersBefore).toBe(readers)
    expect(readersBefore).toBeLessThanOrEqual(15)
    expect(readersBefore).toBeGreaterThan(0)
    expect((await remote.query({ name: 'n' })).held).toMatchObject([{ mode: 'exclusive' }])
    expect(readers).toBe(readersBefore)
    await writer.release()
    await Promise.all(all)
    await store.expectNoLocks()
  })

  describe('a lock that was handed off', () => {
    /** Creates two claims in one locksmith, and hands the lock off from the first to the second. */
    async function handOff(options: AcquireOptions = {}) {
      const locksmith = makeLocksmith()
      const first = await locksmith.acquire('n', options)
      const next = locksmith.acquire('n', options)
      await waitForWaiters(locksmith, 'n', 1)
      const { result: second, total } = await store.countRequests(async () => {
        await first.release()
        return next
      })
      // At most, the queue slot that is no longer needed is canceled, and the new holder is reported.
      expect(total).toBeLessThanOrEqual(2)
      expect(second.fencingToken).toBe(first.fencingToken + 1)
      return { locksmith, first, second }
    }

    const waitForAbort = (lock: HeldLock) => until(() => lock.signal.aborted, { description: "the lock's signal aborts" })

    test('is lost by its current holder immediately when it is force-released', async () => {
      const { first, second } = await handOff()
      const { signal } = second
      expect(await makeLocksmith().forceRelease('n')).toBe(1)
      await waitForAbort(second)
      expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', key: 'n' })
      expect([first.signal.aborted, second.state]).toEqual([false, 'lost'])
      expect(await second.release()).toEqual({ released: false, reason: 'lost' })
      await store.expectNoLocks()
    })

    test('is lost by its current holder at the next renewal after the server loses its data', async () => {
      const { second } = await handOff({ ttlMs: LEASE_MS })
      await store.loseLocks()
      await skipAhead(RENEWAL_DUE_MS)
      await waitForAbort(second)
      expect(second.state).toBe('lost')
      expect(second.signal.reason.message).toContain('the store no longer has it')
    })

    test('shows its current holder in query(): immediately in this process, and in others after a renewal', async () => {
      const { locksmith, second } = await handOff({ ttlMs: LEASE_MS, metadata: { job: 'second' } })
      const { held } = await locksmith.query({ name: 'n' })
      expect(held).toMatchObject([{ fencingToken: second.fencingToken }])
      await skipToRenewal(second)
      const getHolder = async () => (await observer.query('n')).held[0]
      await until(async () => (await getHolder())?.fencingToken === second.fencingToken, { description: 'the server has the new holder' })
      expect(await getHolder()).toMatchObject({ metadata: { job: 'second' }, pid: process.pid })
      expect(second.state).toBe('held')
    })

    if (store.scope !== 'machine')
      test('is renewed beyond its lease', async () => {
        const { second } = await handOff({ ttlMs: LEASE_MS })
        const first = await observer.getLeaseExpiry('n', process.pid)
        await outlastLease(second)
        await until(
          async () => {
            await skipToRenewal(second)
            return (await observer.getLeaseExpiry('n', process.pid)).notBeforeNs > first.notAfterNs
          },
          { description: 'the lease is extended on the server' },
        )
        expect([second.state, second.signal.aborted]).toEqual(['held', false])
        expect(await makeLocksmith().tryAcquire('n')).toBeNull()
        expect(await second.release()).toEqual({ released: true })
        await store.expectNoLocks()
      })

    test('expires after maxHoldMs, counted from the release of the previous holder', async () => {
      const locksmith = makeLocksmith()
      const options = { ttlMs: 600_000, maxHoldMs: 600_000 }
      const first = await locksmith.acquire('n', options)
      const next = locksmith.acquire('n', options)
      await waitForWaiters(locksmith, 'n', 1)
      await skipAhead(100_000)
      await first.release()
      const second = await next
      await second.extend()

      // The first holder's maxHoldMs would have elapsed by now.
      await skipAhead(510_000)
      expect(second.state).toBe('held')
      await skipAhead(90_000)
      expect(second.signal.aborted).toBe(true)
    })

    test('can be serialized and restored in another locksmith, and is then not handed off again', async () => {
      const { locksmith, second } = await handOff()
      const restored = await makeLocksmith().restore(second.serialize())
      expect(restored.fencingToken).toBe(second.fencingToken)
      const next = locksmith.acquire('n')
      await waitForWaiters(locksmith, 'n', 1)
      await second.release()
      const third = await next
      // The release invalidated the id, so the restored lock is lost.
      await expect(restored.extend()).rejects.toMatchObject({ code: 'LOCK_LOST' })
      expect(third.fencingToken).toBeGreaterThan(second.fencingToken)
      expect(third.state).toBe('held')
    })
  })

  test('does not hand a lock off before minHoldMs has elapsed', async () => {
    const locksmith = makeLocksmith()
    await locksmith.using('warm-up', () => {})
    const requestedAtNs = nowNs()
    const first = await locksmith.acquire('n', { minHoldMs: 300 })
    const next = locksmith.acquire('n').then((lock) => ({ lock, atNs: nowNs() }))
    await waitForWaiters(locksmith, 'n', 1)
    await first.release()
    const { lock, atNs } = await next
    expect(atNs).toBeGreaterThan(requestedAtNs + msToNs(290))
    await lock.release()
    await store.expectNoLocks()
  })

  test('leaves no state behind when the locksmith is closed during handoffs', async () => {
    const locksmith = makeLocksmith()
    const holds = Array.from({ length: 200 }, async () => {
      const lock = await locksmith.acquire('n')
      await delay(1)
      await lock.release()
    })
    const results = Promise.allSettled(holds)
    await holds[20]
    await locksmith.close()
    const statuses = (await results).map(({ status }) => status)
    expect(statuses.slice(0, 20)).not.toContain('rejected')
    expect(statuses.slice(-100)).not.toContain('fulfilled')
    expect(await makeLocksmith().tryAcquire('n')).not.toBeNull()
    await redis?.expectEmpty('__halocksmith:', ({ key }) => key === '__halocksmith:{n}')
  })
})
