import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { setTimeout as delay } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { LocksmithOptions } from '../../../../src/index.js'
import { checkIntervals, readHoldRecords } from '../../../support/histories/history.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { DEFAULT_HANDOFF } from '../../../support/mode.mjs'
import { useObserver } from '../../../support/observer.js'
import { createTempFile, startCycles } from '../../../support/processes/contention.js'
import { spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { HistoryWriter } from '../../../support/processes/workers/history-writer.mjs'
import { useRedis } from '../../../support/servers/redis.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** Local handoff between the claims of one process delays the claims of other processes only for a bounded time. */

const redis = useRedis()
const observer = useObserver(redis)
const createWithDefaults = useLocksmiths(redis)
const createTestLocksmith = (options?: LocksmithOptions) => createWithDefaults({ ...DEFAULT_HANDOFF, ...options })
useWorkers()

/** Longer than any test, so that only the number of handoffs limits them. */
const NO_TIME_LIMIT_MS = 60_000

const nowNs = () => process.hrtime.bigint()

describe('a claim of another process', () => {
  interface Waits {
    /** Per wait: how often other claims acquired the lock after the server had queued this one. */
    readonly overtaken: number[]
    /** Per wait: the most acquisitions by any single other claim. */
    readonly maxBySingleClaim: number[]
  }

  /** Runs `claims` looping claims in another process, against one claim that this process makes repeatedly. */
  async function contend(options: object, job: { claims: number; workMs: number }, rounds = 12): Promise<Waits> {
    const witnessFile = createTempFile('witness')
    const contender = await spawnLockWorker({ locksmith: { url: redis.url, ...DEFAULT_HANDOFF, ...options } })
    const report = startCycles([contender], () => ({ names: ['n'], forMs: 60_000, witnessFile, ...job }))
    const locksmith = createTestLocksmith(options)
    const witness = new HistoryWriter(witnessFile)
    await until(() => readHoldRecords(witnessFile).length > 100, { description: 'the contending process is running' })
    const waits: { queuedNs: bigint; inNs: bigint }[] = []
    let queuedNs = 0n
    const listener = () => {
      queuedNs = nowNs()
    }
    subscribe('halocksmith:waiting', listener)
    try {
      // Sometimes the lock is free and is granted immediately. Those rounds measure nothing, so more are needed.
      for (let round = 0; waits.length < rounds && round < 50 * rounds; round++) {
        queuedNs = 0n
        const lock = await locksmith.acquire('n', { waitMs: 10_000 })
        const acquiredNs = nowNs()
        const hold = { name: 'n', holder: 'here', fencingToken: lock.fencingToken, permits: 1, exclusive: true }
        witness.enter(hold)
        if (queuedNs > 0n) waits.push({ queuedNs, inNs: acquiredNs })
        witness.leave(hold)
        await lock.release()
        await delay(5)
      }
    } finally {
      unsubscribe('halocksmith:waiting', listener)
      witness.close()
    }
    await contender.stopCycles()
    const [{ lost, failures } = { lost: -1, failures: [] }] = await report
    expect({ lost, failures }).toEqual({ lost: 0, failures: [] })
    const history = readHoldRecords(witnessFile)
    expect(checkIntervals(history, 1)).toMatchObject({ maxPermitsInUse: 1, violations: [] })
    await contender.close()
    await redis.expectOnlyTokens()
    expect(waits).toHaveLength(rounds)
    const entries = history.filter(({ kind, holder }) => kind === 'in' && holder !== 'here')
    const overtakers = waits.map(({ queuedNs: from, inNs: acquiredNs }) => entries.filter(({ atNs }) => atNs > from && atNs < acquiredNs))
    const maxBySingleClaim = overtakers.map((records) => {
      const holders = records.map(({ holder }) => holder)
      return Math.max(0, ...holders.map((holder) => holders.filter((other) => other === holder).length))
    })
    return { overtaken: overtakers.map(({ length }) => length), maxBySingleClaim }
  }

  test('is not overtaken twice by the same claim when local handoff is disabled', async () => {
    const { overtaken, maxBySingleClaim } = await contend({ handOverLimit: 0 }, { claims: 20, workMs: 1 })
    expect(Math.max(...maxBySingleClaim)).toBe(1)
    expect(Math.max(...overtaken)).toBeLessThanOrEqual(20)
  })

  test('is overtaken by at most two shared grants of 16 handoffs each, plus a margin', async () => {
    const handOverLimit = 16
    const { overtaken } = await contend({ handOverLimit, handOverMs: NO_TIME_LIMIT_MS }, { claims: 20, workMs: 1 })
    // The current grant and one grant queued ahead can overtake. The margin covers the notification's delay, which is longer on a busy
    // machine. Without a limit, the count would be ten seconds' worth of acquisitions.
    expect(Math.max(...overtaken)).toBeLessThanOrEqual(2 * (handOverLimit + 1) + 20)
    // Local handoff does continue while the claim waits.
    expect(Math.max(...overtaken)).toBeGreaterThan(handOverLimit / 2)
  })

  test('is overtaken for little more than handOverMs', async () => {
    const { overtaken } = await contend({ handOverLimit: 1_000_000, handOverMs: 50 }, { claims: 20, workMs: 1 })
    expect(Math.max(...overtaken)).toBeGreaterThan(5)
    // The current grant and one queued ahead can overtake, and each hold takes at least 1 ms. Counted, not timed: a stalled process
    // acquires nothing.
    expect(Math.max(...overtaken)).toBeLessThan(200)
  })

  // None of these claims waits as long as a round trip, and the waiting claim has no other claim behind it.
  test.each([2, 3])('is granted although %d claims hand the lock off to each other immediately', async (claims) => {
    const { overtaken } = await contend({}, { claims, workMs: 0 }, 20)
    // The notification takes a few event loop ticks, with 32 handoffs each. Without a limit, there would be hundreds of thousands.
    expect(Math.max(...overtaken)).toBeLessThan(10_000)
  })
})

test('a process killed during local handoff blocks others until its lease expires', async () => {
  const witnessFile = createTempFile('witness')
  const contender = await spawnLockWorker({ locksmith: { url: redis.url, handOverLimit: 1_000_000, handOverMs: NO_TIME_LIMIT_MS } })
  // Without polling, the waiter can only acquire the lock through its request at lease expiry.
  await stopPolling()
  const locksmith = createTestLocksmith()
  // Connect both first, because the following steps are time-critical.
  await Promise.all([locksmith.query({ name: 'n' }), observer.query('n')])
  startCycles([contender], () => ({ names: ['n'], forMs: 60_000, witnessFile, claims: 20, workMs: 1, options: { ttlMs: 4_000 } })).catch(
    () => {},
  )
  await until(() => readHoldRecords(witnessFile).length > 100, { description: 'the contending process is running' })
  const acquiring = locksmith.acquire('n').then((lock) => ({ lock, atNs: nowNs() }))
  await until(async () => (await observer.query('n')).pending.some(({ pid }) => pid === process.pid), {
    description: 'this process is queued',
  })
  const entries = readHoldRecords(witnessFile).length
  // Local handoff continues, but not for long: the lock returns to the server after a third of the lease.
  await until(() => readHoldRecords(witnessFile).length > entries + 10, { description: 'the lock is handed off locally' })
  await contender.process.kill()
  const { notBeforeNs } = await observer.getLeaseExpiry('n', contender.process.pid)
  const { lock, atNs } = await settles(acquiring)
  expect(atNs).toBeGreaterThan(notBeforeNs)
  const tokens = readHoldRecords(witnessFile).map(({ fencingToken }) => fencingToken)
  expect(lock.fencingToken).toBeGreaterThan(Math.max(...tokens))
  await lock.release()
  await redis.expectOnlyTokens()
})
