import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { errorOf, eventsOf, free, useLocksmiths } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'

/** `reentrant` claims that run beside each other inside the section which holds the lock: they share its hold one after the other. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const store = new TestStore()

const SERVERS: [string, () => Locksmith][] = [
  ['Redis', () => makeLocksmith()],
  ['memory', () => createLocksmith({ store })],
]
const AGAIN = { reentrant: true } as const

/** Sections that report how many of them ran at once. Each is left only after all that could join it have done so. */
class Crowd {
  private inside = 0
  most = 0
  readonly section = async () => {
    this.most = Math.max(this.most, ++this.inside)
    for (let turns = 0; turns < 5; turns++) await new Promise((resolve) => setImmediate(resolve))
    this.inside--
  }
}

/** A promise that a test settles. */
function gate(): { opened: Promise<void>; open(): void } {
  let open = () => {}
  const opened = new Promise<void>((resolve) => {
    open = resolve
  })
  return { opened, open: () => open() }
}

let count = 0
describe.each(SERVERS)('beside each other, with locks in %s', (_, make) => {
  const fresh = () => `beside${count++}`

  const WAYS: [string, (one: Locksmith, name: string, fn: () => Promise<void>) => Promise<unknown>][] = [
    ['using', (one, name, fn) => one.using(name, AGAIN, fn)],
    ['using of a mutex', (one, name, fn) => one.mutex(name, AGAIN).using(fn)],
    ['using of several names', (one, name, fn) => one.using([`${name}:more`, name], AGAIN, fn)],
    ['using of a writer', (one, name, fn) => one.readWriteLock(name, AGAIN).write.using(fn)],
    ['using of the only permit', (one, name, fn) => one.semaphore(name, 1, AGAIN).using(fn)],
    [
      'acquire and release',
      async (one, name, fn) => {
        const lock = await one.acquire(name, AGAIN)
        await fn().finally(() => lock.release())
      },
    ],
  ]
  test.each(WAYS)('%s: one runs at a time', async (_way, enter) => {
    const [one, name, crowd] = [make(), fresh(), new Crowd()]
    await one.using(name, AGAIN, () => Promise.all([1, 2, 3].map(() => enter(one, name, crowd.section))))
    expect(crowd.most).toBe(1)
    await free(one, name)
  })

  test('inside a section within the section too, whatever is nested in one of them', async () => {
    const [one, name, crowd] = [make(), fresh(), new Crowd()]
    const nested = () => one.using(name, AGAIN, () => one.using(name, AGAIN, crowd.section))
    await one.using(name, AGAIN, () => one.using(name, AGAIN, () => Promise.all([nested(), nested(), nested()])))
    expect(crowd.most).toBe(1)
  })

  test('tryUsing is skipped while another has its turn, and runs afterwards', async () => {
    const [one, name, busy] = [make(), fresh(), gate()]
    await one.using(name, AGAIN, async () => {
      const first = one.tryUsing(name, AGAIN, () => busy.opened)
      expect(await one.tryUsing(name, AGAIN, () => 'second')).toEqual({ ran: false })
      expect(await one.tryAcquire(name, AGAIN)).toBeNull()
      busy.open()
      expect(await first).toEqual({ ran: true, value: undefined })
      expect(await one.tryUsing(name, AGAIN, () => 'third')).toEqual({ ran: true, value: 'third' })
    })
  })

  test('one that nobody awaits keeps the next waiting, also when the section around it has ended', async () => {
    const [one, name, busy] = [make(), fresh(), gate()]
    const order: string[] = []
    await one.using(name, AGAIN, async () => {
      let dangling: Promise<unknown> | undefined
      await one.using(name, AGAIN, async () => {
        dangling = one.using(name, AGAIN, async () => {
          await busy.opened
          order.push('dangling')
        })
      })
      const next = one.using(name, AGAIN, () => void order.push('next'))
      expect(await one.tryUsing(name, AGAIN, () => 'in between')).toEqual({ ran: false })
      busy.open()
      await Promise.all([dangling, next])
    })
    expect(order).toEqual(['dangling', 'next'])
  })

  test('readers and permits run together as they do elsewhere', async () => {
    const [one, name] = [make(), fresh()]
    const [readers, writers, encoders, few] = [new Crowd(), new Crowd(), new Crowd(), new Crowd()]
    const { read, write } = one.readWriteLock(name, AGAIN)
    const all = (start: () => Promise<unknown>) => Promise.all(Array.from({ length: 4 }, start))
    await write.using(() => all(() => read.using(readers.section)))
    await read.using(() => all(() => read.using(readers.section)))
    await write.using(() => Promise.all([read.using(writers.section), write.using(writers.section), read.using(writers.section)]))
    await one.using(name, AGAIN, () => all(() => one.semaphore(name, 3, AGAIN).using(encoders.section)))
    const semaphore = one.semaphore(name, 4, AGAIN)
    await semaphore.using({ permits: 2 }, () => all(() => semaphore.using(few.section)))
    expect([readers.most, writers.most, encoders.most, few.most]).toEqual([4, 1, 3, 2])
    await free(one, name)
  })

  test('a reader that turns into a writer is refused while others read', async () => {
    const [one, name, reading] = [make(), fresh(), gate()]
    const { read, write } = one.readWriteLock(name, AGAIN)
    await write.using(async () => {
      const other = read.using(() => reading.opened)
      await read.using(async () => {
        expect(await errorOf(write.using(() => 'never'))).toMatchObject({ code: 'LOCK_OPTION', option: 'reentrant' })
        reading.open()
        await other
        expect(await write.using(() => 'written')).toBe('written')
      })
    })
  })

  test('a lock of acquire is shared with what asks for it afterwards', async () => {
    const [one, name] = [make(), fresh()]
    await one.using(name, AGAIN, async () => {
      const lock = await one.acquire(name, AGAIN)
      const waiting = one.using(name, AGAIN, () => 'nested')
      expect(await waiting).toBe('nested')
      expect(await lock.release()).toEqual({ released: true })
    })
  })
})

