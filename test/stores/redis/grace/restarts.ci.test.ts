import { readdir, stat, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import { WaitTimeouts } from '../../../../src/acquire/wait-timeouts.js'
import halocksmith from '../../../../src/index.js'
import { type Clock, systemClock } from '../../../../src/util/time/clock.js'
import { PERSISTENCE_ARGS } from '../../../support/faults/fixture.js'
import { expectNoPause, expectPause, Fleet, LONG_LEASE, RESTART, SHORT_GRACE_MS, startOwnRedis } from '../../../support/grace.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** One Redis server restarts, or is replaced. */

vi.setConfig({ testTimeout: 120_000 })

/** Each write reaches the file before its reply, but only a sync would save it from a power failure. */
const UNSYNCED_AOF_ARGS = ['--appendonly', 'yes', '--appendfsync', 'no']

/** Restarts the server with the files that it has written so far. */
async function crash(server: RedisServer): Promise<void> {
  await server.kill()
  await server.start()
}

const waitForRecord = (server: RedisServer) => until(() => server.command('HEXISTS', '__halocksmith:{0}:grace', 'record'))

async function findAof({ dir }: RedisServer): Promise<string> {
  const files = await readdir(dir, { recursive: true })
  return join(dir, files.find((file) => file.endsWith('.aof')) as string)
}

describe.concurrent('a lock keeps one holder', () => {
  test('with the default graceMs, when Redis restarts empty', async (context) => {
    const server = await startOwnRedis(context)
    await new Fleet(context, { url: server.url }).expectOneHolder({ cause: () => server.restart(), reason: RESTART })
  })

  test.for(['queue', 'setnx'] as const)('when Redis restarts empty, with the protocol %s', async (protocol, context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url, graceMs: SHORT_GRACE_MS, protocol })
    await fleet.expectOneHolder({ cause: () => server.restart(), reason: RESTART })
  })

  test('when Redis restarts from an older snapshot', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url, graceMs: SHORT_GRACE_MS })
    await fleet.expectOneHolder({ prepare: () => server.command('SAVE'), cause: () => crash(server), reason: RESTART })
  })

  test('when Redis restarts without the end of its AOF', async (context) => {
    const server = await startOwnRedis(context, UNSYNCED_AOF_ARGS)
    const aof = await findAof(server)
    let syncedBytes = 0
    await new Fleet(context, { url: server.url, graceMs: SHORT_GRACE_MS }).expectOneHolder({
      async prepare() {
        syncedBytes = (await stat(aof)).size
      },
      async cause() {
        await server.kill()
        await truncate(aof, syncedBytes)
        await server.start()
      },
      reason: RESTART,
    })
  })

  test('when another server takes the address', async (context) => {
    const [first, second] = [await startOwnRedis(context), await startOwnRedis(context)]
    const proxy = await TcpProxy.listen(first.port)
    context.onTestFinished(() => proxy.close())
    await new Fleet(context, { nodes: [proxy.port], graceMs: SHORT_GRACE_MS }).expectOneHolder({
      async cause() {
        proxy.routeTo(second.port)
        proxy.resetConnections()
      },
      reason: RESTART,
    })
  })

  test('with the v2 API', async (context) => {
    const server = await startOwnRedis(context)
    const proxy = await TcpProxy.listen(server.port)
    const options = { graceMs: SHORT_GRACE_MS, timeout: SHORT_GRACE_MS / 1_000 }
    const [first, second] = [halocksmith({ nodes: [proxy.port], ...options }), halocksmith({ nodes: [server.port], ...options })]
    context.onTestFinished(async () => {
      proxy.close()
      await Promise.all([first.close(), second.close()])
    })
    await (await second('first use'))()

    const { signal } = await first('k')
    proxy.blackHole()
    await server.restart()
    await expectPause(second.locksmith, /restarted or replaced.* ends in [1-4] s/)
    const release = await settles(second('k'))
    expect(signal.aborted).toBe(true)
    await release()
  })
})

