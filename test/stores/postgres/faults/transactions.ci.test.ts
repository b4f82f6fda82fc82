import pg from 'pg'
import postgresJs from 'postgres'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Locksmith } from '../../../../src/index.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { type TestDatabase, usePostgres } from '../../../support/servers/postgres.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** Transactions of the caller and of other sessions that run concurrently with locks. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()
useWorkers()

const TTL_MS = 2_000

describe('a single-connection pool that the callback occupies for longer than a lease', () => {
  test('keeps the lock with pg', async () => {
    const database = await postgres.createDatabase()
    const pool = new pg.Pool({ connectionString: database.url(), max: 1 })
    onTestFinished(() => pool.end())
    const locksmith = createLocksmith({ client: pool, ttlMs: TTL_MS })
    await settles(
      locksmith.using('k', async ({ signal }) => {
        const client = await pool.connect()
        await client.query('BEGIN')
        await client.query('SELECT pg_sleep($1)', [(1.5 * TTL_MS) / 1_000])
        await locksmith.using('another', () => client.query('COMMIT'))
        client.release()
        signal.throwIfAborted()
      }),
    )
  })

  test('keeps the lock with postgres.js', async () => {
    const database = await postgres.createDatabase()
    const sql = postgresJs(database.url(), { max: 1 })
    onTestFinished(() => sql.end())
    const locksmith = createLocksmith({ client: sql, ttlMs: TTL_MS })
    await settles(
      locksmith.using('k', async ({ signal }) => {
        await sql.begin(async (transaction) => {
          await transaction`SELECT pg_sleep(${(1.5 * TTL_MS) / 1_000})`
          await locksmith.using('another', () => {})
        })
        signal.throwIfAborted()
      }),
    )
  })

  test('stays open after the locksmith closes, with no extra listeners', async () => {
    const database = await postgres.createDatabase()
    const pool = new pg.Pool({ connectionString: database.url(), max: 1 })
    onTestFinished(() => pool.end())
    const before = pool.eventNames().map((event) => [event, pool.listenerCount(event)])
    const locksmith = createLocksmith({ client: pool })
    await locksmith.using('k', () => {})
    await locksmith.close()
    expect(pool.eventNames().map((event) => [event, pool.listenerCount(event)])).toEqual(before)
    expect((await pool.query('SELECT 1 AS x')).rows).toEqual([{ x: 1 }])
  })
})

describe('a guarded transaction that hangs before it commits', () => {
  /** Locks the row that only grants modify, as `guard()` does. Resolves to a function that commits. */
  async function beginGuardedTransaction(database: TestDatabase, name: string): Promise<() => Promise<void>> {
    const client = await database.connect()
    await client.query('BEGIN')
    const { rowCount } = await client.query(
      'SELECT FROM halocksmith.halocksmith WHERE right(name, length($1)) = $1 AND part = 1 FOR SHARE',
      [name],
    )
    expect(rowCount).toBe(1)
    return async () => {
      await client.query('COMMIT')
      await client.end()
    }
  }

  /** Runs many lock cycles on other names, several concurrently. */
  async function cycleOtherLocks(locksmith: Locksmith): Promise<void> {
    const work = async (name: string) => {
      for (let cycle = 0; cycle < 25; cycle++) await locksmith.using(`${name} ${cycle % 3}`, () => {})
    }
    await Promise.all(['b', 'c', 'd', 'e'].map(work))
  }

  test('blocks grants of its name, but not other locks', async () => {
    const database = await postgres.createDatabase()
    const [locksmith, another] = [createLocksmith({ url: database.url() }), createLocksmith({ url: database.url() })]
    const lock = await locksmith.acquire('hangs')
    const commit = await beginGuardedTransaction(database, 'hangs')
    await settles(lock.release())

    let granted = 0
    const waiting = [locksmith, another].map((instance) =>
      instance.using('hangs', () => {
        granted += 1
      }),
    )
    await waitForWaiters(another, 'hangs', 2)
    // These calls would hang forever if they had to wait for that commit.
    for (const instance of [locksmith, another]) await cycleOtherLocks(instance)
    expect(await getRejection(another.acquire('hangs', { waitMs: 300 }))).toMatchObject({
      code: expect.stringMatching(/TIMEOUT|UNAVAILABLE/),
    })
    expect(granted).toBe(0)

    await commit()
    await settles(Promise.all(waiting))
  })

  test('does not stop the holder from renewing the lock', async () => {
    const database = await postgres.createDatabase()
    const locksmith = createLocksmith({ url: database.url(), ttlMs: TTL_MS })
    const lock = await locksmith.acquire('hangs')
    const commit = await beginGuardedTransaction(database, 'hangs')
    for (let renewal = 0; renewal < 5; renewal++) await lock.extend()
    const heldMs = async () => (await locksmith.query({ name: 'hangs' })).held[0]?.heldMs ?? 0
    await until(async () => (await heldMs()) > 2 * TTL_MS, { description: 'the lock has been renewed automatically', timeoutMs: 15_000 })
    lock.assertHeld()
    await commit()
  })
})