describe('who waits for its turn', () => {
  /** A nested section that has its turn until it is told, or its lock is about to go. */
  async function occupy(one: Locksmith, name: string): Promise<{ leave(): void; left: Promise<unknown> }> {
    const [entered, busy] = [gate(), gate()]
    const left = one.using(name, AGAIN, ({ signal }) => {
      entered.open()
      signal.addEventListener('abort', busy.open)
      return busy.opened
    })
    await entered.opened
    return { leave: busy.open, left }
  }

  async function beside<T>(wait: (one: Locksmith, name: string) => Promise<T>): Promise<T> {
    const [one, name] = [makeLocksmith(), `wait${count++}`]
    return one.using(name, AGAIN, async () => {
      const first = await occupy(one, name)
      const result = await wait(one, name)
      first.leave()
      await first.left
      return result
    })
  }

  test('stops at the end of its time, and hears why', async () => {
    const error = await beside((one, name) => errorOf(one.using(name, { ...AGAIN, waitMs: 30 }, () => 'never')))
    expect(error).toMatchObject({ code: 'LOCK_TIMEOUT', message: expect.stringContaining('a call beside this one has its turn') })
  })

  test('stops with its signal', async () => {
    const reason = new Error('enough')
    const stop = new AbortController()
    const error = await beside((one, name) => {
      const waiting = errorOf(one.using(name, { ...AGAIN, signal: stop.signal }, () => 'never'))
      setImmediate(() => stop.abort(reason))
      return waiting
    })
    expect(error).toBe(reason)
  })

  test('asks the server when the section has ended, as everybody else', async () => {
    const [one, other, name] = [makeLocksmith(), makeLocksmith(), `wait${count++}`]
    let dangling: Promise<unknown> | undefined
    await one.using(name, AGAIN, async () => {
      await occupy(one, name)
      dangling = one.using(name, AGAIN, async () => (await other.query({ name })).held.length)
    })
    expect(await dangling).toBe(1)
  })

  test('goes on while its locksmith lets running work finish', async () => {
    const [one, name] = [makeLocksmith(), `wait${count++}`]
    let closing: Promise<void> | undefined
    await one.using(name, AGAIN, async () => {
      const first = await occupy(one, name)
      const waiting = one.using(name, AGAIN, () => 'second')
      closing = one.close({ drainMs: 10_000 })
      first.leave()
      expect(await waiting).toBe('second')
      expect(await one.using(name, AGAIN, () => 'third')).toBe('third')
    })
    await closing
  })

  test('is rejected when the locksmith closes', async () => {
    const [one, name] = [makeLocksmith(), `wait${count++}`]
    await one.using(name, AGAIN, async () => {
      const first = await occupy(one, name)
      const waiting = errorOf(one.using(name, AGAIN, () => 'never'))
      await new Promise((resolve) => setImmediate(resolve))
      void one.close()
      expect(await waiting).toMatchObject({ code: 'LOCK_CLOSED' })
      await first.left
    })
  })
})

test('a call beside others keeps its turn for as long as what it has not awaited', async () => {
  const locksmith = createLocksmith({ store })
  const [begin, end, told] = [gate(), gate(), [] as string[]]
  const late = async () => {
    begin.open()
    await end.opened
    told.push('left behind')
  }
  await locksmith.using('turns', AGAIN, async () => {
    let left: Promise<void> | undefined
    await locksmith.using('turns', AGAIN, () => {
      left = locksmith.using('turns', AGAIN, late)
      return begin.opened
    })
    const next = locksmith.using('turns', AGAIN, () => void told.push('next'))
    for (let turns = 0; turns < 5; turns++) await new Promise((resolve) => setImmediate(resolve))
    end.open()
    await Promise.all([left, next])
  })
  expect(told).toEqual(['left behind', 'next'])
})

test('who waits for long for a call beside it is told of, once', async () => {
  const clock = new FakeClock()
  const locksmith = createLocksmith({ store: new TestStore({ clock }) })
  const work = () => locksmith.using('a', AGAIN, () => new Promise<void>((resolve) => void clock.after(10_000, resolve)))
  const messages = await eventsOf('halocksmith:warning', async () => {
    const done = locksmith.using('a', AGAIN, () => Promise.all([work(), work(), work()]))
    await clock.advance(30_000)
    await done
  })
  expect(messages).toMatchObject([{ name: 'a', code: 'NESTED', message: expect.stringContaining('a call beside it') }])
})