describe.concurrent('after a restart', () => {
  test('a new process waits if the snapshot was in use', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    await (await fleet.connect()).close()
    await server.restart({ keepData: true })
    await expectPause(fleet.create(), RESTART)
  })

  test('a new process waits once an idle one has reported that the server is empty', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    await fleet.connect()
    await server.restart()
    await waitForRecord(server)
    await expectPause(fleet.create(), RESTART)
  })

  test('a holder restores a renewal that was lost', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url, graceMs: SHORT_GRACE_MS })
    const lock = await fleet.create().acquire('k', { ttlMs: 60_000, autoExtend: false })
    await server.command('SAVE')
    await lock.extend(LONG_LEASE.ttlMs)
    await crash(server)

    const observer = fleet.create()
    await settles(observer.using('after the grace period', () => {}))
    const { held } = await observer.query({ name: 'k' })
    expect(held[0]?.expiresInMs).toBeGreaterThan(LONG_LEASE.ttlMs / 2)
    expect(lock.state).toBe('held')
  })

  test('a second restart does not end the grace period', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    const locksmith = await fleet.connect()
    for (let count = 0; count < 2; count += 1) {
      await server.restart()
      await waitForRecord(server)
    }
    await expectPause(locksmith, RESTART)
    await expectPause(fleet.create(), RESTART)
  })
})

describe.concurrent('there is no grace period', () => {
  test('after a restart with appendfsync always', async (context) => {
    const server = await startOwnRedis(context, PERSISTENCE_ARGS)
    await new Fleet(context, { url: server.url }).expectLossless(() => crash(server))
  })

  test('after a dropped connection', async (context) => {
    const server = await startOwnRedis(context)
    await new Fleet(context, { url: server.url }).expectLossless(async () => {
      for (const type of ['normal', 'pubsub']) await server.command('CLIENT', 'KILL', 'TYPE', type)
    })
  })

  test('after a deploy', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    const worker = await fleet.spawn()
    await worker.acquire({ name: 'k' })
    await worker.process.kill()
    await expectNoPause(fleet.create())
  })

  test('with graceMs: 0, which also writes no record', async (context) => {
    const server = await startOwnRedis(context)
    const locksmith = await new Fleet(context, { url: server.url, graceMs: 0 }).connect()
    await server.restart()
    await expectNoPause(locksmith)
    expect(await server.command('KEYS', '*:grace')).toEqual([])
  })
})

/** A short wait gives each reply only 250 ms. Until the test ends, only the time for which a new server's grant is withheld counts. */
function countOnlySettlingTime(): void {
  const { arm } = WaitTimeouts.prototype
  const spy = vi.spyOn(WaitTimeouts.prototype, 'arm').mockImplementation(function (this: WaitTimeouts, pending, delayMs) {
    const gate = Reflect.get(this, 'graceGate')
    const { claim, startedAtMs } = pending
    const getSettledAtMs = () => (gate.withheld.has(claim.name) ? gate.findWatch(claim.name).settledAtMs : startedAtMs)
    const clock: Clock = {
      now: () => Math.min(systemClock.now(), Math.max(startedAtMs, getSettledAtMs())),
      after: (...args) => systemClock.after(...args),
    }
    arm.call(Object.create(this, { clock: { value: clock } }), pending, delayMs)
  })
  onTestFinished(() => spy.mockRestore())
}

// This test spies on a prototype, so it is not concurrent.
test.for([0, 20])('a first run on a server that has just started gets its lock, with waitMs: %i', async (waitMs, context) => {
  const server = await startOwnRedis(context)
  const fleet = new Fleet(context, { url: server.url })
  const locksmith = fleet.create()
  await locksmith.query({ name: 'k' })
  countOnlySettlingTime()

  const lock = await (waitMs === 0 ? locksmith.tryAcquire('k') : locksmith.acquire('k', { waitMs }))
  expect(lock?.state).toBe('held')
  expect(fleet.warnings).toEqual([])
})
