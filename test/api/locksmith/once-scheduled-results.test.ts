import { randomBytes } from 'node:crypto'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { StoreFailure } from '../../../src/store/index.js'
import { TestStore } from '../../../src/testing/index.js'
import { getRejection } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'

/** A job with `everyMs` runs once per interval, even if its result cannot be shared. */

const DAILY = { everyMs: 86_400_000 }
const toFailure = (reason: string) => ({ code: 'LOCK_ONCE_FAILED', message: expect.stringContaining(reason) })

describeEachStore(({ create }) => {
  test('a result that is too large: waiting and later callers reject', async () => {
    const job = vi.fn(() => randomBytes(300_000))
    const run = () => create({ onWarning() {} }).once('nightly', DAILY, job)
    const results = await Promise.allSettled([run(), run()])
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
    expect(await getRejection(run())).toMatchObject({ ...toFailure('too large'), key: 'nightly' })
    expect(job).toHaveBeenCalledTimes(1)
  })
})

test('a result that the store rejects: later callers reject', async () => {
  const store = new (class extends TestStore {
    override release(...args: Parameters<TestStore['release']>) {
      return args[2]?.outcome?.text.includes('€') ? Promise.reject(new StoreFailure('refused', 'not LATIN1')) : super.release(...args)
    }
  })()
  const onWarning = vi.fn()
  const locksmith = createLocksmith({ store, onWarning })
  onTestFinished(() => locksmith.close())
  expect(await locksmith.once('nightly', DAILY, () => '5 €')).toBe('5 €')
  expect(onWarning.mock.calls).toEqual([[{ code: 'ONCE_RESULT', message: expect.stringMatching(/LOCK_ONCE_FAILED: not LATIN1/) }]])
  expect(await getRejection(locksmith.once('nightly', DAILY, () => 'again'))).toMatchObject(toFailure('the store rejected it'))
})
