import { describe, expect, test } from 'vitest'
import type { HeldLock } from '../../../src/index.js'
import { getRejection, waitForWaiters, waitUntilFree } from '../../support/locksmiths.js'
import { useWaitsAfterReply } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** Claims made inside a callback that already holds the same lock. Each locksmith simulates a separate process. */

useWaitsAfterReply()

const REENTRANT = { reentrant: true } as const
const REENTRANT_SHORT_WAIT = { ...REENTRANT, waitMs: 300 } as const

/** Creates a promise that the test resolves by calling `open()`. */
function createGate(): { opened: Promise<void>; open(): void } {
  let open = () => {}
  const opened = new Promise<void>((resolve) => {
    open = resolve
  })
  return { opened, open: () => open() }
}

const waitForAbort = (signal: AbortSignal) =>
  new Promise<void>((resolve) => (signal.aborted ? resolve() : signal.addEventListener('abort', () => resolve(), { once: true })))

let count = 0

describeEachStore((store) => {
  const { create } = store

  describe('reentrant', () => {
    const uniqueName = () => `name${count++}`

    test('shares one hold between nested callbacks, and releases it when the outermost returns', async () => {
      const [locksmith, other, name] = [create(), create(), uniqueName()]
      const tokens: number[] = []
      const result = await locksmith.using(name, REENTRANT, async (outer) => {
        await locksmith.using(name, REENTRANT, async (inner) => {
          tokens.push(outer.fencingToken, inner.fencingToken)
          tokens.push(await locksmith.mutex(name, REENTRANT).using((innermost) => innermost.fencingToken))
          expect((await locksmith.query({ name })).held).toHaveLength(1)
        })
        expect(outer.state).toBe('held')
        expect(await other.tryAcquire(name)).toBeNull()
        return 'result'
      })
      expect(result).toBe('result')
      expect(new Set(tokens).size).toBe(1)
      await waitUntilFree(locksmith, name)
    })

    test('shares the hold with acquire, tryAcquire and tryUsing, whose handles are released independently', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      await locksmith.using(name, REENTRANT, async (outer) => {
        const locks = [await locksmith.acquire(name, REENTRANT), (await locksmith.tryAcquire(name, REENTRANT)) as HeldLock]
        expect(await locksmith.tryUsing(name, REENTRANT, (lock) => lock.fencingToken)).toEqual({ ran: true, value: outer.fencingToken })
        for (const lock of locks) {
          expect(lock).toMatchObject({ name, names: [name], state: 'held', fencingToken: outer.fencingToken })
          expect(lock.remainingMs).toBeGreaterThan(0)
          await lock.extend(60_000)
          expect(await lock.release()).toEqual({ released: true })
          expect(await lock.release()).toEqual({ released: false, reason: 'already released' })
          expect([lock.state, lock.remainingMs]).toEqual(['released', 0])
          expect(() => lock.assertHeld()).toThrow('was released')
          expect(await getRejection(lock.extend())).toMatchObject({ code: 'LOCK_LOST' })
        }
        outer.assertHeld()
      })
      await waitUntilFree(locksmith, name)
    })

    test('shares the names already held and acquires the others, under one fencing token', async () => {
      const [locksmith, other] = [create(), create()]
      const [a, b, c] = [uniqueName(), uniqueName(), uniqueName()]
      let innerToken = 0
      await locksmith.using(b, REENTRANT, async (outer) => {
        await locksmith.using([a, b, c], REENTRANT, async (inner) => {
          expect([...inner.names].sort()).toEqual([a, b, c].sort())
          innerToken = inner.fencingToken
          // Later writes of the outer callback must not be fenced off by the inner token.
          expect(outer.fencingToken).toBe(innerToken)
          // Calls nested more deeply can share each of the names.
          for (const names of [a, b, c, [c, a]]) {
            expect(await locksmith.tryUsing(names, REENTRANT, (lock) => lock.fencingToken)).toEqual({ ran: true, value: innerToken })
          }
          for (const name of [a, b, c]) expect(await other.tryAcquire(name)).toBeNull()
        })
        await waitUntilFree(locksmith, a)
        await waitUntilFree(locksmith, c)
        expect(await other.tryAcquire(b)).toBeNull()
      })
      for (const name of [a, b, c]) {
        const next = await other.acquire(name)
        expect(next.fencingToken).toBeGreaterThan(innerToken)
        await next.release()
      }
    })

    test('waits for a name that another process holds, without releasing the shared names', async () => {
      const [locksmith, other] = [create(), create()]
      const [a, b] = [uniqueName(), uniqueName()]
      const blocker = await other.acquire(b)
      await locksmith.using(a, REENTRANT, async (outer) => {
        expect(await locksmith.tryAcquire([a, b], REENTRANT)).toBeNull()
        expect(await getRejection(locksmith.acquire([a, b], REENTRANT_SHORT_WAIT))).toMatchObject({ code: 'LOCK_TIMEOUT' })
        expect(outer.state).toBe('held')
        const waiting = locksmith.using([a, b], REENTRANT, ({ names }) => names.length)
        await waitForWaiters(locksmith, b)
        await blocker.release()
        expect(await waiting).toBe(2)
        expect(outer.state).toBe('held')
      })
    })

    test('rejects and releases the additional names if the outer hold ends while they are awaited', async () => {
      const [locksmith, other] = [create(), create()]
      const [a, b] = [uniqueName(), uniqueName()]
      const blocker = await other.acquire(b)
      let waiting: Promise<unknown> | undefined
      await locksmith.using(a, REENTRANT, async () => {
        waiting = getRejection(locksmith.acquire([a, b], REENTRANT))
        await waitForWaiters(locksmith, b)
      })
      await blocker.release()
      expect(await waiting).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: a })
      await waitUntilFree(locksmith, b)
    })

    test('allows readers inside readers and writers, and rejects a writer inside a reader', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      const { read, write } = locksmith.readWriteLock(name, REENTRANT)
      await write.using((writer) =>
        read.using(async (reader) => {
          expect(reader.fencingToken).toBe(writer.fencingToken)
          expect(await write.using(() => 'written')).toBe('written')
          expect((await locksmith.query({ name })).held).toMatchObject([{ mode: 'exclusive' }])
        }),
      )
      await read.using(async (reader) => {
        expect(await read.using((nested) => nested.fencingToken)).toBe(reader.fencingToken)
        expect(await getRejection(write.using(() => 'never'))).toMatchObject({ code: 'LOCK_OPTION', option: 'reentrant' })
        expect(await getRejection(locksmith.tryAcquire(name, REENTRANT))).toMatchObject({ code: 'LOCK_OPTION' })
      })
      await write.using(async (writer) => {
        await writer.downgrade()
        expect(await read.using((reader) => reader.fencingToken)).toBe(writer.fencingToken)
        expect(await getRejection(write.using(() => 'never'))).toMatchObject({ code: 'LOCK_OPTION' })
        const lock = await read.acquire()
        expect(await getRejection(lock.downgrade())).toMatchObject({ code: 'LOCK_OPTION' })
      })
      await waitUntilFree(locksmith, name)
    })

    test('shares the permits that the callback holds, and acquires separately if more are requested', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      const semaphore = locksmith.semaphore(name, 3, REENTRANT)
      const countUsedPermits = async () => (await locksmith.query({ name })).held.reduce((sum, { permits }) => sum + permits, 0)
      await semaphore.using({ permits: 2 }, async () => {
        expect(await semaphore.using(countUsedPermits)).toBe(2)
        expect(await semaphore.using({ permits: 2 }, countUsedPermits)).toBe(2)
        expect(await getRejection(semaphore.using({ permits: 3, waitMs: 300 }, countUsedPermits))).toMatchObject({ code: 'LOCK_TIMEOUT' })
        expect(await locksmith.semaphore(name, 4, REENTRANT).using(countUsedPermits), 'a different limit makes a separate claim').toBe(3)
      })
      await semaphore.using(async () => expect(await semaphore.using({ permits: 2 }, countUsedPermits)).toBe(3))
      await waitUntilFree(locksmith, name)
    })

    test('aborts an unawaited inner callback when the outermost returns, and no longer shares the hold with it', async () => {
      const [locksmith, other, name] = [create(), create(), uniqueName()]
      const freed = createGate()
      let dangling: Promise<unknown> | undefined
      let inner: HeldLock | undefined
      await locksmith.using(name, REENTRANT, async () => {
        const started = createGate()
        dangling = locksmith.using(name, REENTRANT, async (lock) => {
          inner = lock
          // This handle belongs to the outermost callback's hold, not to this callback.
          const innermost = await locksmith.acquire(name, REENTRANT)
          started.open()
          await waitForAbort(lock.signal)
          expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('has finished') })
          await freed.opened
          expect([lock.state, innermost.state]).toEqual(['released', 'released'])
          expect(await innermost.release()).toEqual({ released: false, reason: 'already released' })
          return locksmith.tryUsing(name, REENTRANT, () => 'anew')
        })
        await started.opened
      })
      const next = await other.acquire(name)
      expect(() => inner?.assertHeld()).toThrow('was released')
      freed.open()
      expect(await dangling).toEqual({ ran: false })
      await next.release()
    })

    test('does not abort the outer signal if all inner callbacks have finished', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      const signal = await locksmith.using(name, REENTRANT, async (lock) => {
        await locksmith.using(name, REENTRANT, () => undefined)
        return lock.signal
      })
      expect(signal.aborted).toBe(false)
    })

    test('reacquires a lost name inside its callback, and still shares the other names', async () => {
      const [locksmith, other] = [create(), create()]
      const [a, b] = [uniqueName(), uniqueName()]
      await locksmith.using([a, b], { ...REENTRANT, throwIfLost: false }, async (outer) => {
        const inner = await locksmith.acquire(a, REENTRANT)
        await other.forceRelease(a)
        await waitForAbort(outer.signal)
        expect(inner.state).toBe('lost')
        expect(await inner.release()).toEqual({ released: false, reason: 'lost' })
        const next = await other.acquire(a)
        expect(await locksmith.tryAcquire(a, REENTRANT)).toBeNull()
        await next.release()
        const reacquired = await locksmith.acquire(a, REENTRANT)
        expect(reacquired.fencingToken).toBeGreaterThan(next.fencingToken)
        await reacquired.release()
        expect(await locksmith.tryUsing(b, REENTRANT, (lock) => lock.state)).toEqual({ ran: true, value: 'held' })
      })
      await waitUntilFree(locksmith, b)
    })

    test('shares the hold of once() and lead() callbacks', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      const runNested = async (outer: HeldLock) => {
        expect(await locksmith.tryAcquire(name)).toBeNull()
        return locksmith.using(name, REENTRANT_SHORT_WAIT, (inner) => [outer.fencingToken, inner.fencingToken])
      }
      const pairs = [await locksmith.once(name, REENTRANT, runNested)]
      const tried = await locksmith.tryOnce(name, REENTRANT, runNested)
      if (tried.ran) pairs.push(tried.value)
      await locksmith.lead(name, REENTRANT, async (lock) => void pairs.push(await runNested(lock)))
      expect(pairs).toHaveLength(3)
      for (const [outer, inner] of pairs) expect(inner).toBe(outer)
      await waitUntilFree(locksmith, name)
    })

    test('rejects once() and lead() inside a callback that holds their name, instead of waiting', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      const expectedError = { code: 'LOCK_OPTION', message: expect.stringContaining(`share lock "${name}" with an enclosing callback`) }
      await locksmith.using(name, REENTRANT, async () => {
        const claims = [
          locksmith.once(name, REENTRANT, () => {}),
          locksmith.tryOnce(name, REENTRANT, () => {}),
          locksmith.lead(name, REENTRANT, () => {}),
        ]
        for (const error of await Promise.all(claims.map(getRejection))) expect(error).toMatchObject(expectedError)
        expect(await locksmith.once(uniqueName(), REENTRANT, () => 'another')).toBe('another')
      })
      await waitUntilFree(locksmith, name)
    })

    test('does not share holds between locksmiths, even when their calls are nested', async () => {
      const [locksmith, other, name] = [create(), create(), uniqueName()]
      await locksmith.using(name, REENTRANT, async (outer) => {
        expect(await other.tryAcquire(name, REENTRANT)).toBeNull()
        // A callback of the other locksmith in between does not hide this locksmith's hold.
        await other.using(uniqueName(), REENTRANT, async () => {
          expect(await locksmith.using(name, REENTRANT, (lock) => lock.fencingToken)).toBe(outer.fencingToken)
        })
      })
    })

    test('requires the option on both the outer and the inner call, and has no effect outside a callback', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      await locksmith.using(name, REENTRANT, async () => expect(await locksmith.tryAcquire(name)).toBeNull())
      await locksmith.using(name, async () => expect(await locksmith.tryAcquire(name, REENTRANT)).toBeNull())
      const lock = await locksmith.acquire(name, REENTRANT)
      expect(await locksmith.tryAcquire(name, REENTRANT)).toBeNull()
      await lock.release()
      const finish = createGate()
      const holding = locksmith.using(name, REENTRANT, () => finish.opened)
      await until(async () => (await locksmith.query({ name })).held.length === 1)
      expect(await locksmith.tryAcquire(name, REENTRANT)).toBeNull()
      finish.open()
      await holding
    })
  })
})
