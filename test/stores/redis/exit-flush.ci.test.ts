import { describe, expect, test } from 'vitest'
import { useLocksmiths } from '../../support/locksmiths.js'
import { EXIT_TIMINGS, useExitScenarios } from '../../support/processes/process-exit.js'
import { useWorkers } from '../../support/processes/processes.js'
import { useCluster } from '../../support/servers/cluster.js'
import { startProxy } from '../../support/servers/proxy.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { useRedis } from '../../support/servers/redis.js'
import { settles } from '../../support/util/settles.js'
import { eventually } from '../../support/util/until.js'
import { CI_CLIENTS, createNames, findFreeNames, getWorkerArgs } from './proxies/applications.js'

/** A lock released just before `process.exit()` is free immediately, with every client and topology. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const { expectFree, run } = useExitScenarios(redis, makeLocksmith)
const spawnWorker = useWorkers()

const LIBRARIES = ['redis-3', 'redis-4', 'redis-6', 'ioredis-5', 'ioredis-6', '@valkey/valkey-glide']

test.each(LIBRARIES)('with an external %s client', async (library) => {
  for (const when of [...EXIT_TIMINGS, 'after a command of its own']) {
    await expectFree({ url: redis.url }, { REDIS_CLIENT: library, WHEN: when })
  }
})

describe.each(CI_CLIENTS)('with %s', (id) => {
  /** Starts a process that holds `names`. The result makes it release them and exit in one tick. */
  async function startHolder(names: readonly string[], port: number): Promise<() => Promise<void>> {
    const program = new URL('proxies/exiting-application.mjs', import.meta.url)
    const worker = spawnWorker(program, { ...getWorkerArgs(id, 'default', port), names, ending: 'process.exit()' })
    await worker.next('holding', 20_000)
    return async () => {
      worker.send({ type: 'end' })
      expect(await settles(worker.exited), worker.output).toEqual({ code: 0, signal: null })
    }
  }

  function expectAllFree(names: readonly string[]): Promise<void> {
    const locksmith = makeLocksmith()
    return eventually(async () => expect(await findFreeNames(locksmith, names)).toEqual(names))
  }

  test.each(['cached', 'flushed'])(
    'many locks are free if the server reads nothing until the exit, and the script is %s',
    async (cacheState) => {
      const names = createNames('order')
      const exit = await startHolder(names, redis.port)
      if (cacheState === 'flushed') await redis.command('SCRIPT', 'FLUSH')
      await redis.server.pause()
      await exit().finally(() => redis.server.resume())
      await expectAllFree(names)
    },
  )

  test('a lock is free if the script is no longer cached', async () => {
    const relay = await startProxy(redis)
    const exit = await startHolder(['order'], relay.port)
    await redis.command('SCRIPT', 'FLUSH')
    // An earlier reply could reset the connection before the source has been read.
    relay.holdReplies()
    await exit()
    await expectAllFree(['order'])
  })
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

test('a quorum keeps a lock for its minHoldMs if the process exits right after the release', async ({ skip }) => {
  const { nodes, createLocksmith } = await startQuorumServers(3, skip)
  const env = { LOCKSMITH: JSON.stringify({ nodes }), LOCK: JSON.stringify({ minHoldMs: 3_600_000 }), WHEN: 'at once' }
  await run('releases and exits', env).exited
  await using locksmith = createLocksmith({})
  await eventually(async () => expect((await locksmith.query({ name: 'k' })).held[0]?.expiresInMs).toBeGreaterThan(3_000_000))
})
