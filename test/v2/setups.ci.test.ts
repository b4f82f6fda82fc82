import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, onTestFinished, test } from 'vitest'
import halocksmith, { type HalocksmithOptions, type LockFunction } from '../../src/index.js'
import { CLUSTER_LIBRARIES, configureLibrary, LIBRARIES } from '../support/clients/libraries.js'
import { getRejection, waitForWaiters } from '../support/locksmiths.js'
import { COMMAND_PERMISSIONS } from '../support/servers/acl-rules.js'
import { useCluster } from '../support/servers/cluster.js'
import { startQuorumServers } from '../support/servers/quorum.js'
import { useRedis } from '../support/servers/redis.js'
import { useReplicaSet } from '../support/servers/replicas.js'
import { PROXY_KINDS, useShardingProxy, useShards } from '../support/servers/shards.js'
import { until } from '../support/util/until.js'
import { V2Lock } from '../support/v2/v2-lock.js'

/** The v2 API takes the key of halocksmith 2 wherever a script can reach it, and works without it elsewhere. */

const redis = useRedis()
const V2_KEY = '__halocksmith:a'

function open(options: HalocksmithOptions): LockFunction {
  const lock = halocksmith({ retryTimeout: 10, retries: 2_000, ...options })
  onTestFinished(() => lock.close())
  return lock
}

async function expectExclusion(lock: LockFunction, port: number, key = V2_KEY): Promise<void> {
  const v2Lock = await V2Lock.connect(port, key)
  onTestFinished(() => v2Lock.close())
  const release = await lock('a')
  expect(await v2Lock.tryAcquire()).toBe(false)
  await release()
  expect(await v2Lock.tryAcquire()).toBe(true)
  expect(await lock.locksmith.tryAcquire('a')).toBeNull()
  await v2Lock.release()
}

async function expectHandoff(options: HalocksmithOptions, name = 'a'): Promise<void> {
  const [first, second] = [open(options), open(options)]
  const release = await first(name)
  const waiting = second(name)
  await waitForWaiters(first.locksmith, name)
  await release()
  await (await waiting)()
}

describe('excludes halocksmith 2', () => {
  test.for(LIBRARIES)('with a redisClient of $name', async (library, { skip }) => {
    if (library.skip !== undefined) skip(`not applicable: ${library.skip}`)
    const connected = await library.connect(redis.port)
    onTestFinished(() => connected.dispose().then(() => connected.client.close()))
    await expectExclusion(open({ redisClient: connected.raw }), redis.port)
  })

  test.each([
    ['ioredis 5', 'keyPrefix'],
    ['ioredis 6', 'keyPrefix'],
    ['redis 2', 'prefix'],
    ['redis 3', 'prefix'],
  ])('with a redisClient of %s that has a %s', async (id, option) => {
    const connected = await configureLibrary(id, { [option]: 'app:' }).connect(redis.port)
    onTestFinished(() => connected.dispose())
    await expectExclusion(open({ redisClient: connected.raw }), redis.port, `app:${V2_KEY}`)
  })

  describe('on a primary', () => {
    const replicas = useReplicaSet({ replicas: 1, sentinels: 1, shared: true })

    test('that sentinels report', async () => {
      const { port } = await replicas.set.whenPrimary()
      await expectExclusion(open({ sentinels: replicas.set.sentinelAddresses }), port)
    })
  })
})

test('a process that exits frees its lock for halocksmith 2', async () => {
  const entry = fileURLToPath(new URL('../..', import.meta.url))
  const program = `require(process.argv[1])({ port: ${redis.port} })('a', (error, release) => { release(); process.exit(error ? 1 : 0) })`
  await promisify(execFile)(process.execPath, ['-e', program, entry])
  await until(async () => (await redis.command('EXISTS', V2_KEY)) === 0)
})

describe('still hands a lock off', () => {
  describe('on a Cluster', () => {
    const cluster = useCluster({ shared: true })

    test('by its addresses', () => expectHandoff({ nodes: cluster.seeds }))

    test.for(CLUSTER_LIBRARIES)('with a redisClient of $name', async (library, { skip }) => {
      if (library.skip !== undefined) skip(`not applicable: ${library.skip}`)
      const connected = await library.connect(cluster.seeds)
      onTestFinished(() => connected.dispose().then(() => connected.client.close()))
      await (await open({ redisClient: connected.raw })('a'))()
      expect(() => halocksmith({ redisClient: connected.raw, protocol: 'setnx' })).toThrow('requires a single server')
    })
  })

  describe('behind a sharding proxy', () => {
    const shards = useShards()

    describe.each(PROXY_KINDS)('$name', (kind) => {
      const proxy = useShardingProxy(kind, shards)

      test('and leaves no key of halocksmith 2', async () => {
        await expectHandoff({ nodes: [proxy.port] })
        for (const shard of shards) expect(await shard.keys(V2_KEY)).toEqual([])
      })
    })
  })

  test('on a quorum', async ({ skip }) => {
    await expectHandoff({ nodes: (await startQuorumServers(3, skip)).nodes })
  })
})

test.each(['+set', '+getrange'])('a user without %s gets an error, and both of its remedies work', async (permission) => {
  const permissions = [...COMMAND_PERMISSIONS, '+set'].filter((granted) => granted !== permission)
  await redis.command('ACL', 'SETUSER', 'locks', 'reset', 'on', '>secret', '~__halocksmith:*', '&__halocksmith:*', ...permissions)
  const options = { port: redis.port, username: 'locks', password: 'secret' }

  const error = await getRejection(open(options)('a'))
  expect(error.code).toBe('LOCK_UNAVAILABLE')
  const [, rules = '', protocol] = /Grant the user ([^,]+), .* pass protocol: '(queue)'/.exec(error.message) ?? []

  await (await open({ ...options, protocol: protocol as 'queue' })('a'))()
  await redis.command('ACL', 'SETUSER', 'locks', ...rules.split(' '))
  await expectExclusion(open(options), redis.port)
})
