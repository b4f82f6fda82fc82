import { expect, test } from 'vitest'
import { LeaderCandidates, type LeaderChange, STOP_METHODS } from '../../../support/processes/leaders.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { parseSeed, Random } from '../../../support/util/random.mjs'

/**
 * Five processes compete for leadership. They are paused, terminated in every supported way and replaced at random.
 * `HALOCKSMITH_LEAD_MS=60000` runs for a minute.
 */

const redis = useRedis()
useWorkers()

const PROCESSES = 5
const DURATION_MS = Number(process.env.HALOCKSMITH_LEAD_MS ?? 10_000)
const TTL_MS = 3_000
/** On an idle machine, the guaranteed limits are 50 ms after a graceful stop and 250 ms after the lease expires. */
const MAX_SUCCESSION_MS = { stop: 1_000, close: 1_000, kill: TTL_MS + 1_000 }
/** A leader renews three times per lease duration. */
const RENEWALS_PER_SECOND = 3_000 / TTL_MS
/** Commands that one process needs to start, lead and exit. */
const COMMANDS_PER_PROCESS = 10

test(
  'never has two leaders, elects a successor promptly, and sends no unnecessary requests',
  async () => {
    const seed = parseSeed(process.env.HALOCKSMITH_FUZZ_SEED)
    const random = new Random(seed)
    const leaders = new LeaderCandidates(redis, { ttlMs: TTL_MS })
    const successions: LeaderChange[] = []
    let replaced = PROCESSES
    const startMs = performance.now()
    const { calls } = await redis.countCommands(async () => {
      await Promise.all(Array.from({ length: PROCESSES }, () => leaders.start()))
      while (performance.now() - startMs < DURATION_MS) {
        if (random.next() < 0.1) await leaders.pauseLeader()
        const ending = random.pick(STOP_METHODS)
        if (random.next() < 0.7) successions.push(await leaders.replaceLeader(ending))
        else await leaders.stop(random.pick(leaders.labels), ending)
        await leaders.start()
        replaced++
      }
    })
    const seconds = (performance.now() - startMs) / 1_000
    expect(await leaders.close(), `seed ${seed}`).toEqual([])
    const late = successions.filter(
      ({ method: ending, tookMs, stallMs: standstillMs }) => tookMs > MAX_SUCCESSION_MS[ending] + standstillMs,
    )
    expect(late, `seed ${seed}`).toEqual([])
    expect(calls.evalsha, `seed ${seed}`).toBeLessThan((PROCESSES + RENEWALS_PER_SECOND) * seconds + COMMANDS_PER_PROCESS * replaced)
  },
  DURATION_MS + 60_000,
)
