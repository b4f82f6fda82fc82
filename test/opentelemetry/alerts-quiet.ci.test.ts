import { describe, expect, test } from 'vitest'
import { type AlertScenario, getFiredAlerts } from '../support/prometheus/alerts.js'
import { usePromtool } from '../support/prometheus/promtool.js'
import type { SimulatedApp, SimulatedHold } from '../support/prometheus/series.js'

/** Evaluates the alert rules on several simulated days of a service, with a long scrape interval. */

const [MINUTE, HOUR, DAY] = [60, 3_600, 86_400]
/** More instances than the number of waiters that triggers an alert. */
const INSTANCES = Array.from({ length: 12 }, (_, i) => `server-${i}`)

/** The server responds, and each lock is renewed after a third of its lease. */
const renewals = (atS: number): [number, number] => [0.002, (atS / MINUTE) % 9]

/** The load follows a daily cycle, from 10 at midnight to 30 at noon. */
const load = (atS: number): number => Math.round(20 - 10 * Math.cos((2 * Math.PI * atS) / DAY))

/** A daily job that starts at a fixed time and takes about `seconds`. */
const daily = (name: string, seconds: number, days: number): SimulatedHold[] =>
  Array.from({ length: days }, (_, day) => ({ name, fromS: day * DAY + HOUR, toS: day * DAY + HOUR + seconds + day * 5 * MINUTE }))

/** A process that a deploy restarts every day. */
const deployed = (days: number, program: SimulatedApp): SimulatedApp[] =>
  Array.from({ length: days }, (_, day) => {
    const [fromS, toS] = [day * DAY + 30 * MINUTE, (day + 1) * DAY + 20 * MINUTE]
    return { ...program, fromS, toS, holds: program.holds?.filter((hold) => hold.fromS >= fromS && hold.fromS < toS) ?? [] }
  })

describe('no alert fires', () => {
  usePromtool()

  const QUIET: Record<string, AlertScenario> = {
    'on a busy day, with a deploy': {
      programs: [0, HOUR, 12 * HOUR].flatMap((fromS, i) =>
        ['a', 'b'].map((instance) => ({
          instance,
          fromS,
          toS: [HOUR - MINUTE, 12 * HOUR - MINUTE, DAY][i] as number,
          perSecond: { hot: 30, 'invoice:*': 2 },
          waiting: { hot: load, 'invoice:*': () => 0 },
          renewals,
        })),
      ),
      atS: DAY,
      everyS: 2 * MINUTE,
    },
    'while one of many processes leads for days': {
      programs: INSTANCES.map((instance, i) => ({
        instance,
        holds: i === 0 ? [{ name: 'mail-leader', fromS: 0 }] : [],
        waiting: { 'mail-leader': () => (i === 0 ? 0 : 1) },
        renewals,
      })),
      atS: 2 * DAY,
    },
    'for jobs of 20 minutes and of five hours, after their first day': {
      programs: INSTANCES.flatMap((instance, i) =>
        deployed(3, {
          instance,
          holds: i === 0 ? ['report', 'stock'].flatMap((name) => daily(name, 20 * MINUTE, 3)).concat(daily('backup', 5 * HOUR, 3)) : [],
          // This lock is also acquired briefly throughout the day.
          perSecond: { stock: 1 },
          waiting: { report: (atS) => (i > 0 && atS % DAY >= HOUR && atS % DAY < HOUR + 20 * MINUTE ? 1 : 0) },
        }),
      ),
      atS: 3 * DAY,
      sinceS: DAY,
    },
  }

  // promtool takes a few milliseconds for each evaluation.
  test.each(Object.entries(QUIET))('%s', { timeout: 180_000 }, (_, testCase) => {
    expect(getFiredAlerts({ everyS: 4 * MINUTE, ...testCase })).toEqual([])
  })
})

describe('an alert keeps firing', () => {
  usePromtool()

  test('when a previously healthy job hangs and its waiters keep growing', () => {
    const holds = [...daily('report', 20 * MINUTE, 1), { name: 'report', fromS: DAY + HOUR }]
    const waiting = { report: (atS: number) => Math.max(0, Math.floor((atS - DAY - HOUR) / MINUTE)) }
    const atS = DAY + 6 * HOUR
    expect(getFiredAlerts({ programs: [{ instance: 'a', holds, waiting }], atS, sinceS: atS - MINUTE, everyS: 4 * MINUTE })).toEqual([
      'LockHeldLong report',
      'LockWaitersGrow report',
    ])
  })
})
