import { execFile } from 'node:child_process'
import { copyFile, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { renewPage } from '../../../bench/harness/page.mjs'
import { whyNoPostgres } from '../../../bench/harness/postgres-server.mjs'

// That the benchmark runs and says what it measured. What it measures is no business of a test: the machine may be busy. The libraries
// that it compares with need not be there.

const WORKLOADS = [
  'latency',
  'network',
  'released',
  'throughput',
  'server-time',
  'one-process',
  'many-processes',
  'semaphore',
  'commands',
  'hand-over',
  'idle-waiters',
  'lead',
  'once',
  'quorum',
  'scale',
  'memory',
  'connections',
  'capacity',
  'cluster',
  'import',
]

/** Of locks on one machine: they run alone with the word `file`. */
const FILE_WORKLOADS = [
  'file-cycle',
  'file-command',
  'file-hand-over',
  'file-contention',
  'file-waiters',
  'file-killed',
  'file-held',
  'file-queue',
  'file-names',
]
/** Of locks in PostgreSQL, by the word `postgres`. */
const POSTGRES_WORKLOADS = [
  'postgres-cycle',
  'postgres-hand-over',
  'postgres-contention',
  'postgres-once',
  'postgres-waiters',
  'postgres-queue',
  'postgres-names',
  'postgres-bloat',
]
const ALL = [...WORKLOADS, 'stores', 'store-capacity', ...FILE_WORKLOADS, ...POSTGRES_WORKLOADS]

/** Of those, the figures are comparisons with other libraries, or there is none. */
const NO_FIGURE_ALONE = [
  ...['network', 'released', 'server-time', 'semaphore', 'cluster', 'stores', 'store-capacity'],
  ...(whyNoPostgres() === undefined ? [] : POSTGRES_WORKLOADS),
]

const root = fileURLToPath(new URL('../../..', import.meta.url))
const bench = (...args: string[]) => promisify(execFile)(process.execPath, ['bench/main.mjs', ...args], { cwd: root })

test('every workload runs, prints its table, and writes its numbers, the chart and the page', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'halocksmith-bench-'))
  try {
    const file = join(folder, 'numbers.json')
    await mkdir(join(folder, 'internals'))
    for (const page of ['performance.md', 'internals/measurements.md']) await copyFile(join(root, 'docs', page), join(folder, page))
    const { stdout } = await bench('--tiny', '--json', file, '--docs', folder)
    const { workloads, machine } = JSON.parse(await readFile(file, 'utf8'))
    expect(machine).toMatchObject({ node: process.versions.node, server: expect.stringMatching(/^(?:redis|valkey)-server \d/) })
    expect(Object.keys(workloads)).toEqual(ALL)
    for (const { figures } of Object.values<{ figures: { what: string; measured: number }[] }>(workloads)) {
      for (const { what, measured } of figures) {
        expect(measured, what).toEqual(expect.any(Number))
        expect(stdout).toContain(`| ${what} `)
      }
    }
    for (const workload of ALL.filter((name) => !NO_FIGURE_ALONE.includes(name))) expect(workloads[workload].figures).not.toEqual([])
    expect(stdout).toMatch(/^\| halocksmith +\|.*\d/m)
    expect(await readFile(join(folder, 'comparison.svg'), 'utf8')).toMatch(/<rect class="bar ours"/)
    expect(await readFile(join(folder, 'performance.md'), 'utf8')).toContain(`Node ${process.versions.node}`)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}, 900_000)

test('a workload that does not exist is refused, with those that do', async () => {
  const failed = await bench('--only', 'everything').catch((error) => error)
  expect(failed).toMatchObject({ code: 2, stderr: expect.stringContaining(`workloads: ${ALL.join(', ')}`) })
})

test('a group runs only workloads of its own', async () => {
  const failed = await bench('file', '--only', 'latency').catch((error) => error)
  expect(failed).toMatchObject({ code: 2, stderr: expect.stringContaining('groups: stores, file, postgres') })
})

test('the numbers of a group renew only what the page has of that group', () => {
  const block = (what: string) => `<!-- bench ${what} -->\n\nold text\n\n<!-- end -->\n`
  const machine = {
    cores: 2,
    cpu: 'some',
    system: 'linux',
    load: 0,
    node: '22.0.0',
    server: 'redis-server 7',
    client: 'some',
    libraries: {},
  }
  const figures = [{ what: 'a cycle', measured: 0.5, limit: 1, unit: '×' }]
  const workloads = { 'file-cycle': { figures, tables: [] } }
  const report = { version: '1.0.0', measuredAt: '2020-01-02T00:00:00Z', group: 'file', machine, workloads }
  const page = renewPage(
    [block('machine'), block('figures: latency'), block('machine: file'), block('figures: file-cycle')].join(''),
    report,
  )
  expect(page.match(/old text/g)).toHaveLength(2)
  expect(page).toMatch(/machine: file -->\n\nMeasured 2020-01-02: 2 cores/)
  expect(page).toMatch(/\| `file-cycle` \| a cycle +\| 0\.500 × +\|/)
})
