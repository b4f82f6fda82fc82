import { describe, expect, inject, onTestFinished, test } from 'vitest'
import { type RedisServer, startRedis } from '../../../scripts/redis-server.mjs'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { errorOf } from '../../support/locksmiths.js'
import { inMode } from '../../support/mode.mjs'
import { onOwnPort } from '../../support/servers/ports.js'
import { startProxy } from '../../support/servers/proxy.js'
import { eventually, until } from '../../support/util/until.js'

/** Q4: one of several servers is restarted with what it had on disk, which is not all that it had granted. */

const KEEPS_DATA = ['--appendonly', 'yes', '--appendfsync', 'always']
const TTL_MS = 30_000

/** Three servers, of which the one in the middle writes to disk when it is told to, or always; and two processes that lock on them. */
async function quorum(middle: readonly string[]): Promise<{ servers: RedisServer[]; holder: Locksmith; other: Locksmith }> {
  const redis = inject('redisProgram')
  if (redis.path === null) throw new Error(redis.reason)
  const servers = await Promise.all([KEEPS_DATA, middle, KEEPS_DATA].map((args) => onOwnPort((port) => startRedis({ port, args, redis }))))
  onTestFinished(async () => void (await Promise.all(servers.map((server) => server.stop()))))
  const nodes = servers.map(({ port }) => port)
  const [holder, other] = [createLocksmith(inMode({ nodes })), createLocksmith(inMode({ nodes }))]
  onTestFinished(async () => void (await Promise.all([holder, other].map((one) => one.close()))))
  for (const one of [holder, other]) await (await one.acquire('before')).release()
  return { servers, holder, other }
}

/** It was granted by the first two; then the first is gone, and the second comes back. */
async function heldByOneThatRestarts(middle: readonly string[]) {
  const { servers, holder, other } = await quorum(middle)
  const [first, second, third] = servers as [RedisServer, RedisServer, RedisServer]
  if (middle !== KEEPS_DATA) await second.command('SAVE')
  await third.kill()
  const lock = await holder.acquire('k', { ttlMs: TTL_MS, autoExtend: false })
  await second.kill()
  await Promise.all([second.start(), third.start()])
  await first.kill()
  return { lock, other }
}

describe.skipIf(inject('redisProgram').path === null)('a server comes back', () => {
  test('with an old snapshot: it does not help to grant again what it has forgotten', async () => {
    const { lock, other } = await heldByOneThatRestarts([])
    const error = await errorOf(other.acquire('k', { waitMs: 2_000 }))
    expect(lock.state).toBe('held')
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    // On a slow machine the servers may have come back too late to say so.
    await eventually(async () => expect((await errorOf(other.tryAcquire('k'))).message).toContain('NOVOTE'))
  })

  test('with an old snapshot: it sits out as long as the longest lease, which others have to tell', async () => {
    const { servers, other } = await quorum([])
    const [first, second, third] = servers as [RedisServer, RedisServer, RedisServer]
    await second.command('SAVE')
    // The third never hears of the holder.
    const proxy = await startProxy(third)
    proxy.refuse()
    const holder = createLocksmith(inMode({ nodes: [first.port, second.port, proxy.port] }))
    onTestFinished(() => holder.close())
    const lock = await holder.acquire('k', { ttlMs: 60_000, autoExtend: false })
    await second.kill()
    await second.start()
    await first.pause()
    expect(await errorOf(other.acquire('k', { waitMs: 1_500 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    first.resume()
    await until(
      async () => {
        expect(await other.tryAcquire('k').catch(() => null)).toBeNull()
        return (await second.command('HGET', '__halocksmith:voter', 'longest')) === '60000'
      },
      { what: 'it knows of leases of a minute', timeoutMs: 10_000 },
    )
    const [mayVoteAt, [seconds]] = (await Promise.all([
      second.command('HGET', '__halocksmith:voter', 'until'),
      second.command('TIME'),
    ])) as [string, [string]]
    expect(Number(mayVoteAt) - Number(seconds) * 1_000).toBeGreaterThan(35_000)
    expect(lock.state).toBe('held')
  })

  test('with all that it had, as each write was on disk: it votes at once', async () => {
    const { lock, other } = await heldByOneThatRestarts(KEEPS_DATA)
    // By then its connections are there again.
    const free = await other.acquire('another', { waitMs: 5_000 })
    expect(await other.tryAcquire('k')).toBeNull()
    expect(lock.state).toBe('held')
    expect(await free.release()).toEqual({ released: true })
  })
})
