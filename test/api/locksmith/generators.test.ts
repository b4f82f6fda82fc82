import { describe, expect, test, vi } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { describeEachStore } from '../../support/stores.js'

/** A generator would run after the release, so it is refused as a callback. So are a promise and a signal as the options. */

type Call = (locksmith: any, ...args: unknown[]) => Promise<unknown>

const limit = (locksmith: Locksmith): any => createRateLimiter(locksmith, 'limiter', { maxCalls: 100, windowMs: 1_000, concurrency: 1 })

const CALLS: Record<string, Call> = {
  using: (locksmith, ...args) => locksmith.using('a', ...args),
  tryUsing: (locksmith, ...args) => locksmith.tryUsing('a', ...args),
  once: (locksmith, ...args) => locksmith.once('a', ...args),
  tryOnce: (locksmith, ...args) => locksmith.tryOnce('a', ...args),
  lead: (locksmith, ...args) => locksmith.lead('a', ...args),
  'a semaphore': (locksmith, ...args) => locksmith.semaphore('a', 2).using(...args),
  'a rate limiter': (locksmith, ...args) => limit(locksmith).using(...args),
}
const WEB_LOCKS: Call = (locksmith, ...args) => locksmith.locks.request('a', ...args)

const toRefusal = (text: string) => ({ code: 'LOCK_OPTION', message: expect.stringContaining(text) })

describeEachStore(({ create }) => {
  describe.each(Object.entries({ ...CALLS, 'Web Locks': WEB_LOCKS }))('%s', (_, call) => {
    test('refuses a generator, also a bound or a returned one', async () => {
      const locksmith = create()
      const work = vi.fn()
      function* pages() {
        yield work()
      }
      async function* asyncPages() {
        yield work()
      }
      for (const fn of [pages, asyncPages, asyncPages.bind(undefined), () => pages(), () => asyncPages()]) {
        await expect(call(locksmith, fn)).rejects.toMatchObject(toRefusal('call acquire() inside the generator'))
      }
      expect(work).not.toHaveBeenCalled()
      expect((await locksmith.query({ name: 'a' })).held).toEqual([])
    })
  })

  test.each(Object.entries(CALLS))('%s refuses a signal or a promise as the options', async (_, call) => {
    const work = vi.fn()
    await expect(call(create(), new AbortController().signal, work)).rejects.toMatchObject(toRefusal('Pass { signal }'))
    await expect(call(create(), Promise.resolve({}), work)).rejects.toMatchObject(toRefusal('Await it'))
    expect(work).not.toHaveBeenCalled()
  })

  test('a generator that calls acquire() holds the lock until it ends', async () => {
    const locksmith = create()
    async function* pages() {
      await using _ = await locksmith.acquire('a')
      yield 1
    }
    for await (const _ of pages()) expect(await create().tryAcquire('a')).toBeNull()
    expect((await locksmith.query({ name: 'a' })).held).toEqual([])
  })

  test('a rate limiter passes on the stream of a request that its callback has sent', async () => {
    async function* chunks() {
      yield 'chunk'
    }
    const stream = await limit(create()).using(async () => chunks())
    expect(await stream.next()).toMatchObject({ value: 'chunk' })
  })
})
