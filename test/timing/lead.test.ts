import { expect, test } from 'vitest'
import { ENDINGS, Leaders, type Succession } from '../support/processes/leaders.js'
import { useWorkers } from '../support/processes/processes.js'
import { useRedis } from '../support/servers/redis.js'
import { Random, seedFrom } from '../support/util/random.mjs'

/**
 * Five processes want to lead, and they are paused and end in all ways at random, and others take their place.
 * `HALOCKSMITH_LEAD_MS=60000` does it for a minute.
 */

const redis = useRedis()
useWorkers()

const PROCESSES = 5
const FOR_MS = Number(process.env.HALOCKSMITH_LEAD_MS ?? 10_000)
const TTL_MS = 3_000
/** Promised are 50 ms after a clean stop and 250 ms after a lease's end, on a machine that has nothing else to do. */
const LATE_MS = { stop: 1_000, close: 1_000, kill: TTL_MS + 1_000 }
/** A leader renews its lease three times in its length. */
const RENEWALS_PER_SECOND = 3_000 / TTL_MS
/** Those of a process that comes, leads and goes. */
const COMMANDS_EACH = 10

test(
  'there is never more than one leader, soon another one, and nobody asks in vain',
  async () => {
    const seed = seedFrom(process.env.HALOCKSMITH_FUZZ_SEED)
    const random = new Random(seed)
    const leaders = new Leaders(redis, { ttlMs: TTL_MS })
    const successions: Succession[] = []
    let replaced = PROCESSES
    const startMs = performance.now()
    const { calls } = await redis.countCommands(async () => {
      await Promise.all(Array.from({ length: PROCESSES }, () => leaders.start()))
      while (performance.now() - startMs < FOR_MS) {
        if (random.next() < 0.1) await leaders.pause()
        const ending = random.pick(ENDINGS)
        if (random.next() < 0.7) successions.push(await leaders.succeed(ending))
        else await leaders.end(random.pick(leaders.labels), ending)
        await leaders.start()
        replaced++
      }
    })
    const seconds = (performance.now() - startMs) / 1_000
    expect(await leaders.close(), `seed ${seed}`).toEqual([])
    const late = successions.filter(({ ending, tookMs, standstillMs }) => tookMs > LATE_MS[ending] + standstillMs)
    expect(late, `seed ${seed}`).toEqual([])
    expect(calls.evalsha, `seed ${seed}`).toBeLessThan((PROCESSES + RENEWALS_PER_SECOND) * seconds + COMMANDS_EACH * replaced)
  },
  FOR_MS + 60_000,
)
