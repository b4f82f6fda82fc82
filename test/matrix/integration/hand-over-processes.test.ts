import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { setTimeout as delay } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { LocksmithOptions } from '../../../src/index.js'
import { checkIntervals, readHistory } from '../../support/histories/history.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { HANDING_ON } from '../../support/mode.mjs'
import { useObserver } from '../../support/observer.js'
import { cycle, tempFile } from '../../support/processes/contention.js'
import { spawnLockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { Witness } from '../../support/processes/workers/witness.mjs'
import { useRedis } from '../../support/servers/redis.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** While the claims of one process hand a lock on without the server, those of other processes wait for that a little at most. */

const redis = useRedis()
const observer = useObserver(redis)
const makeUsual = useLocksmiths(redis)
const makeLocksmith = (options?: LocksmithOptions) => makeUsual({ ...HANDING_ON, ...options })
useWorkers()

/** Longer than any test: only the number of hand-overs counts. */
const NO_TIME_LIMIT_MS = 60_000

const nowNs = () => process.hrtime.bigint()

describe('a claim of another process', () => {
  interface Waits {
    /** How often others entered after the server had it in its queue. */
    readonly overtaken: number[]
    /** How often one and the same of them did. */
    readonly byOne: number[]
  }

  /** A process with `claims` that loop, and one claim here that comes again and again. */
  async function contend(options: object, job: { claims: number; workMs: number }, rounds = 12): Promise<Waits> {
    const witnessFile = tempFile('witness')
    const crowd = await spawnLockWorker({ locksmith: { url: redis.url, ...HANDING_ON, ...options } })
    const report = cycle([crowd], () => ({ names: ['n'], forMs: 60_000, witnessFile, ...job }))
    const locksmith = makeLocksmith(options)
    const witness = new Witness(witnessFile)
    await until(() => readHistory(witnessFile).length > 100, { what: 'the crowd is at work' })
    const stays: { queuedNs: bigint; inNs: bigint }[] = []
    let queuedNs = 0n
    const listener = () => {
      queuedNs = nowNs()
    }
    subscribe('halocksmith:waiting', listener)
    try {
      // Granted at once, now and then: nobody was there at that moment. Those say nothing, and more are needed.
      for (let round = 0; stays.length < rounds && round < 50 * rounds; round++) {
        queuedNs = 0n
        const lock = await locksmith.acquire('n', { waitMs: 10_000 })
        const inNs = nowNs()
        const stay = { name: 'n', holder: 'here', fencingToken: lock.fencingToken, permits: 1, exclusive: true }
        witness.enter(stay)
        if (queuedNs > 0n) stays.push({ queuedNs, inNs })
        witness.leave(stay)
        await lock.release()
        await delay(5)
      }
    } finally {
      unsubscribe('halocksmith:waiting', listener)
      witness.close()
    }
    await crowd.stopCycles()
    const [{ lost, failures } = { lost: -1, failures: [] }] = await report
    expect({ lost, failures }).toEqual({ lost: 0, failures: [] })
    const history = readHistory(witnessFile)
    expect(checkIntervals(history, 1)).toMatchObject({ maxInside: 1, violations: [] })
    await crowd.close()
    await redis.expectOnlyTokens()
    expect(stays).toHaveLength(rounds)
    const entries = history.filter(({ kind, holder }) => kind === 'in' && holder !== 'here')
    const othersIn = stays.map(({ queuedNs: from, inNs }) => entries.filter(({ atNs }) => atNs > from && atNs < inNs))
    const byOne = othersIn.map((all) => {
      const holders = all.map(({ holder }) => holder)
      return Math.max(0, ...holders.map((holder) => holders.filter((other) => other === holder).length))
    })
    return { overtaken: othersIn.map(({ length }) => length), byOne }
  }

  test('waits for no claim twice if locks are not handed on', async () => {
    const { overtaken, byOne } = await contend({ handOverLimit: 0 }, { claims: 20, workMs: 1 })
    expect(Math.max(...byOne)).toBe(1)
    expect(Math.max(...overtaken)).toBeLessThanOrEqual(20)
  })

  test('is overtaken by no more than two grants with 16 hand-overs each, and a few', async () => {
    const handOverLimit = 16
    const { overtaken } = await contend({ handOverLimit, handOverMs: NO_TIME_LIMIT_MS }, { claims: 20, workMs: 1 })
    // By those under the present grant, and by those under one whose place in the queue is before it. The news takes a moment, and longer on a
    // busy machine; without a limit it would be all that enter in ten seconds.
    expect(Math.max(...overtaken)).toBeLessThanOrEqual(2 * (handOverLimit + 1) + 20)
    // They do go on inside of the process while it waits.
    expect(Math.max(...overtaken)).toBeGreaterThan(handOverLimit / 2)
  })

  test('is overtaken for 50 ms and a little', async () => {
    const { overtaken } = await contend({ handOverLimit: 1_000_000, handOverMs: 50 }, { claims: 20, workMs: 1 })
    expect(Math.max(...overtaken)).toBeGreaterThan(5)
    // Under the present grant and under one whose place is before it, each for 1 ms at least: a count, because who stands still does not enter.
    expect(Math.max(...overtaken)).toBeLessThan(200)
  })

  // Neither of them ever waits for as long as the server's answer takes, nor is there anybody behind the one that waits.
  test.each([2, 3])('has its turn although %d claims hand the lock to each other at once', async (claims) => {
    const { overtaken } = await contend({}, { claims, workMs: 0 }, 20)
    // A few turns of the event loop pass until it is heard of, of 32 each; without a limit it would be hundreds of thousands.
    expect(Math.max(...overtaken)).toBeLessThan(10_000)
  })
})

test('a process that is killed while handing on holds others up until its lease ends', async () => {
  const witnessFile = tempFile('witness')
  const crowd = await spawnLockWorker({ locksmith: { url: redis.url, handOverLimit: 1_000_000, handOverMs: NO_TIME_LIMIT_MS } })
  cycle([crowd], () => ({ names: ['n'], forMs: 60_000, witnessFile, claims: 20, workMs: 1, options: { ttlMs: 4_000 } })).catch(() => {})
  await until(() => readHistory(witnessFile).length > 100, { what: 'the crowd is at work' })
  // So it can only enter by asking when the lease ends.
  await stopPolling()
  const locksmith = makeLocksmith()
  // Both are connected by then: from here on time is short.
  await Promise.all([locksmith.query({ name: 'n' }), observer.look('n')])
  const acquiring = locksmith.acquire('n').then((lock) => ({ lock, atNs: nowNs() }))
  await until(async () => (await observer.look('n')).pending.some(({ pid }) => pid === process.pid), { what: 'it waits' })
  const entries = readHistory(witnessFile).length
  // They go on without it, but not for long: it is the server's turn whenever a third of the lease is over.
  await until(() => readHistory(witnessFile).length > entries + 10, { what: 'the lock is handed on' })
  await crowd.process.kill()
  const { notBeforeNs } = await observer.leaseEnd('n', crowd.process.pid)
  const { lock, atNs } = await settles(acquiring)
  expect(atNs).toBeGreaterThan(notBeforeNs)
  const tokens = readHistory(witnessFile).map(({ fencingToken }) => fencingToken)
  expect(lock.fencingToken).toBeGreaterThan(Math.max(...tokens))
  await lock.release()
  await redis.expectOnlyTokens()
})
