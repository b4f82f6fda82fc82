/** Generates the series that Prometheus would scrape from applications with a given lock usage. */

import { DURATION_HISTOGRAM_OPTIONS, HOLD_HISTOGRAM_OPTIONS } from '../../../src/opentelemetry/metrics.js'
import type { Series } from './promtool.js'

/** A simulated application. Times are in seconds from the start of the series. */
export interface SimulatedApp {
  readonly instance: string
  /** When the application starts and when it is killed. Defaults: 0 and never. */
  readonly fromS?: number
  readonly toS?: number
  readonly holds?: readonly SimulatedHold[]
  /** Acquisitions per second, by lock name. Each hold lasts 10 ms. */
  readonly perSecond?: Readonly<Record<string, number>>
  /** The number of waiters at a given time, by lock name. */
  readonly waiting?: Readonly<Record<string, (atS: number) => number>>
  /** The number of acquires that have failed with `LOCK_UNAVAILABLE` by a given time. */
  readonly unavailable?: (atS: number) => number
  /** The duration of a renewal, and the age of the last renewal. */
  readonly renewals?: (atS: number) => readonly [tookS: number, ageS: number]
}

export interface SimulatedHold {
  readonly name: string
  readonly fromS: number
  /** Default: the holder hangs forever. */
  readonly toS?: number
  /** The error code with which the hold ended. */
  readonly error?: string
}

type Labels = Readonly<Record<string, string>>

/** One scrape of one application: the value of each series. */
class Scrape {
  readonly values = new Map<string, number>()

  constructor(private readonly instance: string) {}

  add(metric: string, labels: Labels, value: number): void {
    const pairs = Object.entries({ ...labels, instance: this.instance }).map(([label, text]) => `${label}="${text}"`)
    const series = `halocksmith_${metric}{${pairs.join(',')}}`
    this.values.set(series, (this.values.get(series) ?? 0) + value)
  }

  record(metric: string, labels: Labels, seconds: number, count = 1): void {
    const { explicitBucketBoundaries } = (metric === 'hold_duration' ? HOLD_HISTOGRAM_OPTIONS : DURATION_HISTOGRAM_OPTIONS).advice
    for (const le of explicitBucketBoundaries) this.add(`${metric}_bucket`, { ...labels, le: `${le}` }, seconds <= le ? count : 0)
    this.add(`${metric}_bucket`, { ...labels, le: '+Inf' }, count)
    this.add(`${metric}_count`, labels, count)
  }
}

function scrapeAt(program: SimulatedApp, atS: number): Scrape {
  const { instance, fromS = 0, holds = [], perSecond = {}, waiting = {}, renewals, unavailable } = program
  const scrape = new Scrape(instance)
  for (const hold of holds) if (hold.fromS <= atS) addHold(scrape, hold, atS)
  for (const [name, rate] of Object.entries(perSecond)) {
    const [labels, count] = [{ halocksmith_lock_name: name }, Math.round(rate * (atS - fromS))]
    scrape.add('hold_age', labels, atS % 2 === 0 ? 0 : 0.005)
    scrape.add('losses_total', labels, 0)
    scrape.record('wait_duration', labels, 0.2, count)
    scrape.record('hold_duration', labels, 0.01, count)
  }
  for (const [name, count] of Object.entries(waiting)) scrape.add('waiter_count', { halocksmith_lock_name: name }, count(atS))
  const rejected = unavailable?.(atS) ?? 0
  if (rejected > 0) scrape.record('wait_duration', { halocksmith_lock_name: 'a', error_type: 'LOCK_UNAVAILABLE' }, 10, rejected)
  if (renewals !== undefined) {
    const [tookS, ageS] = renewals(atS)
    scrape.add('renewal_age', {}, ageS)
    scrape.record('renewal_duration', {}, tookS, Math.floor((atS - fromS) / 10))
  }
  return scrape
}

function addHold(scrape: Scrape, { name, fromS, toS = Number.POSITIVE_INFINITY, error }: SimulatedHold, atS: number): void {
  const labels = { halocksmith_lock_name: name }
  const isHeld = toS > atS
  scrape.add('hold_age', labels, isHeld ? atS - fromS : 0)
  scrape.add('losses_total', labels, !isHeld && error === 'LOCK_LOST' ? 1 : 0)
  scrape.record('wait_duration', labels, 0.001)
  if (!isHeld) scrape.record('hold_duration', error === undefined ? labels : { ...labels, error_type: error }, toS - fromS)
}

/** Returns all series until `untilS`, sampled every `everyS`. A restarted application continues the series of its `instance`. */
export function generateSeries(programs: readonly SimulatedApp[], everyS: number, untilS: number): Series[] {
  const timesS = Array.from({ length: Math.floor(untilS / everyS) + 1 }, (_, i) => i * everyS)
  const scrapes = timesS.map((atS) => {
    const running = programs.filter(({ fromS = 0, toS = Number.POSITIVE_INFINITY }) => fromS <= atS && atS < toS)
    return new Map(running.flatMap((program) => [...scrapeAt(program, atS).values]))
  })
  const seriesNames = new Set(scrapes.flatMap((scrape) => [...scrape.keys()]))
  return [...seriesNames].map((series) => ({ series, values: scrapes.map((scrape) => scrape.get(series) ?? '_').join(' ') }))
}
