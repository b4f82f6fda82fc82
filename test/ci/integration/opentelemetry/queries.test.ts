import { beforeAll, describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../../src/index.js'
import { instrumentLocks } from '../../../../src/opentelemetry/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { errorOf } from '../../../support/locksmiths.js'
import { Metrics } from '../../../support/opentelemetry.js'
import { ALERTS } from '../../../support/prometheus/alerts.js'
import { until } from '../../../support/util/until.js'
import { read } from '../../../tidy/tree.js'

/** The dashboard, the alerts, and the tables of docs/monitoring.md have the names that Prometheus gets. */

interface Panel {
  readonly title: string
  readonly targets: readonly { readonly expr: string }[]
}

const page = read('docs/monitoring.md')
const { panels, templating } = JSON.parse(read('examples/grafana/dashboard.json')) as {
  panels: Panel[]
  templating: { list: { name: string; definition?: string }[] }
}
const QUERIES: [where: string, query: string][] = [
  ...panels.flatMap(({ title, targets }) => targets.map(({ expr }): [string, string] => [`panel ${title}`, expr])),
  ...templating.list.flatMap(({ name, definition }): [string, string][] =>
    definition === undefined ? [] : [[`variable ${name}`, definition]],
  ),
  ...[...ALERTS.matchAll(/- (alert|record): (\S+)\n\s+expr: (?:\|\n)?((?:.+\n)+?)(?=\s+(?:for|labels):|\n)/g)].map(
    ([, kind, name, expr]): [string, string] => [`${kind} ${name}`, expr as string],
  ),
]

/** Prometheus itself adds these when it reads the metrics. */
const OF_PROMETHEUS = ['job', 'instance']

/** The metrics of a query, and its labels: in selectors, behind `by`, and in `label_values`. */
function namesIn(query: string): { metrics: string[]; labels: string[] } {
  const text = query.replaceAll('${suffix}', '')
  const lists = [...text.matchAll(/\bby \((.*?)\)|\{(.*?)\}|\blabel_values\(\w+, (\w+)\)/g)].map(
    ([, by, selector, label]) => by ?? selector ?? label,
  )
  const labels = lists.flatMap((list = '') => list.replace(/".*?"/g, '').match(/\w+/g) ?? [])
  // A label has the same beginning.
  return { metrics: (text.match(/\bhalocksmith_\w+/g) ?? []).filter((name) => !labels.includes(name)), labels }
}

let labelsOf: Map<string, Set<string>>
let text: string

beforeAll(async () => {
  const metrics = new Metrics()
  const stop = instrumentLocks({ meterProvider: metrics.provider, nameOf: (name) => name })
  const store = new TestStore()
  const [first, second] = [createLocksmith({ store }), createLocksmith({ store })]
  const lock = await first.acquire('a', { ttlMs: 3_000 })
  await errorOf(second.acquire('a', { waitMs: 10 }))
  await until(async () => (await metrics.sum('halocksmith_renewal_duration_count')) > 0)
  await store.loseLock('a')
  await lock.release()
  text = await metrics.text()
  labelsOf = new Map()
  for (const { metric, labels } of await metrics.samples()) {
    labelsOf.set(metric, new Set([...(labelsOf.get(metric) ?? OF_PROMETHEUS), ...Object.keys(labels)]))
  }
  stop()
  await Promise.all([first.close(), second.close()])
})

const unknownIn = (query: string): string[] => {
  const { metrics, labels } = namesIn(query)
  expect(metrics).not.toEqual([])
  const known = metrics.map((metric) => labelsOf.get(metric))
  return [...metrics.filter((_, i) => known[i] === undefined), ...labels.filter((label) => !known.some((all) => all?.has(label)))]
}

test('there are queries of every kind', () => {
  const kinds = QUERIES.map(([where]) => where.split(' ')[0])
  expect(kinds.filter((kind) => kind === 'alert')).toHaveLength(ALERTS.match(/- alert:/g)?.length ?? 0)
  expect(new Set(kinds)).toEqual(new Set(['panel', 'variable', 'record', 'alert']))
})

test.each(QUERIES)('%s: each metric and label is one that the exporter writes', (_, query) => {
  expect(unknownIn(query)).toEqual([])
})

describe('this test notices', () => {
  test.each([
    ['sum(halocksmith_grant_total)', 'halocksmith_grant_total'],
    ['sum by (lock) (halocksmith_grants_total)', 'lock'],
    ['halocksmith_renewal_age{halocksmith_lock_name="a"}', 'halocksmith_lock_name'],
    ['label_values(halocksmith_grants_total, name)', 'name'],
  ])('%s', (query, wrong) => {
    expect(unknownIn(query)).toEqual([wrong])
  })
})

test('the table of metrics has all of them, with type, unit and attributes', () => {
  const types = Object.fromEntries([...text.matchAll(/^# TYPE (\w+) (\w+)$/gm)].map(([, metric, type]) => [metric, type]))
  const exported = [...text.matchAll(/^# UNIT (halocksmith_\w+) (\S+)$/gm)].map(([, metric = '', unit]) => {
    const samples = [...labelsOf].filter(([name]) => name.replace(/_(bucket|sum)$|(?<=duration)_count$/, '') === metric)
    const labels = new Set(samples.flatMap(([, all]) => [...all]).filter((label) => /^(halocksmith_|error_)/.test(label)))
    return [metric.replace(/_total$/, ''), types[metric], unit, [...labels].sort().join()].join(' ')
  })
  const documented = [...page.matchAll(/^\| `(halocksmith\.[\w.]+)` \| (\w+) \| `(.+?)` \| (.*?) ?\| /gm)].map(
    ([, metric, type, unit, attributes = '']) =>
      [metric, type, unit, (attributes.match(/[\w.]+/g) ?? []).sort().join()].join(' ').replaceAll('.', '_'),
  )
  expect(documented.sort()).toEqual(exported.sort())
  expect(documented).toHaveLength(10)
})
