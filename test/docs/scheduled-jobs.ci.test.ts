// Checks "Local time and late retries" of docs/scheduled-jobs.md. Its job runs with Croner, on two instances and with fake timers.

import { createRequire } from 'node:module'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { locatePackage } from '../package/project.js'
import { getGuideBlock, getGuideExample } from '../support/guides.js'

const DAY_MS = 86_400_000
const code = getGuideExample('scheduled-jobs', 'Local time and late retries', { "import { Cron } from 'croner'": '' })

// The first run installs the package.
beforeAll(() => locatePackage('croner'), 600_000)

/** Starts both instances at this date and time in UTC. */
async function startInstances(date: string, time = '12:00') {
  const { Cron } = createRequire(await locatePackage('croner'))('croner')
  vi.useFakeTimers({ now: new Date(`${date}T${time}:00Z`) })
  const store = new TestStore()
  const sendReport = vi.fn()
  const logError = vi.fn()
  const instances = [1, 2].map(() => {
    const scope = { Cron, locksmith: createLocksmith({ store }), sendReport, console: { error: logError } }
    return new Function(...Object.keys(scope), `${code}\nreturn { locksmith, task, runReport }`)(...Object.values(scope))
  })
  onTestFinished(async () => {
    for (const { task } of instances) task.stop()
    await Promise.all([...instances.map(({ locksmith }) => locksmith.close()), vi.advanceTimersByTimeAsync(5_000)])
    vi.useRealTimers()
  })
  return { sendReport, logError, runReport: instances[0].runReport }
}

test.for([
  ['is skipped', '2030-03-29', ['2030-03-30', '2030-03-31', '2030-04-01']],
  ['occurs twice', '2030-10-25', ['2030-10-26', '2030-10-27', '2030-10-28']],
] as const)('the job runs once on a day when 02:00 %s', async ([, start, dates]) => {
  const { sendReport, logError } = await startInstances(start)
  await vi.advanceTimersByTimeAsync(3 * DAY_MS)
  expect(sendReport.mock.calls.flat()).toEqual(dates)
  expect(logError).not.toHaveBeenCalled()
})

test.for([
  [2, 'runs'],
  [3, 'is skipped'],
] as const)('with everyMs, after a call that is %i hours late, the job of the next day %s', async ([lateHours, outcome]) => {
  const clock = new FakeClock()
  const locksmith = createLocksmith({ store: new TestStore({ clock }) })
  onTestFinished(async () => void (await Promise.all([locksmith.close(), clock.advance(5_000)])))
  const nextJob = vi.fn()
  await locksmith.once('report', { everyMs: DAY_MS }, () => {})
  await clock.advance(DAY_MS - lateHours * 3_600_000)
  await locksmith.once('report', { everyMs: DAY_MS }, nextJob)
  expect(nextJob).toHaveBeenCalledTimes(outcome === 'runs' ? 1 : 0)
})

test('a late retry does not affect the next run', async () => {
  const { sendReport, logError, runReport } = await startInstances('2030-05-01')
  const error = new Error('not now')
  sendReport.mockRejectedValue(error)
  await vi.advanceTimersByTimeAsync(DAY_MS)
  expect(logError).toHaveBeenCalledWith(error)
  sendReport.mockReset()
  await Promise.all([runReport('2030-05-02'), vi.advanceTimersByTimeAsync(DAY_MS)])
  expect(sendReport.mock.calls.flat()).toEqual(['2030-05-02', '2030-05-03'])
})

test('the other instance takes over from a run that hangs', async () => {
  const { sendReport } = await startInstances('2030-05-01', '23:59')
  sendReport.mockReturnValueOnce(new Promise(() => {}))
  await vi.advanceTimersByTimeAsync(65 * 60_000)
  expect(sendReport.mock.calls.flat()).toEqual(['2030-05-02', '2030-05-02'])
})

test('a job that is named after its scheduled time runs once in each interval, however late or early its calls are', async () => {
  vi.useFakeTimers({ now: new Date('2030-05-01T11:59:58Z') })
  const locksmith = createLocksmith({ store: new TestStore() })
  onTestFinished(async () => {
    await Promise.all([locksmith.close(), vi.advanceTimersByTimeAsync(5_000)])
    vi.useRealTimers()
  })
  const job = vi.fn()
  const example = getGuideBlock('scheduled-jobs', 'Local time and late retries', 'js', 1)
  const runCleanup = new Function('locksmith', 'deleteExpiredSessions', `${example}\nreturn runCleanup`)(locksmith, job)

  const runCounts: number[] = []
  for (const time of ['11:59:58', '12:00:01', '12:08:00', '12:09:30', '12:10:00']) {
    await vi.advanceTimersByTimeAsync(Date.parse(`2030-05-01T${time}Z`) - Date.now())
    await runCleanup()
    runCounts.push(job.mock.calls.length)
  }
  expect(runCounts).toEqual([1, 1, 2, 2, 3])
})
