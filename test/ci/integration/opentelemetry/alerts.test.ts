import { describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith } from '../../../../src/index.js'
import { instrumentLocks } from '../../../../src/opentelemetry/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { errorOf } from '../../../support/locksmiths.js'
import { Metrics } from '../../../support/opentelemetry.js'
import { ALERTS, type Case, fired, withUnits } from '../../../support/prometheus/alerts.js'
import { problemOf, usePromtool } from '../../../support/prometheus/promtool.js'
import { until } from '../../../support/util/until.js'
import { read } from '../../../tidy/tree.js'

/** Each alert fires in the case that it exists for. test/matrix has the days on which none does. */

const MINUTE = 60

const CASES: Record<string, [alert: string, Case]> = {
  'the first hold of a lock hangs': [
    'LockHeldLong job',
    { programs: [{ instance: 'a', holds: [{ name: 'job', fromS: 0 }] }], atS: 4 * MINUTE },
  ],
  'a job has ended once, and hangs the second time': [
    'LockHeldLong job',
    {
      programs: [
        {
          instance: 'a',
          holds: [
            { name: 'job', fromS: 0, toS: 20 },
            { name: 'job', fromS: 5 * MINUTE },
          ],
        },
      ],
      atS: 9 * MINUTE,
    },
  ],
  'a busy lock hangs in one of several processes, which was started anew': [
    'LockHeldLong hot',
    {
      programs: [
        { instance: 'a', perSecond: { hot: 5 } },
        { instance: 'b', perSecond: { hot: 5 }, toS: 5 * MINUTE },
        { instance: 'b', fromS: 6 * MINUTE, holds: [{ name: 'hot', fromS: 7 * MINUTE }] },
      ],
      atS: 11 * MINUTE,
    },
  ],
  'a lock hangs again, after a hold that hung and ended with an error': [
    'LockHeldLong job',
    {
      programs: [
        { instance: 'a', holds: [{ name: 'job', fromS: -7_200, toS: 0, error: 'dropped' }] },
        { instance: 'b', fromS: MINUTE, holds: [{ name: 'job', fromS: MINUTE }] },
      ],
      atS: 5 * MINUTE,
    },
  ],
  'many wait for a new lock, in several processes': [
    'LockWaitersGrow new',
    { programs: ['a', 'b', 'c'].map((instance) => ({ instance, waiting: { new: () => 5 } })), atS: 6 * MINUTE },
  ],
  'a lock is lost that the metrics have not shown before': [
    'LockLost a',
    { programs: [{ instance: 'a', fromS: MINUTE, holds: [{ name: 'a', fromS: 0, toS: 31, error: 'LOCK_LOST' }] }], atS: 2 * MINUTE },
  ],
  'a single claim finds no server': ['LockUnavailable', { programs: [{ instance: 'a', unavailable: () => 1 }], atS: MINUTE }],
  'the server answers slowly': ['LockServerSlow', { programs: [{ instance: 'a', renewals: () => [0.8, 5] }], atS: 9 * MINUTE }],
  'the server answers no more': [
    'LockServerSilent',
    { programs: [{ instance: 'a', renewals: (atS) => [0.001, atS === 3 * MINUTE ? 17 : 5] }], atS: 4 * MINUTE },
  ],
}

describe('an alert fires', () => {
  usePromtool()

  test.each(Object.entries(CASES))('if %s', (_, [alert, one]) => {
    expect(fired(one)).toEqual([alert])
  })

  test('of each kind in one of these cases', () => {
    const names = Array.from(ALERTS.matchAll(/- alert: (\w+)/g), ([, name]) => name)
    expect(new Set(Object.values(CASES).map(([alert]) => alert.split(' ')[0]))).toEqual(new Set(names))
  })

  test('by what the exporter writes', async () => {
    const metrics = new Metrics()
    onTestFinished(instrumentLocks({ meterProvider: metrics.provider, nameOf: (name) => name }))
    const [store, gone] = [new TestStore(), new TestStore()]
    const [locksmith, other] = [createLocksmith({ store }), createLocksmith({ store: gone })]
    onTestFinished(async () => void (await Promise.all([locksmith.close({ drainMs: 0 }), other.close({ drainMs: 0 })])))
    await locksmith.acquire('hangs')
    const waiting = Array.from({ length: 12 }, () => errorOf(locksmith.acquire('hangs')))
    const lost = await locksmith.acquire('lost')
    await store.loseLock('lost')
    await lost.release()
    const kept = await other.acquire('kept', { ttlMs: 3_000 })
    await gone.disconnect()
    await errorOf(other.acquire('a', { waitMs: 10 }))
    await until(() => kept.state === 'unknown')

    const atS = 6 * MINUTE
    const series = (await metrics.samples()).map(({ metric, labels, value }) => ({
      series: `${metric}{${Object.entries(labels).map(([label, text]) => `${label}="${text}"`)}}`,
      // Nothing changes any more, but for the time that has passed.
      values: metric.endsWith('_age') && value > 0 ? `${value}+30x12` : `${value}x12`,
    }))
    const all = ['LockHeldLong hangs', 'LockHeldLong kept', 'LockLost lost', 'LockServerSilent', 'LockUnavailable', 'LockWaitersGrow hangs']
    expect(fired({ series, atS })).toEqual(all)
    await locksmith.close({ drainMs: 0 })
    await Promise.all(waiting)
  })

  test('with the names that a Collector makes', () => {
    const rules = read('examples/prometheus/alerts-otlp.yml')
    expect(problemOf('examples/prometheus/alerts-otlp.yml')).toBe('')
    for (const [alert, one] of Object.values(CASES).slice(0, 1)) expect(fired(one, rules, withUnits)).toEqual([alert])
  })
})

test('the page shows the file of alerts, and the other file differs in names of metrics alone', () => {
  expect(read('docs/monitoring.md')).toContain(`\`\`\`yaml\n${ALERTS}\`\`\``)
  expect(read('examples/prometheus/alerts-otlp.yml')).toBe(withUnits(ALERTS))
})
