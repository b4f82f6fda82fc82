import { expect, test } from 'vitest'
import { checkIntervals, type HoldRecord, readHoldRecords } from '../../../support/histories/history.js'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { useObserver } from '../../../support/observer.js'
import { createTempFile, enqueueInOrder, expectNoFailures, startCycles, useWorkerPool } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** Readers and writers in many processes: a continuous stream of one kind does not starve the other. */

const STREAMS = 3
const CLAIMS = 3
const ROUNDS = 5

const redis = useRedis()
const observer = useObserver(redis)
const getWorkers = useWorkerPool(redis, 4)
const getFifoWorkers = useWorkerPool(redis, 3 + STREAMS, NO_HANDOFF)

const reader = { kind: 'read' } as const
const writer = { kind: 'write' } as const

/** The server's time in microseconds, which is comparable to fencing tokens. */
async function serverTimeUs(): Promise<number> {
  const [seconds, micros] = (await redis.command('TIME')) as [string, string]
  return Number(seconds) * 1_000_000 + Number(micros)
}

/** The acquisitions between two points in time, given as fencing tokens or server times. */
const entriesBetween = (history: readonly HoldRecord[], from: number, to: number) =>
  history.filter(({ kind, fencingToken }) => kind === 'in' && fencingToken > from && fencingToken < to)

/** Starts processes that read or write continuously. `stop` resolves to the recorded history. */
async function startStream(recipe: typeof reader | typeof writer, workers: readonly LockWorker[]) {
  const witnessFile = createTempFile('witness')
  const job = { names: ['n'], recipe, claims: CLAIMS, forMs: 60_000, workMs: 2, witnessFile }
  const reports = startCycles(workers, () => job)
  const count = () => readHoldRecords(witnessFile).length
  await until(() => count() > 0, { description: 'the stream has started' })
  const stop = async () => {
    await Promise.all(workers.map((worker) => worker.stopCycles()))
    expectNoFailures(await reports)
    return readHoldRecords(witnessFile)
  }
  return { count, stop }
}

test.each([
  { stream: 'readers', recipe: reader, other: 'writer', otherRecipe: writer },
  { stream: 'writers', recipe: writer, other: 'reader', otherRecipe: reader },
])('a $other acquires the lock before all $stream that request it later', async ({ recipe, otherRecipe }) => {
  const [pin, other, late, ...workers] = getFifoWorkers() as [LockWorker, LockWorker, LockWorker, ...LockWorker[]]
  const stream = await startStream(recipe, workers)
  const rounds: { queuedUs: number; token: number; before: number }[] = []
  for (let round = 0; round < ROUNDS; round++) {
    // A holder of the stream's kind keeps the lock until all claims are queued.
    await pin.acquire({ name: 'n', recipe, handle: 'pin' })
    const pending = other.acquire({ name: 'n', recipe: otherRecipe, handle: 'other' })
    const waiting = await until(
      async () => {
        const waiters = (await observer.query('n')).pending
        return waiters.some(({ pid }) => pid === other.process.pid) && waiters
      },
      { description: 'the claim of the other kind is queued' },
    )
    const queuedUs = await serverTimeUs()
    const before = waiting.findIndex(({ pid }) => pid === other.process.pid)
    const lateLock = late.acquire({ name: 'n', recipe, handle: 'late' })
    await pin.release('pin')
    const { fencingToken } = await pending
    await other.release('other')
    expect((await lateLock).fencingToken).toBeGreaterThan(fencingToken)
    await late.release('late')
    rounds.push({ queuedUs, token: fencingToken, before })
    // The stream continues.
    const seen = stream.count()
    await until(() => stream.count() > seen + STREAMS * CLAIMS, { description: 'the stream has resumed' })
  }
  const history = await stream.stop()
  expect(checkIntervals(history, Number.POSITIVE_INFINITY).violations).toEqual([])
  for (const { queuedUs, token, before } of rounds) expect(entriesBetween(history, queuedUs, token)).toHaveLength(before)
  await Promise.all([observer.waitUntilFree('n'), observer.waitForWaiters('n', 0)])
})

test('readers share the lock, writers are exclusive, and none starves', async () => {
  const workers = getWorkers(4)
  const witnessFile = createTempFile('witness')
  const job = { names: ['n'], claims: 3, cycles: 60, witnessFile }
  expectNoFailures(await startCycles(workers, (i) => ({ ...job, recipe: i % 2 ? writer : reader, workMs: i % 2 ? 0 : 1 })))
  const { entries, maxPermitsInUse, violations } = checkIntervals(readHoldRecords(witnessFile), Number.POSITIVE_INFINITY)
  expect(violations).toEqual([])
  expect(entries).toBe(4 * 60)
  expect(maxPermitsInUse).toBeGreaterThan(1)
  await redis.expectOnlyTokens()
})

test('readers queued behind a writer acquire the lock together', async () => {
  const workers = getWorkers(4)
  const [a, b, c, d] = workers as [LockWorker, LockWorker, LockWorker, LockWorker]
  await a.acquire({ name: 'n', recipe: writer, handle: 'w' })
  const locks = await enqueueInOrder(observer, 'n', [
    { worker: b, recipe: reader },
    { worker: c, recipe: reader },
    { worker: d, recipe: writer, handle: 'w' },
    { worker: a, recipe: reader },
  ])
  await a.release('w')
  expect((await observer.getHolderPids('n')).sort()).toEqual([b.process.pid, c.process.pid].sort())
  for (const [i, worker] of [b, c].entries()) await worker.release((await locks[i]!).handle)
  expect(await observer.getHolderPids('n')).toEqual([d.process.pid])
  await locks[2]
  await d.release('w')
  expect(await observer.getHolderPids('n')).toEqual([a.process.pid])
  await locks[3]
})
