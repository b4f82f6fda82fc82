import { expect, onTestFinished, test, vi } from 'vitest'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** 3.5.3 and the current version share the runs and results of scheduled jobs. */

const DAILY = { everyMs: 86_400_000 }
const HOURLY = { everyMs: 3_600_000 }

describeEachStore(
  (store) => {
    const createOlder = () => {
      const older = requireRelease(V3_5_3, '.').createLocksmith({ url: store.url })
      onTestFinished(() => older.close())
      return older
    }

    test('e9e779b skips a job that the current version has run', async () => {
      const job = vi.fn()
      await store.create().once('sync', DAILY, job)
      expect(await createOlder().once('sync', DAILY, job)).toBeUndefined()
      expect(job).toHaveBeenCalledTimes(1)
    })

    test('a run of e9e779b counts for one more interval, with a warning', async () => {
      const [job, onWarning] = [vi.fn(), vi.fn()]
      const [older, newer] = [createOlder(), store.create({ onWarning })]
      await older.once('sync', DAILY, job)
      await newer.once('sync', HOURLY, job)
      await until(() => onWarning.mock.calls.some(([{ code }]) => code === 'ONCE_RESULT'))
      await older.once('sync', DAILY, job)
      expect(job).toHaveBeenCalledTimes(1)

      await until(() => newer.once('sync', { everyMs: 50 }, job).then(() => job.mock.calls.length === 2))
    })

    test("e9e779b and the current version forget each other's values", async () => {
      const [older, newer] = [createOlder(), store.create()]
      await older.once('sync', DAILY, () => 'old')
      expect(await newer.forget('sync', 'old')).toBe(true)
      await newer.once('sync', DAILY, () => 'new')
      expect(await older.forget('sync', 'new')).toBe(true)
    })

    test('a job that returns a Response does not run again, and both e9e779b and the current version reject', async () => {
      const job = vi.fn(() => new Response('42'))
      const newer = store.create({ onWarning() {} })
      expect(await (await newer.once('sync', DAILY, job)).text()).toBe('42')
      for (const locksmith of [createOlder(), newer]) {
        await expect(locksmith.once('sync', DAILY, job)).rejects.toMatchObject({ code: 'LOCK_ONCE_FAILED' })
      }
      expect(job).toHaveBeenCalledTimes(1)
    })
  },
  ['machine', 'network'],
)
