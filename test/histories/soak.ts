/**
 * Soak test: a history run that lasts hours. The resource usage of processes and servers is sampled throughout, and must not grow. Ctrl-C
 * ends the run and prints the verdict so far.
 *
 *   npm run soak -- [topology] [--hours 1] [--minutes 0] [--seed N]
 */

import { parseArgs } from 'node:util'
import type { RedisServer } from '../../scripts/servers/redis-server.mjs'
import { killWorkers } from '../support/processes/processes.js'
import { TestRedis } from '../support/servers/redis.js'
import { findGrowth, type Sample } from '../support/util/growth.js'
import { parseSeed } from '../support/util/random.mjs'
import { heapUsedAfterGc } from '../support/util/resources.mjs'
import { getTopology } from './all.js'
import type { ContenderPool } from './contender-pool.js'
import { runHistory } from './run.js'
import type { Deployment } from './topology.js'

const HOUR_MS = 3_600_000
const MINUTE_MS = 60_000
/** Samples are taken every minute, or more often in a short run so that there are enough. */
const SAMPLES = 60
const MIN_INTERVAL_MS = 5_000
/** Slower than a history run: hours at full speed would mostly measure the machine. */
const THINK_MS = [10, 100] as const
/** The normal fluctuation of each measure. */
const NOISE = { heapMb: 2, memoryMb: 2, timers: 10, sockets: 2, listeners: 2, connections: 4, entries: 100 }

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { hours: { type: 'string' }, minutes: { type: 'string' }, seed: { type: 'string' } },
})

/** One cached client per server. A new client for each sample would make the connection count grow. */
const clients = new WeakMap<RedisServer, TestRedis>()

function getClient(server: RedisServer): TestRedis {
  const client = clients.get(server) ?? new TestRedis()
  client.server = server
  clients.set(server, client)
  return client
}

/** Samples the long-lived processes, each server that stores locks, and this process. */
async function takeSample(pool: ContenderPool, deployment: Deployment): Promise<Sample> {
  const sample: Record<string, number> = { 'runner heapMb': heapUsedAfterGc() / 2 ** 20 }
  for (const contender of pool.longLived) {
    for (const [measure, value] of Object.entries(await contender.sample())) sample[`${contender.label} ${measure}`] = value
  }
  for (const [i, server] of (await deployment.primaries()).entries()) {
    const redis = getClient(server)
    const info: string = await redis.command('INFO', 'memory')
    sample[`server ${i + 1} memoryMb`] = Number(/^used_memory:(\d+)/m.exec(info)?.[1]) / 2 ** 20
    sample[`server ${i + 1} connections`] = (await redis.clientList()).length
    // Each name has one key, with an entry for each holder, waiter and tombstone.
    sample[`server ${i + 1} entries`] = (await redis.leftovers()).reduce((sum, { fields }) => sum + 1 + fields.length, 0)
  }
  return sample
}

async function soak(): Promise<void> {
  const topology = getTopology(positionals[0] ?? 'single')
  const { hours = values.minutes === undefined ? '1' : '0', minutes = '0' } = values
  const durationMs = Number(hours) * HOUR_MS + Number(minutes) * MINUTE_MS
  if (!(durationMs > 0)) throw new Error('--hours and --minutes must be numbers, and must not both be 0')
  const seed = parseSeed(values.seed)
  const interrupted = new AbortController()
  // A second signal terminates the process immediately.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => interrupted.abort())
  console.log(`${topology.name}, for ${durationMs / MINUTE_MS} minutes, seed ${seed}; Ctrl-C ends the run and prints the verdict so far`)

  const samples: Sample[] = []
  const startedMs = performance.now()
  let printedMinute = 0
  const onCheckpoint = async (pool: ContenderPool, deployment: Deployment, summary: string) => {
    const sample = await takeSample(pool, deployment)
    samples.push(sample)
    const minute = Math.floor((performance.now() - startedMs) / MINUTE_MS)
    if (minute === printedMinute) return
    printedMinute = minute
    console.log(`${minute} min: ${summary}\n  ${formatSample(sample)}`)
  }
  const everyMs = Math.min(MINUTE_MS, Math.max(MIN_INTERVAL_MS, durationMs / SAMPLES))
  const { summary, violations, historyFile } = await runHistory(topology, {
    seed,
    durationMs,
    thinkMs: THINK_MS,
    signal: interrupted.signal,
    checkpoint: { everyMs, onCheckpoint },
  })
  await killWorkers()
  const growth = findGrowth(samples, NOISE)
  console.log(`\n${summary}\n  first sample: ${formatSample(samples[0] ?? {})}\n  last sample:  ${formatSample(samples.at(-1) ?? {})}`)
  const failures = [...violations, ...(growth ?? [])]
  if (growth === undefined) console.log(`  ${samples.length} samples are too few to detect growth`)
  if (failures.length === 0) return console.log('  no violations')
  console.log(`  FAILED:\n    ${failures.join('\n    ')}`)
  if (historyFile !== undefined) console.log(`  last part of the history: ${historyFile}`)
  process.exitCode = 1
}

const formatSample = (sample: Sample): string =>
  Object.entries(sample)
    .map(([name, value]) => `${name} ${Number.isInteger(value) ? value : value.toFixed(1)}`)
    .join(', ')

await soak()
