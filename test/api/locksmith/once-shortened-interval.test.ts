import { expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith, type LockWarning } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { describeEachStore } from '../../support/stores.js'

/** A job warns if the result of a run with a longer interval makes it skip its ticks. */

const DAILY = { everyMs: 86_400_000 }
const HOURLY = { everyMs: 3_600_000 }

describeEachStore(({ create }) => {
  test.each(['once', 'tryOnce'] as const)('%s() warns and names forget(), but does not run the job', async (method) => {
    const job = vi.fn()
    await create().once('sync', DAILY, job)
    const warning = await new Promise<LockWarning>((resolve, reject) => {
      const locksmith = create({ onWarning: (each) => each.code === 'JOB_SKIPPED' && resolve(each) })
      const run: (name: string, options: typeof DAILY, fn: () => void) => Promise<unknown> = locksmith[method].bind(locksmith)
      run('sync', DAILY, job)
        .then(() => run('sync', HOURLY, job))
        .catch(reject)
    })
    expect(warning.message).toMatch(/everyMs is 3600000.*forget\("sync"\)/)
    expect(job).toHaveBeenCalledTimes(1)
  })
})

function setUp() {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const onWarning = vi.fn()
  const locksmith = createLocksmith({ store, onWarning })
  onTestFinished(async () => void (await Promise.all([locksmith.close(), clock.advance(5_000)])))
  const run = (options: typeof DAILY, name = 'sync') => locksmith.once(name, options, () => 'done')
  return { clock, onWarning, run, lookUp: vi.spyOn(store, 'getResultTtlMs') }
}

test('an unchanged interval is silent, and costs one lookup per interval', async () => {
  const { clock, onWarning, run, lookUp } = setUp()
  for (const hour of [1, 2]) {
    for (let i = 0; i < 20; i++) await run(HOURLY)
    await clock.advance(HOURLY.everyMs)
    expect(lookUp).toHaveBeenCalledTimes(hour)
  }
  expect(onWarning).not.toHaveBeenCalled()
})

test('repeats a failed lookup in the next interval, and warns only once', async () => {
  const { clock, onWarning, run, lookUp } = setUp()
  lookUp.mockRejectedValueOnce(new Error('unreachable'))
  await run(DAILY)
  for (const count of [0, 1, 1]) {
    await run(HOURLY)
    await clock.advance(HOURLY.everyMs)
    expect(onWarning).toHaveBeenCalledTimes(count)
  }
})

test('calls do not wait for the lookup, and only one is in flight', async () => {
  const { run, lookUp } = setUp()
  lookUp.mockReturnValue(new Promise(() => {}))
  for (const name of ['a', 'b', 'c']) for (const options of [DAILY, HOURLY]) expect(await run(options, name)).toBe('done')
  expect(lookUp).toHaveBeenCalledTimes(1)
})
