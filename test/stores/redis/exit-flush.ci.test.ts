import { describe, test } from 'vitest'
import { useLocksmiths } from '../../support/locksmiths.js'
import { EXIT_TIMINGS, useExitScenarios } from '../../support/processes/process-exit.js'
import { useCluster } from '../../support/servers/cluster.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { useRedis } from '../../support/servers/redis.js'

/** A lock released just before `process.exit()` is free immediately, with every client and topology. */

const redis = useRedis()
const { expectFree } = useExitScenarios(redis, useLocksmiths(redis))

const LIBRARIES = ['redis-3', 'redis-4', 'redis-6', 'ioredis-5', 'ioredis-6', '@valkey/valkey-glide']

test.each(LIBRARIES)('with an external %s client', async (library) => {
  for (const when of [...EXIT_TIMINGS, 'after a command of its own']) {
    await expectFree({ url: redis.url }, { REDIS_CLIENT: library, WHEN: when })
  }
})

test('on a quorum', async ({ skip }) => {
  const { nodes } = await startQuorumServers(3, skip)
  for (const when of EXIT_TIMINGS) await expectFree({ nodes }, { WHEN: when })
})

describe('on a Cluster', () => {
  const cluster = useCluster({ nodeTimeoutMs: 60_000 })

  test.each(EXIT_TIMINGS)('when the process exits %s', (when) =>
    expectFree({ nodes: cluster.seeds.map(({ host, port }) => `${host}:${port}`) }, { WHEN: when }),
  )
})
