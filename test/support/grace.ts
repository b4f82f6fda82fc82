/** The locksmiths and processes of a test of the grace period, and the checks that all stores share. Tests may run concurrently. */

import { expect, inject, type TestContext, vi } from 'vitest'
import { type RedisServer, type StartOptions, startRedis } from '../../scripts/servers/redis-server.mjs'
import { createLocksmith, type HeldLock, type Locksmith, type LocksmithOptions } from '../../src/index.js'
import type { LossMonitor } from '../../src/store/loss-monitor.js'
import type { LockWarning } from '../../src/warnings.js'
import { withModeOptions } from './mode.mjs'
import { type LockWorker, spawnLockWorker } from './processes/lock-worker.js'
import { withReservedPort } from './servers/ports.js'
import type { TcpProxy } from './servers/tcp-proxy.js'
import { HANG_MS, settles } from './util/settles.js'
import { eventually, until } from './util/until.js'

export const SHORT_GRACE_MS = 4_000
/** No test lasts until its first renewal. */
export const LONG_LEASE = { ttlMs: 600_000 } as const

/** How messages name each cause. */
export const RESTART = /restarted or replaced/
export const FAILOVER = /failed over/
export const RESTORE = /restored from older data/

/** A way to lose the grants that are made between its two steps. */
export interface Loss {
  /** Takes a snapshot, or stops the replication. */
  prepare?(): Promise<unknown>
  cause(): Promise<unknown>
  /** The reason that a refusal must give. Absent after a flush, where a request waits for the answers and is not refused. */
  readonly reason?: RegExp
  /** Two locks on the affected server. */
  readonly names?: readonly [string, string]
}

/** Everything that it creates is closed when the test ends, in reverse order. */
export class Fleet {
  /** The warnings of all its locksmiths. */
  readonly warnings: LockWarning[] = []

  constructor(
    private readonly context: TestContext,
    private readonly options: LocksmithOptions,
  ) {}

  create(options: LocksmithOptions = {}): Locksmith {
    const onWarning = (warning: LockWarning) => this.warnings.push(warning)
    const locksmith = createLocksmith(withModeOptions({ ...this.options, onWarning, ...options }))
    this.context.onTestFinished(() => locksmith.close())
    return locksmith
  }

  /** Creates a locksmith that has used the server of this lock, and so remembers it. */
  async connect(options?: LocksmithOptions, name = 'first use'): Promise<Locksmith> {
    const locksmith = this.create(options)
    await settles(locksmith.using(name, () => {}))
    return locksmith
  }

  async spawn(options: LocksmithOptions = {}): Promise<LockWorker> {
    const worker = await spawnLockWorker({ locksmith: { ...this.options, ...options } })
    this.context.onTestFinished(async () => void (await worker.process.kill()))
    return worker
  }

  getWarnings(code: string): string[] {
    return this.warnings.filter((warning) => warning.code === code).map(({ message }) => message)
  }

  /**
   * Loses two locks, and asserts that neither gets a second holder too early. One has a long lease, so its holder must be told. The other
   * belongs to a stopped process, so its lease must end.
   */
  async expectOneHolder({ prepare, cause, reason, names: [toldName, stoppedName] = ['told', 'stopped'] }: Loss): Promise<void> {
    const graceMs = this.options.graceMs ?? 30_000
    const worker = await this.spawn()
    await worker.release((await worker.acquire({ name: stoppedName })).handle)
    const [holder, contender] = [await this.connect({}, toldName), await this.connect({}, toldName)]

    await prepare?.()
    const told = await holder.acquire(toldName, LONG_LEASE)
    const stopped = await worker.acquire({ name: stoppedName, options: { ttlMs: graceMs, autoExtend: false } })
    await worker.process.pause()
    await cause()

    if (reason !== undefined) await expectPause(contender, reason, toldName)
    const waitMs = graceMs + HANG_MS
    const [wasTold, startedAtNs] = await Promise.all([
      contender.using(toldName, { waitMs }, () => told.signal.aborted),
      contender.using(stoppedName, { waitMs }, () => process.hrtime.bigint()),
    ])
    expect(wasTold, 'the holder of the long lease was told first').toBe(true)
    expect(Number(startedAtNs - stopped.atNs) / 1e6, 'the lease of the stopped process ended first').toBeGreaterThan(stopped.remainingMs)
  }

