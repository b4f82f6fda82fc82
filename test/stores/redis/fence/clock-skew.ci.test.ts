import { afterEach, expect, test } from 'vitest'
import { fence } from '../../../../src/fence/index.js'
import { connectNodeRedis, type RawClient } from '../../../support/clients/libraries.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { useMachineClocks } from '../../../support/processes/machine-clocks.js'
import { useRedis } from '../../../support/servers/redis.js'

/** The server's clock was wrong while a lock was held: later holders can still write, and earlier holders are fenced off. */

const HOUR_MS = 3_600_000
const CLOCK_OFFSETS_MS = { 'a day': 24 * HOUR_MS, 'a year': 365 * 24 * HOUR_MS, 'ten years': 3_650 * 24 * HOUR_MS }

const clocks = useMachineClocks()
const redis = useRedis({ env: clocks.env })
const makeLocksmith = useLocksmiths(redis)
let client: RawClient
afterEach(() => client?.destroy())

test.each(Object.entries(CLOCK_OFFSETS_MS))(
  'fences correctly after the clock was briefly %s ahead, even if the lock is idle for hours',
  async (_, wall) => {
    client = await connectNodeRedis('redis-6', { socket: { port: redis.port, host: '127.0.0.1' } })
    const locksmith = makeLocksmith()
    clocks.set({ wall })
    const early = fence(await locksmith.using('stock', async (lock) => lock.fencingToken), client)
    expect(await early.set('stock', '1')).toBe(true)
    for (const hours of [0, 3, 6]) {
      clocks.set({ wall: hours * HOUR_MS })
      await locksmith.using('stock', async (lock) => expect(await fence(lock, client).set('stock', `${hours}`)).toBe(true))
    }
    expect(await early.set('stock', '1')).toBe(false)
    expect(await redis.command('GET', 'stock')).toBe('6')
  },
)
