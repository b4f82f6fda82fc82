import { expect, test } from 'vitest'
import { expectWithin } from '../../support/file/locks.js'
import { waitersOf } from '../../support/locksmiths.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { Contenders, HAND_OFF_MS, spawnCrew, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { Random, seedFrom } from '../../support/util/random.mjs'

/** The server crashes, and comes back. `HALOCKSMITH_KILLS=100` has it do so a hundred times. */

const KILLS = Number(process.env.HALOCKSMITH_KILLS ?? 10)
/** Locking goes on so soon when the server is back. */
const RESUMED_MS = 2_000

const postgres = usePostgres()
const makeLocksmith = useLocksInPostgres()
useWorkers()

test('no two are ever inside while it crashes, and locking goes on when it is back', { timeout: 60_000 + KILLS * 10_000 }, async () => {
  const seed = seedFrom(process.env.HALOCKSMITH_FUZZ_SEED)
  const random = new Random(seed)
  const database = await postgres.database()
  const contenders = await Contenders.start(database.url(), { ttlMs: 10_000 })
  const tookMs: number[] = []
  for (let kill = 0; kill < KILLS; kill++) {
    // At any moment of a cycle, and after a number of them.
    for (let holds = random.within([1, 40]); holds > 0; holds--) await contenders.entered()
    await postgres.server.stop(random.pick(['SIGQUIT', 'SIGKILL']))
    await postgres.server.start()
    tookMs.push(await contenders.entered())
  }
  const { entries, violations, failures } = await contenders.end()
  console.log(
    `seed ${seed}: ${KILLS} crashes, ${entries} holds; after each the next entered within ${tookMs.map(Math.round).join(', ')} ms`,
  )
  expect(violations).toEqual([])
  expect(failures).toEqual([])
  expect(Math.max(...tookMs)).toBeLessThan(RESUMED_MS)
})

test('what is held stays held, and who waits keeps its place', async () => {
  const database = await postgres.database()
  const locksmith = makeLocksmith({ url: database.url(), ttlMs: 20_000 })
  const [first, second] = (await spawnCrew(database.url(), 2)) as [LockWorker, LockWorker]
  const lock = await locksmith.acquire('k')
  const places = [first.acquire({ name: 'k', handle: 'mine' })]
  await waitersOf(locksmith, 'k', 1)
  places.push(second.acquire({ name: 'k', handle: 'mine' }))
  await waitersOf(locksmith, 'k', 2)

  await postgres.server.stop()
  lock.assertHeld()
  await postgres.server.start()

  expect(await expectWithin(RESUMED_MS, () => lock.release())).toEqual({ released: true })
  const next = await expectWithin(RESUMED_MS, () => places[0] as (typeof places)[0])
  expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
  expect((await locksmith.query({ name: 'k' })).pending).toHaveLength(1)
  await first.release('mine')
  await expectWithin(HAND_OFF_MS, () => places[1] as (typeof places)[0])
})

test('who asks while it is away has the lock when it is back, or is told in time', async () => {
  const database = await postgres.database()
  const locksmith = makeLocksmith({ url: database.url() })
  await locksmith.using('k', () => {})
  await postgres.server.stop()
  const waiting = locksmith.acquire('k')
  const late = expect(locksmith.acquire('other', { waitMs: 500 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'other' })
  await expectWithin(HAND_OFF_MS, () => late)
  await postgres.server.start()
  await expectWithin(RESUMED_MS, () => waiting)
})

test('a lock whose lease ends while it is away is lost, and its holder is told', async () => {
  const database = await postgres.database()
  const locksmith = makeLocksmith({ url: database.url(), ttlMs: 1_000 })
  const lock = await locksmith.acquire('k')
  const lost = new Promise((resolve) => lock.signal.addEventListener('abort', resolve))
  await postgres.server.stop()
  await expectWithin(1_000 + 250, () => lost)
  expect(lock.state).toBe('lost')
  await postgres.server.start()
  await expectWithin(RESUMED_MS, () => locksmith.acquire('k'))
})

test('an administrator who ends all sessions interrupts nobody', async () => {
  const database = await postgres.database()
  const contenders = await Contenders.start(database.url(), {}, 3)
  for (let time = 0; time < 10; time++) {
    await database.query(
      'SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()',
    )
    expect(await contenders.entered()).toBeLessThan(RESUMED_MS)
  }
  expect(await contenders.end()).toMatchObject({ violations: [], failures: [] })
})