  /** Asserts that a lock survives an event, and that neither a locksmith that has seen it nor a new one has to wait. */
  async expectLossless(cause: () => Promise<unknown>, [keptName, freeName]: readonly [string, string] = ['kept', 'free']): Promise<void> {
    const [holder, contender] = [await this.connect({}, freeName), await this.connect({}, freeName)]
    const kept = await holder.acquire(keptName, LONG_LEASE)
    await cause()

    for (const locksmith of [contender, holder, this.create()]) await expectNoPause(locksmith, freeName)
    expect(await tryWhenConnected(contender, keptName)).toBeNull()
    expect(await kept.release()).toEqual({ released: true })
    expect(this.getWarnings('GRACE_PERIOD')).toEqual([])
  }
}

/** Resolves to the outcome of the first `tryAcquire()` that does not fail because of an outage. */
export function tryWhenConnected(locksmith: Locksmith, name: string): Promise<HeldLock | Error | null> {
  const attempt = async () => {
    const outcome = await locksmith.tryAcquire(name).catch((error: Error & { code: string }) => error)
    const isOutage = outcome instanceof Error && outcome.code === 'LOCK_UNAVAILABLE' && !outcome.message.includes('grace period')
    if (isOutage) throw outcome
    return outcome
  }
  return eventually(attempt, { description: 'the store answers', timeoutMs: HANG_MS, intervalMs: 50 })
}

export async function expectPause(locksmith: Locksmith, reason: RegExp, name = 'free'): Promise<void> {
  // A grant that another locksmith has withheld keeps the lock busy until it is canceled.
  const outcome = await until(() => tryWhenConnected(locksmith, name), { description: 'the lock is not busy', intervalMs: 50 })
  expect(outcome instanceof Error ? outcome.message : 'the lock was granted').toMatch(reason)
}

/** The locksmith should have the default `graceMs`, so that a pause could not have ended by now. */
export async function expectNoPause(locksmith: Locksmith, name = 'free'): Promise<void> {
  const outcome = await tryWhenConnected(locksmith, name)
  if (outcome instanceof Error) throw outcome
  expect(await outcome?.release()).toEqual({ released: true })
}

/** Skips the test if Redis is not installed. */
export function requireRedis(context: TestContext): NonNullable<StartOptions['redis']> {
  const program = inject('redisProgram')
  return program.path === null ? context.skip(program.reason) : program
}

/** Starts a server that is stopped when the test ends. */
export async function startOwnRedis(context: TestContext, args: readonly string[] = []): Promise<RedisServer> {
  const redis = requireRedis(context)
  const server = await withReservedPort((port) => startRedis({ port, args, redis }))
  context.onTestFinished(() => server.stop())
  return server
}

/** Ends the replication for good. The replica can still be promoted. */
export async function cutOffReplica(replica: RedisServer): Promise<void> {
  await replica.command('CONFIG', 'SET', 'masteruser', 'nobody')
  await replica.command('CONFIG', 'SET', 'masterauth', 'wrong')
  await replica.command('CLIENT', 'KILL', 'TYPE', 'master')
}

/**
 * Asserts that a lock and a check take as many round trips among 30 locksmiths as among 3, and a lock as many as without a grace period.
 * It spies on a prototype, so the test must not be concurrent.
 *
 * @param url leads through the proxy
 */
export async function expectConstantCost(context: TestContext, proxy: TcpProxy, url: string, prototype: LossMonitor): Promise<void> {
  // No routine check is due during the test.
  const fleet = new Fleet(context, { url, graceMs: 3_600_000 })
  const spy = vi.spyOn(prototype, 'check')
  context.onTestFinished(() => spy.mockRestore())

  // Other traffic, such as a new connection or a cleanup, can only add to a count.
  const countRoundTrips = async (work: () => Promise<unknown>) => {
    const counts: number[] = []
    while (counts.length < 10) {
      const before = proxy.roundTripCount
      await work()
      counts.push(proxy.roundTripCount - before)
    }
    return Math.min(...counts)
  }
  const countPerLock = (locksmith: Locksmith) => countRoundTrips(() => locksmith.using('measured', () => {}))

  const members: Locksmith[] = []
  const measure = async (size: number) => {
    while (members.length < size) members.push(await fleet.connect())
    const monitor = spy.mock.contexts.at(-1) as LossMonitor
    const [server, firstCheck] = spy.mock.lastCall as Parameters<LossMonitor['check']>
    const report = await monitor.check(server, firstCheck)
    const check = { ...firstCheck, remembered: report?.record, verifiedStamp: report?.stamp, isRoutine: true }
    return {
      perLock: await countPerLock(members.at(-1) as Locksmith),
      perCheck: await countRoundTrips(() => monitor.check(server, check)),
      recordBytes: JSON.stringify(report?.record).length,
    }
  }

  const small = await measure(3)
  expect(small).toMatchObject({ perLock: await countPerLock(await fleet.connect({ graceMs: 0 })), perCheck: 1 })
  expect(await measure(30)).toEqual(small)
}
