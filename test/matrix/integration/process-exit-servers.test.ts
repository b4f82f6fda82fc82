import { describe, test } from 'vitest'
import { useLocksmiths } from '../../support/locksmiths.js'
import { MOMENTS, useLeaving } from '../../support/processes/leaving.js'
import { useCluster } from '../../support/servers/cluster.js'
import { startIndependents } from '../../support/servers/independents.js'
import { useRedis } from '../../support/servers/redis.js'

/** A lock released just before `process.exit()` is free immediately, with every client and topology. */

const redis = useRedis()
const { expectFree } = useLeaving(redis, useLocksmiths(redis))

const LIBRARIES = ['redis-3', 'redis-4', 'redis-6', 'ioredis-5', 'ioredis-6', '@valkey/valkey-glide']

test.each(LIBRARIES)('with an external %s client', async (library) => {
  for (const when of [...MOMENTS, 'after a command of its own']) {
    await expectFree({ url: redis.url }, { REDIS_CLIENT: library, WHEN: when })
  }
})

test('on a quorum', async ({ skip }) => {
  const { nodes } = await startIndependents(3, skip)
  for (const when of MOMENTS) await expectFree({ nodes }, { WHEN: when })
})

describe('on a Cluster', () => {
  const cluster = useCluster({ nodeTimeoutMs: 60_000 })

  test.each(MOMENTS)('when the process exits %s', (when) =>
    expectFree({ nodes: cluster.seeds.map(({ host, port }) => `${host}:${port}`) }, { WHEN: when }),
  )
})
