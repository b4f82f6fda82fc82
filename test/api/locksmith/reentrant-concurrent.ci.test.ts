import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { collectEvents, getRejection, waitUntilFree } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'

/** Concurrent `reentrant` claims inside the callback that holds the lock share its hold one at a time. */

const REENTRANT = { reentrant: true } as const

/** Provides a callback that records its peak concurrency. Each call returns only after all calls that could overlap it have started. */
class ConcurrencyTracker {
  private active = 0
  peak = 0
  readonly callback = async () => {
    this.peak = Math.max(this.peak, ++this.active)
    for (let ticks = 0; ticks < 5; ticks++) await new Promise((resolve) => setImmediate(resolve))
    this.active--
  }
}

/** Creates a promise that the test resolves. */
function createGate(): { opened: Promise<void>; open(): void } {
  let open = () => {}
  const opened = new Promise<void>((resolve) => {
    open = resolve
  })
  return { opened, open: () => open() }
}

let count = 0

describeEachStore((store) => {
  const { create } = store

  describe('concurrent nested claims', () => {
    const uniqueName = () => `nested${count++}`

    test('admits 20,000 readers that wait for a nested writer', async () => {
      const { read, write } = create().readWriteLock(uniqueName(), { ...REENTRANT, ttlMs: 600_000 })
      const tracker = new ConcurrencyTracker()
      const startReaders = () => Array.from({ length: 20_000 }, () => read.using(tracker.callback))
      await write.using(() => Promise.all([write.using(tracker.callback), ...startReaders()]))
      expect(tracker.peak).toBe(20_000)
    })

    test('keeps the other waiters if the abort of one admits another with the same signal', async () => {
      const { read, write } = create().readWriteLock(uniqueName(), REENTRANT)
      const controller = new AbortController()
      const { signal } = controller
      const abortSoon = () => new Promise(setImmediate).then(() => controller.abort())
      const results = await write.using(() =>
        Promise.allSettled([
          read.using(abortSoon),
          write.using({ signal }, () => {}),
          read.using({ signal }, () => {}),
          write.using(() => {}),
        ]),
      )
      expect([results[1].status, results[3].status]).toEqual(['rejected', 'fulfilled'])
    })

    const APIS: [string, (locksmith: Locksmith, name: string, fn: () => Promise<void>) => Promise<unknown>][] = [
      ['using', (locksmith, name, fn) => locksmith.using(name, REENTRANT, fn)],
      ['using on a mutex', (locksmith, name, fn) => locksmith.mutex(name, REENTRANT).using(fn)],
      ['using with several names', (locksmith, name, fn) => locksmith.using([`${name}:more`, name], REENTRANT, fn)],
      ['using on a write lock', (locksmith, name, fn) => locksmith.readWriteLock(name, REENTRANT).write.using(fn)],
      ['using on a single-permit semaphore', (locksmith, name, fn) => locksmith.semaphore(name, 1, REENTRANT).using(fn)],
      [
        'acquire and release',
        async (locksmith, name, fn) => {
          const lock = await locksmith.acquire(name, REENTRANT)
          await fn().finally(() => lock.release())
        },
      ],
    ]
    test.each(APIS)('%s: one runs at a time', async (_api, enter) => {
      const [locksmith, name, tracker] = [create(), uniqueName(), new ConcurrencyTracker()]
      await locksmith.using(name, REENTRANT, () => Promise.all([1, 2, 3].map(() => enter(locksmith, name, tracker.callback))))
      expect(tracker.peak).toBe(1)
      await waitUntilFree(locksmith, name)
    })

    test('are also serialized at deeper nesting levels', async () => {
      const [locksmith, name, tracker] = [create(), uniqueName(), new ConcurrencyTracker()]
      const nested = () => locksmith.using(name, REENTRANT, () => locksmith.using(name, REENTRANT, tracker.callback))
      await locksmith.using(name, REENTRANT, () => locksmith.using(name, REENTRANT, () => Promise.all([nested(), nested(), nested()])))
      expect(tracker.peak).toBe(1)
    })

    test('tryUsing is skipped while a sibling has the hold, and runs afterwards', async () => {
      const [locksmith, name, busy] = [create(), uniqueName(), createGate()]
      await locksmith.using(name, REENTRANT, async () => {
        const first = locksmith.tryUsing(name, REENTRANT, () => busy.opened)
        expect(await locksmith.tryUsing(name, REENTRANT, () => 'second')).toEqual({ ran: false })
        expect(await locksmith.tryAcquire(name, REENTRANT)).toBeNull()
        busy.open()
        expect(await first).toEqual({ ran: true, value: undefined })
        expect(await locksmith.tryUsing(name, REENTRANT, () => 'third')).toEqual({ ran: true, value: 'third' })
      })
    })

    test('an unawaited claim blocks the next one, even after its enclosing callback has returned', async () => {
      const [locksmith, name, busy] = [create(), uniqueName(), createGate()]
      const order: string[] = []
      await locksmith.using(name, REENTRANT, async () => {
        let dangling: Promise<unknown> | undefined
        await locksmith.using(name, REENTRANT, async () => {
          dangling = locksmith.using(name, REENTRANT, async () => {
            await busy.opened
            order.push('dangling')
          })
        })
        const next = locksmith.using(name, REENTRANT, () => void order.push('next'))
        expect(await locksmith.tryUsing(name, REENTRANT, () => 'in between')).toEqual({ ran: false })
        busy.open()
        await Promise.all([dangling, next])
      })
      expect(order).toEqual(['dangling', 'next'])
    })

    test('readers and permits run concurrently, as they do without nesting', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      const [readers, writers, encoders, permitHolders] = [
        new ConcurrencyTracker(),
        new ConcurrencyTracker(),
        new ConcurrencyTracker(),
        new ConcurrencyTracker(),
      ]
      const { read, write } = locksmith.readWriteLock(name, REENTRANT)
      const runFour = (start: () => Promise<unknown>) => Promise.all(Array.from({ length: 4 }, start))
      await write.using(() => runFour(() => read.using(readers.callback)))
      await read.using(() => runFour(() => read.using(readers.callback)))
      await write.using(() => Promise.all([read.using(writers.callback), write.using(writers.callback), read.using(writers.callback)]))
      await locksmith.using(name, REENTRANT, () => runFour(() => locksmith.semaphore(name, 3, REENTRANT).using(encoders.callback)))
      const semaphore = locksmith.semaphore(name, 4, REENTRANT)
      await semaphore.using({ permits: 2 }, () => runFour(() => semaphore.using(permitHolders.callback)))
      expect([readers.peak, writers.peak, encoders.peak, permitHolders.peak]).toEqual([4, 1, 3, 2])
      await waitUntilFree(locksmith, name)
    })

    test('a reader cannot upgrade to a writer while other readers are active', async () => {
      const [locksmith, name, reading] = [create(), uniqueName(), createGate()]
      const { read, write } = locksmith.readWriteLock(name, REENTRANT)
      await write.using(async () => {
        const other = read.using(() => reading.opened)
        await read.using(async () => {
          expect(await getRejection(write.using(() => 'never'))).toMatchObject({ code: 'LOCK_OPTION', option: 'reentrant' })
          reading.open()
          await other
          expect(await write.using(() => 'written')).toBe('written')
        })
      })
    })

    test('a lock from a nested acquire() is shared with later nested claims', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      await locksmith.using(name, REENTRANT, async () => {
        const lock = await locksmith.acquire(name, REENTRANT)
        const waiting = locksmith.using(name, REENTRANT, () => 'nested')
        expect(await waiting).toBe('nested')
        expect(await lock.release()).toEqual({ released: true })
      })
    })
  })

  describe('a nested claim that waits for a sibling', () => {
    /** Starts a nested callback that keeps the hold until `finish()` is called or its signal aborts. */
    async function occupy(locksmith: Locksmith, name: string): Promise<{ finish(): void; finished: Promise<unknown> }> {
      const [entered, busy] = [createGate(), createGate()]
      const finished = locksmith.using(name, REENTRANT, ({ signal }) => {
        entered.open()
        signal.addEventListener('abort', busy.open)
        return busy.opened
      })
      await entered.opened
      return { finish: busy.open, finished }
    }

    async function withBusySibling<T>(wait: (locksmith: Locksmith, name: string) => Promise<T>): Promise<T> {
      const [locksmith, name] = [create(), `wait${count++}`]
      return locksmith.using(name, REENTRANT, async () => {
        const first = await occupy(locksmith, name)
        const result = await wait(locksmith, name)
        first.finish()
        await first.finished
        return result
      })
    }

    test('rejects with LOCK_TIMEOUT and the reason when waitMs elapses', async () => {
      const error = await withBusySibling((locksmith, name) =>
        getRejection(locksmith.using(name, { ...REENTRANT, waitMs: 30 }, () => 'never')),
      )
      expect(error).toMatchObject({
        code: 'LOCK_TIMEOUT',
        message: expect.stringContaining('a concurrent reentrant call inside the same callback is using it'),
      })
    })

    test('rejects when its signal aborts', async () => {
      const reason = new Error('enough')
      const controller = new AbortController()
      const error = await withBusySibling((locksmith, name) => {
        const waiting = getRejection(locksmith.using(name, { ...REENTRANT, signal: controller.signal }, () => 'never'))
        setImmediate(() => controller.abort(reason))
        return waiting
      })
      expect(error).toBe(reason)
    })

    test('acquires from the store like any other claim once the enclosing callback has returned', async () => {
      const [locksmith, other, name] = [create(), create(), `wait${count++}`]
      let dangling: Promise<unknown> | undefined
      let sibling: Promise<unknown> | undefined
      await locksmith.using(name, REENTRANT, async () => {
        // It ends as the enclosing callback releases the lock.
        sibling = (await occupy(locksmith, name)).finished.catch((error) => error.code)
        dangling = locksmith.using(name, REENTRANT, async () => (await other.query({ name })).held.length)
      })
      expect([await dangling, await sibling]).toEqual([1, 'LOCK_LOST'])
    })

    test('still runs while the locksmith drains', async () => {
      const [locksmith, name] = [create(), `wait${count++}`]
      let closing: Promise<void> | undefined
      await locksmith.using(name, REENTRANT, async () => {
        const first = await occupy(locksmith, name)
        const waiting = locksmith.using(name, REENTRANT, () => 'second')
        closing = locksmith.close({ drainMs: 10_000 })
        first.finish()
        expect(await waiting).toBe('second')
        expect(await locksmith.using(name, REENTRANT, () => 'third')).toBe('third')
      })
      await closing
    })

    test('is rejected when the locksmith closes', async () => {
      const [locksmith, name] = [create(), `wait${count++}`]
      await locksmith.using(name, REENTRANT, async () => {
        const first = await occupy(locksmith, name)
        const waiting = getRejection(locksmith.using(name, REENTRANT, () => 'never'))
        await new Promise((resolve) => setImmediate(resolve))
        void locksmith.close()
        expect(await waiting).toMatchObject({ code: 'LOCK_CLOSED' })
        await first.finished
      })
    })
  })
})

