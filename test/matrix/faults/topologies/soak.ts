/**
 * The same as a history, for hours: what processes and servers have is sampled all the while, and must not grow. Ctrl-C ends it with the
 * verdict so far.
 *
 *   npm run soak -- [topology] [--hours 1] [--minutes 0] [--seed N]
 */

import { parseArgs } from 'node:util'
import type { RedisServer } from '../../../../scripts/redis-server.mjs'
import { killWorkers } from '../../../support/processes/processes.js'
import { TestRedis } from '../../../support/servers/redis.js'
import { growthIn, type Sample } from '../../../support/util/growth.js'
import { seedFrom } from '../../../support/util/random.mjs'
import { heapUsedAfterGc } from '../../../support/util/resources.mjs'
import { topologyNamed } from './all.js'
import type { Crew } from './crew.js'
import { runHistory } from './run.js'
import type { Site } from './topology.js'

const HOUR_MS = 3_600_000
const MINUTE_MS = 60_000
/** Samples are taken each minute; in a short run more often, so that there are enough. */
const SAMPLES = 60
const OFTEN_MS = 5_000
/** Not as fast as possible, as in a history: hours of that would say more of the machine. */
const THINK_MS = [10, 100] as const
/** What comes and goes, by measure. */
const NOISE = { heapMb: 2, memoryMb: 2, timers: 10, sockets: 2, listeners: 2, connections: 4, entries: 100 }

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { hours: { type: 'string' }, minutes: { type: 'string' }, seed: { type: 'string' } },
})

/** Each has a connection of its own, which would grow in number. */
const looks = new WeakMap<RedisServer, TestRedis>()

function lookAt(server: RedisServer): TestRedis {
  const known = looks.get(server) ?? new TestRedis()
  known.server = server
  looks.set(server, known)
  return known
}

/** Of those processes that live as long as the run, of each server that has locks, and of this process. */
async function takeSample(crew: Crew, site: Site): Promise<Sample> {
  const sample: Record<string, number> = { 'runner heapMb': heapUsedAfterGc() / 2 ** 20 }
  for (const contender of crew.elders) {
    for (const [measure, value] of Object.entries(await contender.sample())) sample[`${contender.label} ${measure}`] = value
  }
  for (const [i, server] of (await site.primaries()).entries()) {
    const redis = lookAt(server)
    const info: string = await redis.command('INFO', 'memory')
    sample[`server ${i + 1} memoryMb`] = Number(/^used_memory:(\d+)/m.exec(info)?.[1]) / 2 ** 20
    sample[`server ${i + 1} connections`] = (await redis.clientList()).length
    // A name has a key, and in it an entry for each claim that holds, waits, or was withdrawn.
    sample[`server ${i + 1} entries`] = (await redis.leftovers()).reduce((sum, { fields }) => sum + 1 + fields.length, 0)
  }
  return sample
}

async function soak(): Promise<void> {
  const topology = topologyNamed(positionals[0] ?? 'single')
  const { hours = values.minutes === undefined ? '1' : '0', minutes = '0' } = values
  const forMs = Number(hours) * HOUR_MS + Number(minutes) * MINUTE_MS
  if (!(forMs > 0)) throw new Error('--hours and --minutes are numbers, and not both 0')
  const seed = seedFrom(values.seed)
  const interrupted = new AbortController()
  // The second time it ends at once.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => interrupted.abort())
  console.log(`${topology.name}, for ${forMs / MINUTE_MS} minutes, seed ${seed}; Ctrl-C ends it with the verdict so far`)

  const samples: Sample[] = []
  const began = performance.now()
  let printed = 0
  const beat = async (crew: Crew, site: Site, summary: string) => {
    const sample = await takeSample(crew, site)
    samples.push(sample)
    const minute = Math.floor((performance.now() - began) / MINUTE_MS)
    if (minute === printed) return
    printed = minute
    console.log(`${minute} min: ${summary}\n  ${show(sample)}`)
  }
  const everyMs = Math.min(MINUTE_MS, Math.max(OFTEN_MS, forMs / SAMPLES))
  const { story, wrong, historyFile } = await runHistory(topology, {
    seed,
    forMs,
    thinkMs: THINK_MS,
    signal: interrupted.signal,
    pulse: { everyMs, beat },
  })
  await killWorkers()
  const growth = growthIn(samples, NOISE)
  console.log(`\n${story}\n  at first ${show(samples[0] ?? {})}\n  at last  ${show(samples.at(-1) ?? {})}`)
  const all = [...wrong, ...(growth ?? [])]
  if (growth === undefined) console.log(`  ${samples.length} samples are too few to tell whether something grows`)
  if (all.length === 0) return console.log('  all is well')
  console.log(`  WRONG:\n    ${all.join('\n    ')}`)
  if (historyFile !== undefined) console.log(`  the last part of the history: ${historyFile}`)
  process.exitCode = 1
}

const show = (sample: Sample): string =>
  Object.entries(sample)
    .map(([name, value]) => `${name} ${Number.isInteger(value) ? value : value.toFixed(1)}`)
    .join(', ')

await soak()
