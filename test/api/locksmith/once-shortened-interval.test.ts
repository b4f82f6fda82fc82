import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { StoreFailure } from '../../../src/store/store.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** A job whose `everyMs` was shortened runs at its new interval, and never twice in one. */

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const DAILY = { everyMs: 24 * HOUR_MS }
const HOURLY = { everyMs: HOUR_MS }
const METHODS = ['once', 'tryOnce'] as const

type Method = (typeof METHODS)[number]
const call = (locksmith: Locksmith, method: Method, options: typeof DAILY, job: () => unknown, name = 'sync'): Promise<unknown> =>
  locksmith[method as 'once'](name, options, job)

describeEachStore(({ create }) => {
  describe.each(METHODS)('%s()', (method) => {
    test('skips the job within the new interval, and runs it after that', async () => {
      const [job, onWarning] = [vi.fn(), vi.fn()]
      const locksmith = create({ onWarning })
      await create().once('sync', DAILY, job)
      await call(locksmith, method, HOURLY, job)
      expect(job).toHaveBeenCalledTimes(1)

      await until(() => call(locksmith, method, { everyMs: 50 }, job).then(() => job.mock.calls.length === 2))
      expect(onWarning).not.toHaveBeenCalled()
    })

    test('keeps a value for one more interval, and says so', async () => {
      const [job, onWarning] = [vi.fn(() => 'done'), vi.fn()]
      await create().once('sync', DAILY, job)
      await call(create({ onWarning }), method, HOURLY, job)
      await until(() => onWarning.mock.calls.length > 0)
      expect(onWarning.mock.calls).toEqual([[{ code: 'ONCE_RESULT', message: expect.stringContaining('it runs every 3600000 ms') }]])
      expect(await create().once('sync', HOURLY, job)).toBe('done')
      expect(job).toHaveBeenCalledTimes(1)

      const locksmith = create({ onWarning() {} })
      await until(() => call(locksmith, method, { everyMs: 50 }, job).then(() => job.mock.calls.length === 2))
    })
  })
})

/** @param changes members of the store to replace, as a custom store may lack them */
function setUp(changes: object = {}) {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const lookUp = vi.spyOn(store, 'getResultTtlMs')
  Object.assign(store, changes)
  const onWarning = vi.fn()
  const fleet = [1, 2, 3].map(() => createLocksmith({ store, onWarning }))
  onTestFinished(async () => void (await Promise.all([...fleet.map((each) => each.close()), clock.advance(5_000)])))

  const originMs = clock.now()
  /** The minutes at which the job has started. */
  const runs: number[] = []
  const tick = async (method: Method, options: typeof DAILY, result?: unknown) => {
    const job = () => {
      runs.push(Math.round((clock.now() - originMs) / MINUTE_MS))
      return result
    }
    await Promise.all(fleet.map((each) => call(each, method, options, job)))
  }
  return { clock, locksmith: fleet[0] as Locksmith, lookUp, onWarning, runs, tick }
}

describe.each(METHODS)('a fleet that calls %s()', (method) => {
  test.each<[string, object, unknown, number[]]>([
    ['from the first tick on', {}, undefined, [0, 300, 360, 420]],
    ['from the second tick on, if it returns a value', {}, 'done', [0, 360, 420]],
    ['from the second tick on, if the store does not tell the remaining time', { getResultTtlMs: undefined }, undefined, [0, 360, 420]],
    [
      'from the second tick on, if the store has no conditional forget()',
      { capabilities: { conditionalForget: false } },
      undefined,
      [0, 360, 420],
    ],
  ])('runs the job %s', async (_, changes, result, expected) => {
    const { clock, runs, tick } = setUp(changes)
    await tick(method, DAILY, result)
    await clock.advance(4 * HOUR_MS)
    for (let hour = 5; hour <= 7; hour++) {
      await clock.advance(HOUR_MS)
      await tick(method, HOURLY, result)
    }
    expect(runs).toEqual(expected)
  })

  test.each([undefined, 'done'])('runs it once an hour while both intervals are in use, with the result %s', async (result) => {
    const { clock, runs, tick } = setUp()
    for (let hour = 0; hour < 4; hour++) {
      const intervals = hour % 2 === 0 ? [DAILY, HOURLY] : [HOURLY, DAILY]
      for (const options of intervals) await tick(method, options, result)
      await clock.advance(HOUR_MS)
    }
    expect(runs).toEqual([0, 60, 120, 180])
  })
})

