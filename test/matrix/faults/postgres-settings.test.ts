import { describe, expect, test } from 'vitest'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import { spawnLockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { Contenders, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** What people set for their own statements, and what they store. */

/** Whatever is not flushed by its own commit is lost in a crash. */
const postgres = usePostgres({ settings: { wal_writer_delay: '10s' } })
const makeLocksmith = useLocksInPostgres()
useWorkers()

test('commits that do not wait for the disk: a lock is still held after a crash', async () => {
  const database = await postgres.database()
  await database.query(`ALTER DATABASE "${database.name}" SET synchronous_commit = off`)
  const [a, b] = [makeLocksmith({ url: database.url(), ttlMs: 20_000 }), makeLocksmith({ url: database.url() })]
  await a.using('before', () => {})
  const lock = await a.acquire('k')
  await postgres.server.stop()
  await postgres.server.start()
  expect(await b.tryAcquire('k', { waitMs: 5_000 })).toBeNull()
  lock.assertHeld()
})

test.each(['repeatable read', 'serializable'])('transactions that are %s by default fail nobody', async (isolation) => {
  const database = await postgres.database()
  await database.query(`ALTER DATABASE "${database.name}" SET default_transaction_isolation = '${isolation}'`)
  const contenders = await Contenders.start(database.url(), {}, 4)
  for (let holds = 0; holds < 100; holds++) await contenders.entered()
  expect(await contenders.end()).toMatchObject({ violations: [], failures: [] })
})

describe('what does not fit a message or an index', () => {
  test('the result of once, however long, reaches who waits for it', async () => {
    await stopPolling()
    const database = await postgres.database()
    const [a, b] = [makeLocksmith({ url: database.url() }), makeLocksmith({ url: database.url() })]
    const result = 'long '.repeat(10_000)
    let end = () => {}
    const running = a.once('result', () => new Promise<string>((resolve) => (end = () => resolve(result))))
    await until(async () => (await a.query({ name: 'result' })).held.length === 1, { what: 'the callback runs' })
    const waiting = b.once('result', async () => 'ran again')
    await waitersOf(a, 'result')
    end()
    expect(await settles(Promise.all([running, waiting]))).toEqual([result, result])
  })

  test('a long name is a lock like any other, or refused', async () => {
    const database = await postgres.database()
    const locksmith = makeLocksmith({ url: database.url() })
    // No two parts of it are alike, so that it can't be compressed.
    const name = Array.from({ length: 3_000 }, (_, i) => Math.sin(i).toString(36).slice(-8)).join('')
    const outcome = await settles(locksmith.acquire(name).catch((error) => error))
    if (outcome instanceof Error) expect(outcome).toMatchObject({ code: expect.stringMatching(/LOCK_(OPTION|UNAVAILABLE)/) })
    else expect(await errorOf(locksmith.acquire(name, { waitMs: 100 }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
  })

  test('metadata of some kilobytes is there for who asks', async () => {
    const database = await postgres.database()
    const locksmith = makeLocksmith({ url: database.url() })
    const metadata = { job: 'x'.repeat(1_000) }
    await locksmith.acquire('k', { metadata })
    expect((await locksmith.query({ name: 'k' })).held).toEqual([expect.objectContaining({ metadata })])
  })
})

test('a program that closes nothing ends by itself, and its waiter goes on', async () => {
  const database = await postgres.database()
  const program = await spawnLockWorker({ locksmith: { url: database.url() } })
  await program.acquire({ name: 'k', handle: 'mine' })
  await program.release('mine')
  program.leave()
  expect(await settles(program.process.exited)).toMatchObject({ code: 0 })
  expect(program.process.output).toBe('')
})
