import { expect, test } from 'vitest'
import { abortedBefore, endOf } from '../../support/faults/watch.js'
import { waitersOf } from '../../support/locksmiths.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { Contenders, spawnCrew, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { Random, seedFrom } from '../../support/util/random.mjs'
import { settles } from '../../support/util/settles.js'

/** The server crashes, and comes back. `HALOCKSMITH_KILLS=100` has it do so a hundred times. */

const KILLS = Number(process.env.HALOCKSMITH_KILLS ?? 4)

/** Locking that goes on has not waited for a lease to expire. */
const LONG = { ttlMs: 600_000 }

const postgres = usePostgres()
const makeLocksmith = useLocksInPostgres()
useWorkers()

test('no two are ever inside while it crashes, and locking goes on when it is back', { timeout: 60_000 + KILLS * 10_000 }, async () => {
  const seed = seedFrom(process.env.HALOCKSMITH_FUZZ_SEED)
  const random = new Random(seed)
  const database = await postgres.database()
  const contenders = await Contenders.start(database.url(), LONG)
  for (let kill = 0; kill < KILLS; kill++) {
    // At any moment of a cycle, and after a number of them.
    for (let holds = random.within([1, 40]); holds > 0; holds--) await contenders.entered()
    await postgres.server.stop(random.pick(['SIGQUIT', 'SIGKILL']))
    await postgres.server.start()
    await contenders.entered()
  }
  expect(await contenders.end(), `seed ${seed}`).toMatchObject({ violations: [], failures: [] })
})

test('what is held stays held, and who waits keeps its place', async () => {
  const database = await postgres.database()
  const locksmith = makeLocksmith({ url: database.url(), ...LONG })
  const [first, second] = (await spawnCrew(database.url(), 2)) as [LockWorker, LockWorker]
  const lock = await locksmith.acquire('k')
  const places = [first.acquire({ name: 'k', handle: 'mine' })]
  await waitersOf(locksmith, 'k', 1)
  places.push(second.acquire({ name: 'k', handle: 'mine' }))
  await waitersOf(locksmith, 'k', 2)

  await postgres.server.stop()
  lock.assertHeld()
  await postgres.server.start()

  expect(await settles(lock.release())).toEqual({ released: true })
  const next = await settles(places[0] as (typeof places)[0])
  expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
  expect((await locksmith.query({ name: 'k' })).pending).toHaveLength(1)
  await stopPolling(second)
  await first.release('mine')
  await settles(places[1] as (typeof places)[0])
})

test('who asks while it is away has the lock when it is back, or is told in time', async () => {
  const database = await postgres.database()
  const locksmith = makeLocksmith({ url: database.url() })
  await locksmith.using('k', () => {})
  await postgres.server.stop()
  const waiting = locksmith.acquire('k')
  const late = expect(locksmith.acquire('other', { waitMs: 500 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'other' })
  await settles(late)
  await postgres.server.start()
  await settles(waiting)
})

test('a lock whose lease ends while it is away is lost, and its holder is told', async () => {
  const database = await postgres.database()
  const locksmith = makeLocksmith({ url: database.url(), ttlMs: 2_000 })
  const lock = await locksmith.acquire('k')
  await postgres.server.stop()
  await abortedBefore(lock.signal, endOf(performance.now() + lock.remainingMs, 2_000))
  expect(lock.state).toBe('lost')
  await postgres.server.start()
  await settles(locksmith.acquire('k'))
})

test('an administrator who ends all sessions interrupts nobody', async () => {
  const database = await postgres.database()
  const contenders = await Contenders.start(database.url(), LONG, 3)
  for (let time = 0; time < 10; time++) {
    await database.query(
      'SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()',
    )
    await contenders.entered()
  }
  expect(await contenders.end()).toMatchObject({ violations: [], failures: [] })
})
