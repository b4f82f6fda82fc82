// Needs every server and an idle machine, because it runs the whole benchmark.

import { execFile } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, inject, test, vi } from 'vitest'
import { findPostgres, NO_POSTGRES } from '../../scripts/servers/postgres-server.mjs'
import { installMongodb } from '../support/servers/record-servers.js'

// Checks that the benchmark runs, not its results. The libraries that it compares against need not be installed.

const root = new URL('../../', import.meta.url)
const WORKLOADS = readdirSync(new URL('bench/workloads', root)).map((file) => file.replace('.mjs', ''))
const NOT_APPLICABLE: Record<string, string[]> = {
  sqlite: ['v2-api', 'clients', 'cpu', 'network', 'occasional', 'polling', 'guarded', 'round-trips', 'statements'],
  postgres: ['v2-api', 'clients', 'polling', 'lockfile', 'crowd', 'first-lock', 'bundle'],
  redis: ['polling', 'guarded', 'lockfile', 'crowd', 'first-lock', 'bundle', 'round-trips', 'statements'],
}
const bench = (...args: string[]) =>
  promisify(execFile)(process.execPath, ['bench/main.mjs', ...args], { cwd: fileURLToPath(root), timeout: 280_000 })

test.concurrent.for(['sqlite', 'postgres', 'redis'])(
  'every workload prints results on %s',
  { timeout: 300_000 },
  async (store, context) => {
    const redis = inject('redisProgram')
    if (store === 'redis' && redis.path === null) context.skip(redis.reason)
    if (store === 'postgres' && findPostgres() === undefined) context.skip(NO_POSTGRES)
    const { stdout } = await bench('--tiny', '--no-fsync', '--store', store)
    const sections = stdout.split('\n## ').slice(1)
    const expected = WORKLOADS.filter((name) => !NOT_APPLICABLE[store]?.includes(name))
    context.expect(sections.map((section) => section.split(' ')[0]).sort()).toEqual(expected.sort())
    // The first row of each table is halocksmith or the baseline, and ends with a number.
    for (const section of sections) context.expect(section).toMatch(/-:\|\n\|.*\d \|$/m)
  },
)

test('prints results on MySQL and MongoDB', { timeout: 400_000 }, async () => {
  vi.stubEnv('PATH', `${process.env.PATH}:${dirname(await installMongodb())}`)
  const { stdout } = await bench('--tiny', '--only', 'latency,throughput,polling,guarded,rate-limit,overload', '--store', 'mysql,mongodb')
  const sections = stdout.split('\n## ').slice(1)
  expect(sections).toHaveLength(12)
  for (const section of sections) expect(section).toMatch(/-:\|\n\|.*\d \|$/m)
})

test('overload runs each of the given number of jobs once', { timeout: 300_000 }, async () => {
  const { stdout } = await bench('--tiny', '--only', 'overload', '--store', 'sqlite', '--jobs', '7', '--limit-seconds', '200')
  expect(stdout.replaceAll(/ +/g, ' ')).toMatch(/^\| 7 \| [^|]+ \| 7 \| 0 \| 0 \| 0 \| 0 \|$/m)
})

test('rejects an unknown workload and lists the valid ones', async () => {
  const failed = await bench('--only', 'everything').catch((error) => error)
  expect(failed).toMatchObject({ code: 2, stderr: expect.stringContaining('workloads: latency, ') })
})
