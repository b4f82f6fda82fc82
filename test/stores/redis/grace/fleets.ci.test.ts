import { expect, test } from 'vitest'
import { RedisLossMonitor } from '../../../../src/store/redis/grace/redis-loss-monitor.js'
import { expectConstantCost, expectNoPause, Fleet, LONG_LEASE, startOwnRedis } from '../../../support/grace.js'
import { requireRelease, V3_5_3 } from '../../../support/released.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'

/** The grace record in a large fleet, and in one with processes of the last release. */

test('a lock and a check take as many requests among 30 locksmiths as among 3', async (context) => {
  const server = await startOwnRedis(context)
  const proxy = await TcpProxy.start(server.port)
  await expectConstantCost(context, proxy, `redis://${server.host}:${proxy.port}`, RedisLossMonitor.prototype)
})

test('3.5.3 shares locks, does not list the record, and is not awaited after a flush', async (context) => {
  const server = await startOwnRedis(context)
  const released = requireRelease(V3_5_3, '.').createLocksmith({ url: server.url })
  context.onTestFinished(() => released.close())
  const fleet = new Fleet(context, { url: server.url })
  const current = fleet.create()

  for (const [holder, other] of [
    [released, current],
    [current, released],
  ] as const) {
    // The record's key has the hash tag of this lock.
    const lock = await holder.acquire('0', LONG_LEASE)
    expect(await other.tryAcquire('0')).toBeNull()
    expect((await other.query()).held.map(({ name }) => name)).toEqual(['0'])
    await lock.release()
  }
  expect(await released.query()).toEqual({ held: [], pending: [] })
  await expectNoPause(current)
  expect(fleet.warnings).toEqual([])

  await server.command('FLUSHALL')
  await current.using('k', { waitMs: 15_000 }, () => {})
})
