import { randomBytes } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { createLocksmith } from '../../../src/index.js'
import { TestStore } from '../../../src/testing/index.js'
import { collectEvents, getRejection } from '../../support/locksmiths.js'
import { useWaitsAfterReply } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** `once` deduplicates concurrent calls. Each locksmith simulates a separate process. */

useWaitsAfterReply()

/** Creates a callback that runs until the test calls `end()`. */
function createTask<T>(result: () => T) {
  let end = () => {}
  const promise = new Promise<void>((resolve) => {
    end = resolve
  })
  let runs = 0
  const fn = async (): Promise<T> => {
    runs++
    await promise
    return result()
  }
  return { fn, end: () => end(), runs: () => runs }
}

class Client {
  readonly pool = { owner: this }
}

let count = 0

describeEachStore((store) => {
  const { create } = store

  describe('once', () => {
    const uniqueName = () => `job${count++}`
    const waitForWaiters = (locksmith: Locksmith, name: string, expected: number) =>
      until(async () => (await locksmith.query({ name })).pending.length === expected, { description: `${expected} waiters are queued` })

    test('delivers the result to concurrent callers in every process', async () => {
      const name = uniqueName()
      const locksmiths = [create(), create(), create()]
      const { fn, end, runs } = createTask(() => ({ n: 1, list: ['a b', 'c\n'] }))
      const first = locksmiths[0]!.once(name, fn)
      await until(() => runs() === 1)
      const calls = locksmiths.flatMap((locksmith) => Array.from({ length: 50 }, () => locksmith.once(name, fn)))
      // Each of the other processes appears as a single waiter.
      await waitForWaiters(locksmiths[0]!, name, 52)
      end()
      const results = await Promise.all([first, ...calls])
      expect(runs()).toBe(1)
      for (const result of results) expect(result).toEqual({ n: 1, list: ['a b', 'c\n'] })
      // Each caller gets its own copy, so mutations are not shared.
      expect(new Set(results).size).toBe(results.length)
      // The result is not cached, so the next call runs.
      expect(await locksmiths[1]!.once(name, () => 'again')).toBe('again')
      expect(await locksmiths[0]!.query({ name })).toEqual({ held: [], pending: [] })
    })

    test('caches the result for keepMs, until forget() is called', async () => {
      const name = uniqueName()
      const [locksmith, other] = [create(), create()]
      expect(await locksmith.forget(name)).toBe(false)
      expect(await locksmith.once(name, { keepMs: 60_000 }, () => undefined)).toBeUndefined()
      expect(await other.once(name, () => 'never')).toBeUndefined()
      expect(await other.tryOnce(name, () => 'never')).toEqual({ ran: false })
      expect(await other.forget(name)).toBe(true)
      expect(await locksmith.forget(name)).toBe(false)
      expect(await other.tryOnce(name, { keepMs: 60_000 }, () => 2)).toEqual({ ran: true, value: 2 })
      expect(await locksmith.once(name, () => 'never')).toBe(2)
    })

    test.each([
      ['a string', (round: number) => `token ${round}`],
      ['an object', (round: number) => ({ at: new Date(round), headers: {} })],
    ])('recomputes only once when many callers forget the same stale result (%s)', async (_what, result) => {
      const name = uniqueName()
      const locksmiths = [create(), create(), create()]
      let runs = 0
      const fn = () => result(runs++)
      const seen = await Promise.all(locksmiths.map((locksmith) => locksmith.once(name, { keepMs: 60_000 }, fn)))
      for (const value of seen) if (typeof value === 'object') Object.assign(value.headers, { changed: 'by its caller' })
      const refresh = async (i: number) => {
        const locksmith = locksmiths[i % locksmiths.length]!
        await locksmith.forget(name, seen[i % locksmiths.length])
        return locksmith.once(name, { keepMs: 60_000 }, fn)
      }
      for (let i = 0; i < 10; i++) expect(await refresh(i)).toEqual(result(1))
      expect(await Promise.all(Array.from({ length: 10 }, (_, i) => refresh(i)))).toEqual(Array(10).fill(result(1)))
      expect(runs).toBe(2)
      // An equal value also matches.
      expect(await locksmiths[0]!.forget(name, result(0))).toBe(false)
      expect(await locksmiths[0]!.forget(name, result(1))).toBe(true)
    })

    test('rejects the running caller with the error and waiters with its message, and does not cache the failure', async () => {
      const name = uniqueName()
      const [locksmith, other] = [create(), create()]
      const failure = Object.assign(new Error('the disk is full'), { retryAfterMs: 1_500 })
      const { fn, end, runs } = createTask(() => {
        throw failure
      })
      const first = getRejection(locksmith.once(name, { keepMs: 60_000 }, fn))
      await until(() => runs() === 1)
      const others = [locksmith, other].map((instance) => getRejection(instance.once(name, fn)))
      await waitForWaiters(locksmith, name, 2)
      expect(await other.tryOnce(name, fn)).toEqual({ ran: false })
      end()
      expect(await first).toBe(failure)
      for (const error of await Promise.all(others)) {
        expect(error).toMatchObject({ code: 'LOCK_ONCE_FAILED', key: name, message: expect.stringContaining('the disk is full') })
      }
      const [local, remote] = await Promise.all(others)
      expect(local.cause).toBe(failure)
      expect(remote.cause).not.toHaveProperty('retryAfterMs')
      expect(runs()).toBe(1)
      expect(await other.once(name, () => 'works')).toBe('works')
    })

    test('releases the lock if the callback throws a value that cannot be converted to a string', async () => {
      const [name, locksmith, thrown] = [uniqueName(), create(), Object.create(null)]
      expect(await getRejection(locksmith.once(name, () => Promise.reject(thrown)))).toBe(thrown)
      expect(await locksmith.tryOnce(name, () => 'works')).toEqual({ ran: true, value: 'works' })
    })

    test("runs the next caller's callback if the lock is lost, and does not share the late result", async () => {
      const name = uniqueName()
      const [locksmith, other] = [create(), create()]
      const late = createTask(() => 'late')
      const first = locksmith.once(name, { keepMs: 60_000 }, late.fn)
      await until(() => late.runs() === 1)
      const second = createTask(() => 'second')
      const others = [other.once(name, second.fn), locksmith.once(name, second.fn)]
      await waitForWaiters(locksmith, name, 2)
      await other.forceRelease(name)
      await until(() => second.runs() === 1)
      late.end()
      expect(await first).toBe('late')
      second.end()
      expect(await Promise.all(others)).toEqual(['second', 'second'])
      expect(second.runs()).toBe(1)
    })

    test.each([
      ['a function', () => () => 1, 'function'],
      ['a client with a circular reference', () => new Client(), 'Client'],
    ])('returns a result that is not serializable (%s) only to its own caller', async (_what, result, reason) => {
      const name = uniqueName()
      const [locksmith, other] = [create(), create()]
      const value = result()
      const warnings = await collectEvents('halocksmith:warning', async () => {
        expect(await locksmith.once(name, { keepMs: 60_000 }, () => value)).toBe(value)
      })
      expect(await getRejection(other.once(name, () => 0))).toMatchObject({
        code: 'LOCK_ONCE_FAILED',
        message: expect.stringContaining(reason),
      })
      expect(warnings).toMatchObject([{ name, code: 'ONCE_RESULT', message: expect.stringContaining(reason) }])
    })

    test.each([
      ['as JSON', () => ({ text: 'x'.repeat(1_048_576) })],
      ['with non-JSON types', () => ({ parts: new Map([['one', randomBytes(2_200_000)]]) })],
    ])("runs each caller's callback in turn if the result is too large (%s)", async (_how, result) => {
      const name = uniqueName()
      const locksmiths = [create(), create()]
      let [running, runs] = [0, 0]
      const fn = async () => {
        runs++
        expect(++running).toBe(1)
        const value = result()
        await new Promise((resolve) => setImmediate(resolve))
        running--
        return value
      }
      await locksmiths[0]!.once(name, { keepMs: 60_000 }, fn)
      for (const value of await Promise.all(locksmiths.flatMap((locksmith) => [locksmith.once(name, fn), locksmith.once(name, fn)]))) {
        expect(Object.keys(value)).toEqual(Object.keys(result()))
      }
      expect(runs).toBe(5)
      // The run still counts as completed.
      expect(await locksmiths[1]!.tryOnce(name, fn)).toEqual({ ran: false })
      const lock = await locksmiths[0]!.acquire(name)
      expect(await getRejection(locksmiths[1]!.once(name, { waitMs: 500 }, fn))).toMatchObject({ code: 'LOCK_TIMEOUT' })
      await lock.release()
    })

    test('shares a result of exactly 1 MiB', async () => {
      const name = uniqueName()
      const [locksmith, other] = [create(), create()]
      // JSON adds two quotes.
      const largest = 'x'.repeat(1_048_574)
      await locksmith.once(name, { keepMs: 60_000 }, () => largest)
      expect((await other.once(name, () => '')) === largest).toBe(true)
    })

    test('honors waitMs and signal', async () => {
      const name = uniqueName()
      const locksmith = create()
      const { fn, end, runs } = createTask(() => 1)
      const first = locksmith.once(name, fn)
      await until(() => runs() === 1)
      expect(await getRejection(locksmith.once(name, { waitMs: 20 }, fn))).toMatchObject({ code: 'LOCK_TIMEOUT' })
      expect(await getRejection(locksmith.once(name, { waitMs: 0 }, fn))).toMatchObject({ code: 'LOCK_TIMEOUT' })
      expect(await getRejection(create().once(name, { waitMs: 20 }, fn))).toMatchObject({ code: 'LOCK_TIMEOUT' })
      const reason = new Error('enough')
      const controller = new AbortController()
      const waiting = getRejection(locksmith.once(name, { signal: controller.signal }, fn))
      controller.abort(reason)
      expect(await waiting).toBe(reason)
      end()
      expect(await first).toBe(1)
    })

    test('is mutually exclusive with acquire() on the same name', async () => {
      const name = uniqueName()
      const [locksmith, other] = [create(), create()]
      const lock = await locksmith.acquire(name)
      const calls = [other.once(name, () => 1), locksmith.once(name, () => 2)]
      await waitForWaiters(locksmith, name, 2)
      expect(await locksmith.tryOnce(name, () => 3)).toEqual({ ran: false })
      await lock.release()
      const [first, second] = await Promise.all(calls)
      expect(first).toBe(second)
    })
  })
})

test('rejects forget(name, seen) without calling a store that cannot compare results', async () => {
  const forgotten: string[] = []
  const legacyStore = new TestStore()
  legacyStore.forget = async (name) => forgotten.push(name) > 0
  const locksmith = createLocksmith({ store: legacyStore })
  const token = await locksmith.once('token', { keepMs: 60_000 }, () => 'secret')
  const error = await getRejection(locksmith.forget('token', token))
  expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'seen' })
  expect(error.message).not.toContain('secret')
  expect(forgotten).toEqual([])
  expect(await locksmith.forget('token')).toBe(true)
})
