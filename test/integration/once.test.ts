import { randomBytes } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import type { Locksmith } from '../../src/index.js'
import { createLocksmith } from '../../src/index.js'
import { TestStore } from '../../src/testing/index.js'
import { errorOf, eventsOf, useLocksmiths } from '../support/locksmiths.js'
import { useAnsweredWaits } from '../support/real-clocks.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** Work that many ask for and one does. Each locksmith is another process to the others. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
useAnsweredWaits()
const store = new TestStore()

const SERVERS: [string, () => Locksmith][] = [
  ['Redis', () => makeLocksmith()],
  ['memory', () => createLocksmith({ store })],
]

test('a store that can not tell results apart is never asked to forget one', async () => {
  const forgotten: string[] = []
  const older = new TestStore()
  older.forget = async (name) => forgotten.push(name) > 0
  const locksmith = createLocksmith({ store: older })
  const token = await locksmith.once('token', { keepMs: 60_000 }, () => 'secret')
  const error = await errorOf(locksmith.forget('token', token))
  expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'seen' })
  expect(error.message).not.toContain('secret')
  expect(forgotten).toEqual([])
  expect(await locksmith.forget('token')).toBe(true)
})

/** A function that runs until it is told to end. */
function work<T>(result: () => T) {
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
describe.each(SERVERS)('once, with locks in %s', (_, make) => {
  const fresh = () => `job${count++}`
  const waiters = (one: Locksmith, name: string, many: number) =>
    until(async () => (await one.query({ name })).pending.length === many, { what: `${many} wait` })

  test('whoever asks while it runs gets its result, in whatever process', async () => {
    const name = fresh()
    const all = [make(), make(), make()]
    const { fn, end, runs } = work(() => ({ n: 1, list: ['a b', 'c\n'] }))
    const first = all[0]!.once(name, fn)
    await until(() => runs() === 1)
    const calls = all.flatMap((one) => Array.from({ length: 50 }, () => one.once(name, fn)))
    // Of another process the server knows one waiter.
    await waiters(all[0]!, name, 52)
    end()
    const results = await Promise.all([first, ...calls])
    expect(runs()).toBe(1)
    for (const result of results) expect(result).toEqual({ n: 1, list: ['a b', 'c\n'] })
    // Each has its own: what one does to it is not seen by others.
    expect(new Set(results).size).toBe(results.length)
    // It is not kept: the next call runs.
    expect(await all[1]!.once(name, () => 'again')).toBe('again')
    expect(await all[0]!.query({ name })).toEqual({ held: [], pending: [] })
  })

  test('for keepMs, whoever asks gets the result; forget ends that', async () => {
    const name = fresh()
    const [one, another] = [make(), make()]
    expect(await one.forget(name)).toBe(false)
    expect(await one.once(name, { keepMs: 60_000 }, () => undefined)).toBeUndefined()
    expect(await another.once(name, () => 'never')).toBeUndefined()
    expect(await another.tryOnce(name, () => 'never')).toEqual({ ran: false })
    expect(await another.forget(name)).toBe(true)
    expect(await one.forget(name)).toBe(false)
    expect(await another.tryOnce(name, { keepMs: 60_000 }, () => 2)).toEqual({ ran: true, value: 2 })
    expect(await one.once(name, () => 'never')).toBe(2)
  })

  test.each([
    ['a text', (round: number) => `token ${round}`],
    ['an object', (round: number) => ({ at: new Date(round), headers: {} })],
  ])('many find the same result, %s, refused, and forget it: it is made anew once', async (_what, result) => {
    const name = fresh()
    const all = [make(), make(), make()]
    let runs = 0
    const fn = () => result(runs++)
    const seen = await Promise.all(all.map((one) => one.once(name, { keepMs: 60_000 }, fn)))
    for (const one of seen) if (typeof one === 'object') Object.assign(one.headers, { changed: 'by its caller' })
    const again = async (i: number) => {
      const one = all[i % all.length]!
      await one.forget(name, seen[i % all.length])
      return one.once(name, { keepMs: 60_000 }, fn)
    }
    for (let i = 0; i < 10; i++) expect(await again(i)).toEqual(result(1))
    expect(await Promise.all(Array.from({ length: 10 }, (_, i) => again(i)))).toEqual(Array(10).fill(result(1)))
    expect(runs).toBe(2)
    // Also what only equals it.
    expect(await all[0]!.forget(name, result(0))).toBe(false)
    expect(await all[0]!.forget(name, result(1))).toBe(true)
  })

  test('it fails: its caller gets the error, others its message, and later callers run it anew', async () => {
    const name = fresh()
    const [one, another] = [make(), make()]
    const failure = new Error('the disk is full')
    const { fn, end, runs } = work(() => {
      throw failure
    })
    const first = errorOf(one.once(name, { keepMs: 60_000 }, fn))
    await until(() => runs() === 1)
    const others = [one, another].map((each) => errorOf(each.once(name, fn)))
    await waiters(one, name, 2)
    expect(await another.tryOnce(name, fn)).toEqual({ ran: false })
    end()
    expect(await first).toBe(failure)
    for (const error of await Promise.all(others)) {
      expect(error).toMatchObject({ code: 'LOCK_ONCE_FAILED', key: name, message: expect.stringContaining('the disk is full') })
    }
    expect(runs()).toBe(1)
    expect(await another.once(name, () => 'works')).toBe('works')
  })

  test('the lock is lost while it runs: the next caller runs it, and the late result is ignored', async () => {
    const name = fresh()
    const [one, another] = [make(), make()]
    const late = work(() => 'late')
    const first = one.once(name, { keepMs: 60_000 }, late.fn)
    await until(() => late.runs() === 1)
    const second = work(() => 'second')
    const others = [another.once(name, second.fn), one.once(name, second.fn)]
    await waiters(one, name, 2)
    await another.forceRelease(name)
    await until(() => second.runs() === 1)
    late.end()
    expect(await first).toBe('late')
    second.end()
    expect(await Promise.all(others)).toEqual(['second', 'second'])
    expect(second.runs()).toBe(1)
  })

  test.each([
    ['a function', () => () => 1, 'function'],
    ['a client that refers to itself', () => new Client(), 'Client'],
  ])('a result that can not be sent, %s, is still its own caller’s', async (_what, result, reason) => {
    const name = fresh()
    const [one, another] = [make(), make()]
    const value = result()
    const warnings = await eventsOf('halocksmith:warning', async () => {
      expect(await one.once(name, { keepMs: 60_000 }, () => value)).toBe(value)
    })
    expect(await errorOf(another.once(name, () => 0))).toMatchObject({ code: 'LOCK_ONCE_FAILED', message: expect.stringContaining(reason) })
    expect(warnings).toMatchObject([{ name, code: 'ONCE_RESULT', message: expect.stringContaining(reason) }])
  })

  test.each([
    ['as JSON', () => ({ text: 'x'.repeat(1_048_576) })],
    ['with what JSON loses', () => ({ parts: new Map([['one', randomBytes(2_200_000)]]) })],
  ])('a result that is too long %s is made by whoever needs it, one at a time', async (_how, result) => {
    const name = fresh()
    const all = [make(), make()]
    let [running, runs] = [0, 0]
    const fn = async () => {
      runs++
      expect(++running).toBe(1)
      const value = result()
      await new Promise((resolve) => setImmediate(resolve))
      running--
      return value
    }
    await all[0]!.once(name, { keepMs: 60_000 }, fn)
    for (const value of await Promise.all(all.flatMap((one) => [one.once(name, fn), one.once(name, fn)]))) {
      expect(Object.keys(value)).toEqual(Object.keys(result()))
    }
    expect(runs).toBe(5)
    // It was done all the same.
    expect(await all[1]!.tryOnce(name, fn)).toEqual({ ran: false })
    const lock = await all[0]!.acquire(name)
    expect(await errorOf(all[1]!.once(name, { waitMs: 500 }, fn))).toMatchObject({ code: 'LOCK_TIMEOUT' })
    await lock.release()
  })

  test('a result of a MiB, and no byte more, is sent', async () => {
    const name = fresh()
    const [one, another] = [make(), make()]
    // With the quotes of JSON.
    const longest = 'x'.repeat(1_048_574)
    await one.once(name, { keepMs: 60_000 }, () => longest)
    expect((await another.once(name, () => '')) === longest).toBe(true)
  })

  test('waits no longer than it may, and until its signal', async () => {
    const name = fresh()
    const one = make()
    const { fn, end, runs } = work(() => 1)
    const first = one.once(name, fn)
    await until(() => runs() === 1)
    expect(await errorOf(one.once(name, { waitMs: 20 }, fn))).toMatchObject({ code: 'LOCK_TIMEOUT' })
    expect(await errorOf(one.once(name, { waitMs: 0 }, fn))).toMatchObject({ code: 'LOCK_TIMEOUT' })
    expect(await errorOf(make().once(name, { waitMs: 20 }, fn))).toMatchObject({ code: 'LOCK_TIMEOUT' })
    const reason = new Error('enough')
    const controller = new AbortController()
    const waiting = errorOf(one.once(name, { signal: controller.signal }, fn))
    controller.abort(reason)
    expect(await waiting).toBe(reason)
    end()
    expect(await first).toBe(1)
  })

  test('excludes others who lock the name', async () => {
    const name = fresh()
    const [one, another] = [make(), make()]
    const lock = await one.acquire(name)
    const calls = [another.once(name, () => 1), one.once(name, () => 2)]
    await waiters(one, name, 2)
    expect(await one.tryOnce(name, () => 3)).toEqual({ ran: false })
    await lock.release()
    const [first, second] = await Promise.all(calls)
    expect(first).toBe(second)
  })
})