test('counts from the start of the last run, not from a call that has waited for it', async () => {
  const { clock, locksmith, runs, tick } = setUp()
  const lock = await locksmith.acquire('sync', { ttlMs: 24 * HOUR_MS })
  const delayed = tick('once', DAILY)
  await clock.advance(2 * HOUR_MS)
  await lock.release()
  await delayed
  await tick('once', HOURLY)
  expect(runs).toEqual([120])
})

test.each([
  ['no lookup', undefined, 0],
  ['one lookup per interval and locksmith, if the job returns a value', 'done', 3],
])('an unchanged interval is silent, and costs %s', async (_, result, lookupCount) => {
  const { clock, lookUp, onWarning, tick } = setUp()
  for (const hour of [1, 2]) {
    for (let i = 0; i < 20; i++) await tick('once', HOURLY, result)
    await clock.advance(HOUR_MS)
    expect(lookUp).toHaveBeenCalledTimes(hour * lookupCount)
  }
  expect(onWarning).not.toHaveBeenCalled()
})

test('a job that returns nothing rejects if the age of its last run cannot be read', async () => {
  const { locksmith, lookUp } = setUp()
  await locksmith.once('sync', DAILY, () => {})
  lookUp.mockRejectedValueOnce(new Error('unreachable'))
  await expect(locksmith.once('sync', HOURLY, () => {})).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
})

test('once() waits through an outage that begins while it reads that age', async () => {
  const { clock, locksmith, lookUp } = setUp()
  await locksmith.once('sync', DAILY, () => {})
  await clock.advance(2 * HOUR_MS)
  lookUp.mockRejectedValue(new StoreFailure('unreachable', 'no reply'))
  const running = locksmith.once('sync', HOURLY, () => 'ran')
  await clock.advance(10_000)
  expect(lookUp.mock.calls.length).toBeLessThan(25)

  lookUp.mockRestore()
  await clock.advance(1_000)
  expect(await running).toBe('ran')
})

test('a signal ends the wait for that age', async () => {
  const { locksmith, lookUp } = setUp()
  await locksmith.once('sync', DAILY, () => {})
  const controller = new AbortController()
  lookUp.mockImplementationOnce(async () => {
    controller.abort('canceled')
    return DAILY.everyMs
  })
  await expect(locksmith.once('sync', { ...HOURLY, signal: controller.signal }, () => {})).rejects.toBe('canceled')
})

test('the next call repeats the failed check of a value', async () => {
  const { locksmith, lookUp, onWarning } = setUp()
  await locksmith.once('sync', DAILY, () => 'done')
  lookUp.mockRejectedValueOnce(new Error('unreachable'))
  for (const count of [0, 1, 1]) {
    expect(await locksmith.once('sync', HOURLY, () => 'again')).toBe('done')
    expect(onWarning).toHaveBeenCalledTimes(count)
  }
})

test('a late check does not bring back a value that has been replaced', async () => {
  const { locksmith, lookUp } = setUp()
  await locksmith.once('sync', DAILY, () => 'first')
  lookUp.mockImplementationOnce(async () => {
    await locksmith.forget('sync')
    await locksmith.once('sync', DAILY, () => 'second')
    return DAILY.everyMs
  })
  await locksmith.once('sync', HOURLY, () => 'never')
  expect(await locksmith.once('sync', HOURLY, () => 'never')).toBe('second')
})

test('calls wait for their checks for two seconds, and the checks run concurrently', async () => {
  const { clock, locksmith, lookUp } = setUp()
  const names = ['a', 'b', 'c']
  lookUp.mockReturnValue(new Promise(() => {}))
  for (const name of names) await locksmith.once(name, DAILY, () => 'done')
  const results = Promise.all(names.map((name) => locksmith.once(name, HOURLY, () => 'again')))
  await clock.advance(3_000)
  expect(await results).toEqual(['done', 'done', 'done'])
  expect(lookUp).toHaveBeenCalledTimes(3)
})
