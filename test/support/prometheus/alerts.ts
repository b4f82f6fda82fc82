/** Evaluates the example Prometheus alerting rules. */

import { read } from '../../tidy/project-files.js'
import { evaluateQuery, type Series } from './promtool.js'
import { generateSeries, type SimulatedApp } from './series.js'

/** Appends the unit to metric names, as an OpenTelemetry Collector and Prometheus' OTLP endpoint do. */
export const withUnits = (text: string): string => text.replace(/\bhalocksmith_(hold|wait|renewal)_(age|duration)/g, '$&_seconds')

export const ALERTS = read('docs/alerts.yml')

export interface AlertScenario {
  readonly programs?: readonly SimulatedApp[]
  /** Additional series to scrape. */
  readonly series?: readonly Series[]
  /** The end and the start of the time range to check. The start defaults to 0. */
  readonly atS: number
  readonly sinceS?: number
  /** The scrape interval. Default: 30. */
  readonly everyS?: number
}

/** Returns the alerts that fired in the time range, each with its lock name if it has one. */
export function getFiredAlerts(
  { programs = [], series: extraSeries = [], atS, sinceS = 0, everyS = 30 }: AlertScenario,
  rules = ALERTS,
  rename = (text: string) => text,
): string[] {
  const series = [...generateSeries(programs, everyS, atS), ...extraSeries].map((entry) => ({ ...entry, series: rename(entry.series) }))
  const query = `group by (alertname, halocksmith_lock_name) (max_over_time(ALERTS{alertstate="firing"}[${atS - sinceS}s]))`
  const labelSets = evaluateQuery({ rules, series, everyS, query, atS })
  return labelSets.map((labels) => Array.from(labels.matchAll(/"(.*?)"/g), ([, text]) => text).join(' '))
}
