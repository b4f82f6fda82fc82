import { describe, expect, test } from 'vitest'
import { startWaitsAtFirstReply } from '../../../support/faults/waits.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { Contenders } from '../../../support/servers/postgres-locks.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** Database defaults that applications set for their own statements, and large values. */

/** With this delay, a crash loses every write that its own commit did not flush. */
const postgres = usePostgres({ settings: { wal_writer_delay: '10s' } })
const createTestLocksmith = useLocksmiths()
useWorkers()

test('synchronous_commit = off: a lock is still held after a crash', async () => {
  const database = await postgres.createDatabase()
  await database.query(`ALTER DATABASE "${database.name}" SET synchronous_commit = off`)
  const [a, b] = [createTestLocksmith({ url: database.url(), ttlMs: 20_000 }), createTestLocksmith({ url: database.url() })]
  await a.using('before', () => {})
  const lock = await a.acquire('k')
  await postgres.server.stop()
  await postgres.server.start()
  expect(await b.tryAcquire('k', { waitMs: 5_000 })).toBeNull()
  lock.assertHeld()
})

test.each(['repeatable read', 'serializable'])('no claim fails when the default isolation level is %s', async (isolation) => {
  const database = await postgres.createDatabase()
  await database.query(`ALTER DATABASE "${database.name}" SET default_transaction_isolation = '${isolation}'`)
  const contenders = await Contenders.start(database.url(), {}, 4)
  for (let holds = 0; holds < 100; holds++) await contenders.measureNextAcquire()
  expect(await contenders.stop()).toMatchObject({ violations: [], failures: [] })
})

describe('values too large for a notification or an index', () => {
  test('delivers a large once() result to a waiter', async () => {
    await stopPolling()
    const database = await postgres.createDatabase()
    const [a, b] = [createTestLocksmith({ url: database.url() }), createTestLocksmith({ url: database.url() })]
    const result = 'long '.repeat(10_000)
    let finish = () => {}
    const running = a.once('result', () => new Promise<string>((resolve) => (finish = () => resolve(result))))
    await until(async () => (await a.query({ name: 'result' })).held.length === 1, { description: 'the callback runs' })
    const waiting = b.once('result', async () => 'ran again')
    await waitForWaiters(a, 'result')
    finish()
    expect(await settles(Promise.all([running, waiting]))).toEqual([result, result])
  })

  test('a long name either works or is rejected', async () => {
    const database = await postgres.createDatabase()
    const locksmith = createTestLocksmith({ url: database.url() })
    // The name has no repetitions, so PostgreSQL cannot compress it.
    const name = Array.from({ length: 3_000 }, (_, i) => Math.sin(i).toString(36).slice(-8)).join('')
    startWaitsAtFirstReply()
    const result = await settles(locksmith.acquire(name).catch((error) => error))
    if (result instanceof Error) expect(result).toMatchObject({ code: expect.stringMatching(/LOCK_(OPTION|UNAVAILABLE)/) })
    else expect(await getRejection(locksmith.acquire(name, { waitMs: 100 }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
  })

  test('query() returns large metadata', async () => {
    const database = await postgres.createDatabase()
    const locksmith = createTestLocksmith({ url: database.url() })
    const metadata = { job: 'x'.repeat(1_000) }
    await locksmith.acquire('k', { metadata })
    expect((await locksmith.query({ name: 'k' })).held).toEqual([expect.objectContaining({ metadata })])
  })
})

test('a process exits on its own without closing its locksmith', async () => {
  const database = await postgres.createDatabase()
  const program = await spawnLockWorker({ locksmith: { url: database.url() } })
  await program.acquire({ name: 'k', handle: 'mine' })
  await program.release('mine')
  program.disconnect()
  expect(await settles(program.process.exited)).toMatchObject({ code: 0 })
  expect(program.process.output).toBe('')
})
