import { beforeAll, describe, expect, test } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { instrumentLocks } from '../../src/opentelemetry/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { TestStore } from '../../src/testing/index.js'
import { getRejection } from '../support/locksmiths.js'
import { Metrics } from '../support/opentelemetry.js'
import { ALERTS } from '../support/prometheus/alerts.js'
import { until } from '../support/util/until.js'
import { read } from '../tidy/project-files.js'

/** The Grafana dashboard, the alerts and the tables in docs/monitoring.md use the names that Prometheus receives. */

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

/** Labels that Prometheus adds when it scrapes. */
const SCRAPE_LABELS = ['job', 'instance']

/** Extracts a query's metrics, and its labels from selectors, `by` clauses and `label_values`. */
function extractNames(query: string): { metrics: string[]; labels: string[] } {
  const text = query.replaceAll('${suffix}', '')
  const lists = [...text.matchAll(/\bby \((.*?)\)|\{(.*?)\}|\blabel_values\(\w+, (\w+)\)/g)].map(
    ([, by, selector, label]) => by ?? selector ?? label,
  )
  const labels = lists.flatMap((list = '') => list.replace(/".*?"/g, '').match(/\w+/g) ?? [])
  // One label has the same prefix as the metrics.
  return { metrics: (text.match(/\bhalocksmith_\w+/g) ?? []).filter((name) => !labels.includes(name)), labels }
}

let labelsByMetric: Map<string, Set<string>>
let text: string

beforeAll(async () => {
  const metrics = new Metrics()
  const stop = instrumentLocks({ meterProvider: metrics.provider, nameOf: (name) => name })
  const store = new TestStore()
  const [first, second] = [createLocksmith({ store }), createLocksmith({ store })]
  const lock = await first.acquire('a', { ttlMs: 3_000 })
  await getRejection(second.acquire('a', { waitMs: 10 }))
  await until(async () => (await metrics.sum('halocksmith_renewal_duration_count')) > 0)
  await store.loseLock('a')
  await lock.release()
  const limiter = createRateLimiter(first, 'api', { windowMs: 60_000, maxCalls: 1, concurrency: 1 })
  await limiter.using(async () => {
    await getRejection(limiter.using({ waitMs: 10 }, () => {}))
    // A gauge gets a series only if it is collected while the slot is held.
    await metrics.text()
  })
  text = await metrics.text()
  labelsByMetric = new Map()
  for (const { metric, labels } of await metrics.samples()) {
    labelsByMetric.set(metric, new Set([...(labelsByMetric.get(metric) ?? SCRAPE_LABELS), ...Object.keys(labels)]))
  }
  stop()
  await Promise.all([first.close(), second.close()])
})

const findUnknownNames = (query: string): string[] => {
  const { metrics, labels } = extractNames(query)
  expect(metrics).not.toEqual([])
  const known = metrics.map((metric) => labelsByMetric.get(metric))
  return [
    ...metrics.filter((_, i) => known[i] === undefined),
    ...labels.filter((label) => !known.some((metricLabels) => metricLabels?.has(label))),
  ]
}

test('finds queries of every kind', () => {
  const kinds = QUERIES.map(([where]) => where.split(' ')[0])
  expect(kinds.filter((kind) => kind === 'alert')).toHaveLength(ALERTS.match(/- alert:/g)?.length ?? 0)
  expect(new Set(kinds)).toEqual(new Set(['panel', 'variable', 'record', 'alert']))
})

test.each(QUERIES)('%s: uses only exported metrics and labels', (_, query) => {
  expect(findUnknownNames(query)).toEqual([])
})

describe('the check detects an unknown name in', () => {
  test.each([
    ['sum(halocksmith_grant_total)', 'halocksmith_grant_total'],
    ['sum by (lock) (halocksmith_grants_total)', 'lock'],
    ['halocksmith_renewal_age{halocksmith_lock_name="a"}', 'halocksmith_lock_name'],
    ['label_values(halocksmith_grants_total, name)', 'name'],
  ])('%s', (query, unknownName) => {
    expect(findUnknownNames(query)).toEqual([unknownName])
  })
})

test('the documented table lists every metric with its type, unit and attributes', () => {
  const types = Object.fromEntries([...text.matchAll(/^# TYPE (\w+) (\w+)$/gm)].map(([, metric, type]) => [metric, type]))
  const exported = [...text.matchAll(/^# UNIT (halocksmith_\w+) (\S+)$/gm)].map(([, metric = '', unit]) => {
    const samples = [...labelsByMetric].filter(([name]) => name.replace(/_(bucket|sum)$|(?<=duration)_count$/, '') === metric)
    const labels = new Set(samples.flatMap(([, metricLabels]) => [...metricLabels]).filter((label) => /^(halocksmith_|error_)/.test(label)))
    return [metric.replace(/_total$/, ''), types[metric], unit, [...labels].sort().join()].join(' ')
  })
  const [, exception = '', ofAll = '', ofLocks = ''] =
    /^All metrics except `(.+?)\*` have the attribute `(.+?)`\. Those of locks also have \[`(.+?)`/m.exec(page) ?? []
  const getSharedAttributes = (metric: string): string[] => {
    if (metric.startsWith(exception)) return []
    return metric.startsWith('halocksmith.rate_limit.') ? [ofAll] : [ofAll, ofLocks]
  }
  const documented = [...page.matchAll(/^\| `(halocksmith\.[\w.]+)` \| (\w+) \| `(.+?)` \| (.*?) ?\| /gm)].map(
    ([, metric = '', type, unit, others = '']) => {
      const attributes = [...getSharedAttributes(metric), ...(others.match(/[\w.]+/g) ?? [])]
      return [metric, type, unit, attributes.sort().join()].join(' ').replaceAll('.', '_')
    },
  )
  expect(documented.sort()).toEqual(exported.sort())
  expect(documented).toHaveLength(11)
})
