import { describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { instrumentLocks } from '../../src/opentelemetry/index.js'
import { TestStore } from '../../src/testing/index.js'
import { getRejection } from '../support/locksmiths.js'
import { Metrics } from '../support/opentelemetry.js'
import { ALERTS, type AlertScenario, getFiredAlerts, withUnits } from '../support/prometheus/alerts.js'
import { checkRules, usePromtool } from '../support/prometheus/promtool.js'
import { until } from '../support/util/until.js'
import { read } from '../tidy/project-files.js'

/** Each alert fires in the situation that it is meant for. alerts-quiet.ci.test.ts covers normal workloads, where no alert may fire. */

const MINUTE_S = 60

const CASES: Record<string, [alert: string, AlertScenario]> = {
  'the first hold of a lock hangs': [
    'LockHeldLong job',
    { programs: [{ instance: 'a', holds: [{ name: 'job', fromS: 0 }] }], atS: 4 * MINUTE_S },
  ],
  'a job completes once and hangs on its second run': [
    'LockHeldLong job',
    {
      programs: [
        {
          instance: 'a',
          holds: [
            { name: 'job', fromS: 0, toS: 20 },
            { name: 'job', fromS: 5 * MINUTE_S },
          ],
        },
      ],
      atS: 9 * MINUTE_S,
    },
  ],
  'a busy lock hangs in one of several processes after a restart': [
    'LockHeldLong hot',
    {
      programs: [
        { instance: 'a', perSecond: { hot: 5 } },
        { instance: 'b', perSecond: { hot: 5 }, toS: 5 * MINUTE_S },
        { instance: 'b', fromS: 6 * MINUTE_S, holds: [{ name: 'hot', fromS: 7 * MINUTE_S }] },
      ],
      atS: 11 * MINUTE_S,
    },
  ],
  'a lock hangs again after an earlier hold hung and ended with an error': [
    'LockHeldLong job',
    {
      programs: [
        { instance: 'a', holds: [{ name: 'job', fromS: -7_200, toS: 0, error: 'dropped' }] },
        { instance: 'b', fromS: MINUTE_S, holds: [{ name: 'job', fromS: MINUTE_S }] },
      ],
      atS: 5 * MINUTE_S,
    },
  ],
  'many claims in several processes wait for a new lock': [
    'LockWaitersGrow new',
    { programs: ['a', 'b', 'c'].map((instance) => ({ instance, waiting: { new: () => 5 } })), atS: 6 * MINUTE_S },
  ],
  'a lock without earlier samples is lost': [
    'LockLost a',
    { programs: [{ instance: 'a', fromS: MINUTE_S, holds: [{ name: 'a', fromS: 0, toS: 31, error: 'LOCK_LOST' }] }], atS: 2 * MINUTE_S },
  ],
  'a single claim cannot reach the server': ['LockUnavailable', { programs: [{ instance: 'a', unavailable: () => 1 }], atS: MINUTE_S }],
  'the server responds slowly': ['LockServerSlow', { programs: [{ instance: 'a', renewals: () => [0.8, 5] }], atS: 9 * MINUTE_S }],
  'the server stops responding': [
    'LockServerSilent',
    { programs: [{ instance: 'a', renewals: (atS) => [0.001, atS === 3 * MINUTE_S ? 17 : 5] }], atS: 4 * MINUTE_S },
  ],
}

describe('an alert fires', () => {
  usePromtool()

  test.each(Object.entries(CASES))('if %s', (_, [alert, testCase]) => {
    expect(getFiredAlerts(testCase)).toEqual([alert])
  })

  test('for every rule in at least one of these cases', () => {
    const names = Array.from(ALERTS.matchAll(/- alert: (\w+)/g), ([, name]) => name)
    expect(new Set(Object.values(CASES).map(([alert]) => alert.split(' ')[0]))).toEqual(new Set(names))
  })

  test("on the exporter's real output", async () => {
    const metrics = new Metrics()
    onTestFinished(instrumentLocks({ meterProvider: metrics.provider, nameOf: (name) => name }))
    const [store, unreachableStore] = [new TestStore(), new TestStore()]
    const [locksmith, other] = [createLocksmith({ store }), createLocksmith({ store: unreachableStore })]
    onTestFinished(async () => void (await Promise.all([locksmith.close({ drainMs: 0 }), other.close({ drainMs: 0 })])))
    await locksmith.acquire('hangs')
    const waiting = Array.from({ length: 12 }, () => getRejection(locksmith.acquire('hangs')))
    const lost = await locksmith.acquire('lost')
    await store.loseLock('lost')
    await lost.release()
    const kept = await other.acquire('kept', { ttlMs: 3_000 })
    await unreachableStore.disconnect()
    await getRejection(other.acquire('a', { waitMs: 10 }))
    await until(() => kept.state === 'unknown')

    const atS = 6 * MINUTE_S
    const series = (await metrics.samples()).map(({ metric, labels, value }) => ({
      series: `${metric}{${Object.entries(labels).map(([label, text]) => `${label}="${text}"`)}}`,
      // All values stay constant, except that ages keep growing.
      values: metric.endsWith('_age') && value > 0 ? `${value}+30x12` : `${value}x12`,
    }))
    const expected = [
      'LockHeldLong hangs',
      'LockHeldLong kept',
      'LockLost lost',
      'LockServerSilent',
      'LockUnavailable',
      'LockWaitersGrow hangs',
    ]
    expect(getFiredAlerts({ series, atS })).toEqual(expected)
    await locksmith.close({ drainMs: 0 })
    await Promise.all(waiting)
  })

  test('with the metric names that a Collector produces', () => {
    const rules = read('examples/prometheus/alerts-otlp.yml')
    expect(checkRules('examples/prometheus/alerts-otlp.yml')).toBe('')
    for (const [alert, testCase] of Object.values(CASES).slice(0, 1)) expect(getFiredAlerts(testCase, rules, withUnits)).toEqual([alert])
  })
})

test('the OTLP variant differs only in metric names', () => {
  expect(read('examples/prometheus/alerts-otlp.yml')).toBe(withUnits(ALERTS))
})
