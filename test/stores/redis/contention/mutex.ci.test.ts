import { expect, test } from 'vitest'
import { checkIntervals, readHoldRecords } from '../../../support/histories/history.js'
import { jainIndex } from '../../../support/histories/statistics.js'
import { expectedServerWaiters } from '../../../support/mode.mjs'
import { useObserver } from '../../../support/observer.js'
import {
  countContendedAcquisitions,
  createTempFile,
  expectNoFailures,
  spawnLockWorkers,
  startCycles,
} from '../../../support/processes/contention.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'

/** Many processes, each with several claims, contend for one name at full speed. The history is checked independently of Redis. */

const PROCESSES = 8
const CLAIMS = 4
const CYCLES = 5_000

const redis = useRedis()
const observer = useObserver(redis)
useWorkers()

// The test takes about 5 s; the timeout allows for heavily loaded machines.
test(`${PROCESSES} processes with ${CLAIMS} claims each share a mutex`, async () => {
  const historyFile = createTempFile('witness')
  const workers = await spawnLockWorkers(redis, PROCESSES)
  // Hold the lock until all are queued. Otherwise the first process would finish before the others start.
  const initialLock = await workers[0]!.acquire({ name: 'n' })
  const reports = startCycles(workers, () => ({ names: ['n'], claims: CLAIMS, cycles: CYCLES / PROCESSES, witnessFile: historyFile }))
  await observer.waitForWaiters('n', expectedServerWaiters(PROCESSES, CLAIMS))
  await workers[0]!.release(initialLock.handle)
  expectNoFailures(await reports)

  const history = readHoldRecords(historyFile)
  // Never two holders at once, and fencing tokens increase in the order of acquisition.
  expect(checkIntervals(history, 1)).toEqual({ entries: CYCLES, maxPermitsInUse: 1, violations: [] })

  const shares = countContendedAcquisitions(history, PROCESSES * CLAIMS)
  const sum = shares.reduce((total, share) => total + share, 0)
  // The fairness index is meaningful only if all claims contended for most of the run.
  expect(sum).toBeGreaterThan(CYCLES / 2)
  expect(jainIndex(shares)).toBeGreaterThanOrEqual(0.99)

  await redis.expectOnlyTokens()
  const largest = Math.max(...history.map(({ fencingToken }) => fencingToken))
  expect(await redis.keys()).toEqual(['__halocksmith:{n}'])
  expect(await redis.command('HGETALL', '__halocksmith:{n}')).toEqual(['token', `${largest}`])
})
