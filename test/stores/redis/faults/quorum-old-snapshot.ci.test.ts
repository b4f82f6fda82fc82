import { describe, expect, inject, onTestFinished, test } from 'vitest'
import { type RedisServer, startRedis } from '../../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type Locksmith } from '../../../../src/index.js'
import { getRejection } from '../../../support/locksmiths.js'
import { withModeOptions } from '../../../support/mode.mjs'
import { withReservedPort } from '../../../support/servers/ports.js'
import { startProxy } from '../../../support/servers/proxy.js'
import { eventually, until } from '../../../support/util/until.js'

// Q4: one server of a quorum restarts from a snapshot that lacks some of its grants. The holder cannot verify its lock with a majority, so
// the state is 'unknown', and it still relies on the lease.

const KEEPS_DATA = ['--appendonly', 'yes', '--appendfsync', 'always']
const TTL_MS = 30_000

/** Starts three servers and two locksmiths. `middleArgs` decides whether the second server persists every write, or only on SAVE. */
async function startQuorum(middleArgs: readonly string[]): Promise<{ servers: RedisServer[]; holder: Locksmith; other: Locksmith }> {
  const redis = inject('redisProgram')
  if (redis.path === null) throw new Error(redis.reason)
  const servers = await Promise.all(
    [KEEPS_DATA, middleArgs, KEEPS_DATA].map((args) => withReservedPort((port) => startRedis({ port, args, redis }))),
  )
  onTestFinished(async () => void (await Promise.all(servers.map((server) => server.stop()))))
  const nodes = servers.map(({ port }) => port)
  const [holder, other] = [createLocksmith(withModeOptions({ nodes })), createLocksmith(withModeOptions({ nodes }))]
  onTestFinished(async () => void (await Promise.all([holder, other].map((locksmith) => locksmith.close()))))
  for (const locksmith of [holder, other]) await (await locksmith.acquire('before')).release()
  // These locks need only a majority. A server that is killed before its admission would be quarantined, whatever it persists.
  for (const server of servers) await until(() => server.command('HEXISTS', '__halocksmith:voter', 'run'))
  return { servers, holder, other }
}

/** The first two servers grant the lock. Then the second restarts and the first is killed. */
async function acquireThenRestart(middleArgs: readonly string[]) {
  const { servers, holder, other } = await startQuorum(middleArgs)
  const [first, second, third] = servers as [RedisServer, RedisServer, RedisServer]
  if (middleArgs !== KEEPS_DATA) await second.command('SAVE')
  await third.kill()
  const lock = await holder.acquire('k', { ttlMs: TTL_MS, autoExtend: false })
  await second.kill()
  await Promise.all([second.start(), third.start()])
  await first.kill()
  return { lock, other }
}

describe.skipIf(inject('redisProgram').path === null)('a server that restarts', () => {
  test('from an old snapshot does not vote for a lock whose grant it has lost', async () => {
    const { lock, other } = await acquireThenRestart([])
    const error = await getRejection(other.acquire('k', { waitMs: 2_000 }))
    expect(lock.remainingMs).toBeGreaterThan(0)
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    // On a slow machine the servers may have restarted too late for the first error to include NOVOTE.
    await eventually(async () => expect((await getRejection(other.tryAcquire('k'))).message).toContain('NOVOTE'))
  })

  test('from an old snapshot is quarantined for the longest lease, which it learns from its peers', async () => {
    const { servers, other } = await startQuorum([])
    const [first, second, third] = servers as [RedisServer, RedisServer, RedisServer]
    await second.command('SAVE')
    // The holder never reaches the third server.
    const proxy = await startProxy(third)
    proxy.refuse()
    const holder = createLocksmith(withModeOptions({ nodes: [first.port, second.port, proxy.port] }))
    onTestFinished(() => holder.close())
    const lock = await holder.acquire('k', { ttlMs: 60_000, autoExtend: false })
    await second.kill()
    await second.start()
    await first.pause()
    expect(await getRejection(other.acquire('k', { waitMs: 1_500 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    first.resume()
    await until(
      async () => {
        expect(await other.tryAcquire('k').catch(() => null)).toBeNull()
        return (await second.command('HGET', '__halocksmith:voter', 'longest')) === '60000'
      },
      { description: 'the restarted server has learned of the 60 s lease', timeoutMs: 10_000 },
    )
    const [mayVoteAt, [seconds]] = (await Promise.all([
      second.command('HGET', '__halocksmith:voter', 'until'),
      second.command('TIME'),
    ])) as [string, [string]]
    expect(Number(mayVoteAt) - Number(seconds) * 1_000).toBeGreaterThan(35_000)
    expect(lock.remainingMs).toBeGreaterThan(0)
  })

  // After a power failure, such a server has lost its latest grants, and looks the same.
  test.each([
    ['yes', 'everysec'],
    ['no', 'always'],
  ])('with appendonly %s and appendfsync %s does not vote', async (appendonly, appendfsync) => {
    const { other } = await acquireThenRestart(['--appendonly', appendonly, '--appendfsync', appendfsync])
    expect(await getRejection(other.acquire('another', { waitMs: 2_000 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await eventually(async () => expect((await getRejection(other.tryAcquire('another'))).message).toContain('NOVOTE'))
  })

  test('with every write persisted votes immediately', async () => {
    const { lock, other } = await acquireThenRestart(KEEPS_DATA)
    // Once this resolves, the locksmith has reconnected.
    const free = await other.acquire('another', { waitMs: 5_000 })
    expect(await other.tryAcquire('k')).toBeNull()
    expect(lock.remainingMs).toBeGreaterThan(0)
    expect(await free.release()).toEqual({ released: true })
  })
})