test('a nested call keeps its hold until its unawaited nested calls have finished', async () => {
  const locksmith = createLocksmith({ store: new TestStore() })
  const [begin, end, order] = [createGate(), createGate(), [] as string[]]
  const late = async () => {
    begin.open()
    await end.opened
    order.push('left behind')
  }
  await locksmith.using('turns', REENTRANT, async () => {
    let unawaited: Promise<void> | undefined
    await locksmith.using('turns', REENTRANT, () => {
      unawaited = locksmith.using('turns', REENTRANT, late)
      return begin.opened
    })
    const next = locksmith.using('turns', REENTRANT, () => void order.push('next'))
    for (let ticks = 0; ticks < 5; ticks++) await new Promise((resolve) => setImmediate(resolve))
    end.open()
    await Promise.all([unawaited, next])
  })
  expect(order).toEqual(['left behind', 'next'])
})

test('warns once when a nested claim waits long for a sibling', async () => {
  const clock = new FakeClock()
  const locksmith = createLocksmith({ store: new TestStore({ clock }) })
  const work = () => locksmith.using('a', REENTRANT, () => new Promise<void>((resolve) => void clock.after(10_000, resolve)))
  const messages = await collectEvents('halocksmith:warning', async () => {
    const done = locksmith.using('a', REENTRANT, () => Promise.all([work(), work(), work()]))
    await clock.advance(30_000)
    await done
  })
  expect(messages).toMatchObject([{ name: 'a', code: 'NESTED', message: expect.stringContaining('a concurrent reentrant call') }])
})
