import { expect, test } from 'vitest'
import { abortedBefore, getServerExpiryMs } from '../../../support/faults/event-log.js'
import { useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { Contenders } from '../../../support/servers/postgres-locks.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'
import { parseSeed, Random } from '../../../support/util/random.mjs'
import { settles } from '../../../support/util/settles.js'

/** The server crashes and restarts. `HALOCKSMITH_KILLS=100` repeats the crash 100 times. */

const KILLS = Number(process.env.HALOCKSMITH_KILLS ?? 4)

/** The lease outlasts the test, so progress never depends on a lease expiring. */
const LONG_LEASE = { ttlMs: 600_000 }

// Without fsync, a grace period would follow each restart.
const postgres = usePostgres({ settings: { fsync: 'on' } })
const createLocksmith = useLocksmiths()
useWorkers()

test('preserves mutual exclusion across crashes, and resumes after each restart', { timeout: 60_000 + KILLS * 10_000 }, async () => {
  const seed = parseSeed(process.env.HALOCKSMITH_FUZZ_SEED)
  const random = new Random(seed)
  const database = await postgres.createDatabase()
  const contenders = await Contenders.start(database.url(), LONG_LEASE)
  for (let kill = 0; kill < KILLS; kill++) {
    // Crash at a random point of a cycle, after a random number of cycles.
    for (let holds = random.intInRange([1, 40]); holds > 0; holds--) await contenders.measureNextAcquire()
    await postgres.server.stop(random.pick(['SIGQUIT', 'SIGKILL']))
    await postgres.server.start()
    await contenders.measureNextAcquire()
  }
  expect(await contenders.stop(), `seed ${seed}`).toMatchObject({ violations: [], failures: [] })
})

test('keeps held locks and queue positions across a restart', async () => {
  const database = await postgres.createDatabase()
  const locksmith = createLocksmith({ url: database.url(), ...LONG_LEASE })
  const proxy = await TcpProxy.start(postgres.port)
  const spawn = (url: string) => spawnLockWorker({ locksmith: { url } })
  const [first, second] = await Promise.all([spawn(database.url()), spawn(database.url({ port: proxy.port }))])
  const lock = await locksmith.acquire('k')
  const waiting = [first.acquire({ name: 'k', handle: 'mine' })]
  await waitForWaiters(locksmith, 'k', 1)
  waiting.push(second.acquire({ name: 'k', handle: 'mine' }))
  await waitForWaiters(locksmith, 'k', 2)

  await postgres.server.stop()
  lock.assertHeld()
  const resubscribing = proxy.waitForRequest('LISTEN')
  await postgres.server.start()

  expect(await settles(lock.release())).toEqual({ released: true })
  const next = await settles(waiting[0] as (typeof waiting)[0])
  expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
  expect((await locksmith.query({ name: 'k' })).pending).toHaveLength(1)
  // After a long outage, the next attempt to subscribe has a timer as long as that of a poll, which would be suspended too.
  await settles(resubscribing)
  await stopPolling(second)
  await first.release('mine')
  await settles(waiting[1] as (typeof waiting)[0])
})

test('grants a lock requested during an outage after the restart, or rejects when waitMs elapses', async () => {
  const database = await postgres.createDatabase()
  const locksmith = createLocksmith({ url: database.url() })
  await locksmith.using('k', () => {})
  await postgres.server.stop()
  const waiting = locksmith.acquire('k')
  const timedOut = expect(locksmith.acquire('other', { waitMs: 500 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'other' })
  await settles(timedOut)
  await postgres.server.start()
  await settles(waiting)
})

test('reports a lock as lost when its lease expires during an outage', async () => {
  const database = await postgres.createDatabase()
  const locksmith = createLocksmith({ url: database.url(), ttlMs: 2_000 })
  const lock = await locksmith.acquire('k')
  await postgres.server.stop()
  await abortedBefore(lock.signal, getServerExpiryMs(performance.now() + lock.remainingMs, 2_000))
  expect(lock.state).toBe('lost')
  await postgres.server.start()
  await settles(locksmith.acquire('k'))
})

test('is unaffected when an administrator terminates all sessions', async () => {
  const database = await postgres.createDatabase()
  const contenders = await Contenders.start(database.url(), LONG_LEASE, 3)
  for (let round = 0; round < 10; round++) {
    await database.query(
      'SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()',
    )
    await contenders.measureNextAcquire()
  }
  expect(await contenders.stop()).toMatchObject({ violations: [], failures: [] })
})
