import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { DatabaseLossMonitor } from '../../../../src/store/engine/documents/database-loss-monitor.js'
import { ReplyTimes } from '../../../../src/store/reply-times.js'
import { systemClock } from '../../../../src/util/time/clock.js'
import { getRejection, useLocksmiths } from '../../../support/locksmiths.js'
import { skipAhead } from '../../../support/real-clocks.js'
import { TestDatabase, usePostgres } from '../../../support/servers/postgres.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** Which errors are retried and which reject, and what an idle locksmith sends. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()

const OPTIONS = { postgres: { table: 'public.locks' }, prefix: 'app:', ttlMs: 600_000 }

/** The name of the grace record, as a literal. */
const RECORD = "'app:\\u0001grace'"

/** Returns a locksmith that is connected through a proxy and has used the lock `k`, which is free. */
async function connectThroughProxy() {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  const locksmith = createLocksmith({ url: database.url({ port: proxy.port }), ...OPTIONS })
  await locksmith.using('k', () => {})
  // Pruning is due at a random time. Once it has run, it does not interfere for a minute.
  await skipAhead(60_000)
  await locksmith.using('k', () => {})
  await locksmith.query()
  return { database, proxy, locksmith }
}

describe('an error', () => {
  test('about one name or its metadata does not fail the other requests in the statement', async () => {
    await postgres.server.query("CREATE DATABASE latin ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")
    const locksmith = createLocksmith({ url: new TestDatabase(postgres.server, 'latin').url(), ...OPTIONS })
    await locksmith.acquire('busy')
    const results = await settles(
      Promise.allSettled([
        locksmith.tryAcquire('busy'),
        locksmith.acquire('Łukasz'),
        locksmith.tryAcquire('Zoë'),
        locksmith.tryAcquire('Anna', { metadata: { by: 'Łukasz' } }),
        locksmith.tryAcquire('Anna'),
      ]),
    )
    const error = { code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/encoding.*UTF8/) }
    const held = { value: { state: 'held' } }
    expect(results).toMatchObject([{ value: null }, { reason: error }, held, { reason: error }, held])
    const queries = await Promise.allSettled(['busy', 'Łukasz', 'Zoë'].map((name) => locksmith.query({ name })))
    expect(queries).toMatchObject([{ value: { held: [{ name: 'busy' }] } }, { reason: error }, { value: { held: [{ name: 'Zoë' }] } }])
    expect((await locksmith.query()).held.map(({ name }) => name).sort()).toEqual(['Anna', 'Zoë', 'busy'])
  })
})

describe('a statement that is lost with its connection', () => {
  test('is repeated after a gateway has silently dropped the connection', async () => {
    const { proxy, locksmith } = await connectThroughProxy()
    // On a store that is in use, a single attempt would reconnect earlier.
    await skipAhead(10_000)
    // Connecting may take longer on a loaded machine than a statement that has timed out would wait.
    const after = systemClock.after.bind(systemClock)
    const spy = vi.spyOn(systemClock, 'after').mockImplementation((ms, ...rest) => after(ms === 1_500 ? 20_000 : ms, ...rest))
    onTestFinished(() => spy.mockRestore())
    proxy.abandonConnections()
    const calls = Promise.all([locksmith.tryAcquire('k'), locksmith.query({ name: 'other' })])
    await until(() => spy.mock.calls.filter(([ms]) => ms === 5_000).length >= 2, { description: 'both statements are in flight' })
    await skipAhead(5_000)
    expect(await settles(calls)).toMatchObject([{ state: 'held' }, { held: [] }])
  })

  test('is repeated in time for a single attempt', async () => {
    const { proxy, locksmith } = await connectThroughProxy()
    // A loaded machine would look like a slow server.
    const spy = vi.spyOn(ReplyTimes.prototype, 'takeSuspicion').mockReturnValueOnce(true)
    onTestFinished(() => spy.mockRestore())
    proxy.abandonConnections()
    expect(await locksmith.tryAcquire('k')).toMatchObject({ state: 'held' })
  })

  test('has its result, and takes effect once, if only the reply was lost', async () => {
    const { proxy, locksmith } = await connectThroughProxy()
    proxy.dropReplies()
    expect(await locksmith.tryAcquire('k')).toMatchObject({ state: 'held' })
    expect(proxy.repliesToDrop).toBe(0)
    expect((await locksmith.query()).held).toHaveLength(1)
  })

  test('is not applied again if another process has changed the lock since', async () => {
    const { database, proxy, locksmith } = await connectThroughProxy()
    const other = createLocksmith({ url: database.url(), ...OPTIONS })
    await locksmith.acquire('k')
    await database.query(`CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END $$;
      CREATE TRIGGER pause AFTER UPDATE ON locks EXECUTE FUNCTION pause()`)
    const blocker = await database.connect()
    await blocker.query('SELECT pg_advisory_lock(1)')
    const forcing = getRejection(locksmith.forceRelease('k'))
    await until(async () => (await database.query("SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted")).length)
    // The write commits, but its reply is held back until the lock has a new holder.
    proxy.abandonConnections()
    await blocker.end()
    await other.acquire('k')
    proxy.resetConnections()
    expect(await settles(forcing)).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect((await other.query()).held).toHaveLength(1)
  })
})

test('a process does not exit while it waits to retry a conflicting update', async () => {
  const { database, locksmith } = await connectThroughProxy()
  await locksmith.using('new', () => {})
  // A skipped write looks like a conflict. After 20 of them, the delays are longer than a finished statement keeps the process alive.
  await database.query(`CREATE SEQUENCE attempts;
    CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN CASE WHEN nextval('attempts') > 20 THEN NEW END; END $$;
    CREATE TRIGGER skip BEFORE UPDATE ON locks FOR EACH ROW EXECUTE FUNCTION skip()`)
  const script = `const locksmith = require('halocksmith').createLocksmith(${JSON.stringify({ url: database.url(), ...OPTIONS })})
    locksmith.tryAcquire('new').then((lock) => console.log(lock.state))`
  expect((await promisify(execFile)(process.execPath, ['-e', script])).stdout).toBe('held\n')
})

describe('an idle locksmith', () => {
  test('sends nothing and does not reconnect, and is notified again once it holds a lock', async () => {
    const { database, proxy, locksmith } = await connectThroughProxy()
    const activity = "SELECT query_start FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'halocksmith'"
    // One check of the server follows the last request, unless it has already run.
    const check = vi.spyOn(DatabaseLossMonitor.prototype, 'check')
    onTestFinished(() => check.mockRestore())
    await skipAhead(60_000)
    await Promise.all(check.mock.results.map(({ value }) => value))
    const before = await database.query(activity)
    await skipAhead(60_000)
    expect(await database.query(activity)).toEqual(before)

    await database.query(activity.replace('query_start', 'pg_terminate_backend(pid)'))
    await until(() => proxy.openCount === 0, { description: 'the connection is closed' })
    await skipAhead(60_000)
    expect(await database.query(activity)).toEqual([])
    expect(proxy.acceptedCount).toBe(1)

    const lock = await locksmith.acquire('k')
    await createLocksmith({ url: database.url(), ...OPTIONS }).forceRelease('k')
    await until(() => lock.state === 'lost', { description: 'the holder is notified' })
  })

  test('prunes expired names when it becomes active, except those that a transaction guards', async () => {
    const { database, locksmith } = await connectThroughProxy()
    await locksmith.using('guarded', () => {})
    const transaction = await database.connect()
    onTestFinished(() => transaction.end())
    await transaction.query("BEGIN; SELECT FROM locks WHERE name = 'app:guarded' AND part = 1 FOR SHARE")
    // A name that was never granted has no guard row.
    await database.query("INSERT INTO locks VALUES ('app:never granted', 0, 1); UPDATE locks SET ends_ms = 0 WHERE part = 0")
    const listRows = async () =>
      (await database.query(`SELECT name FROM locks WHERE name NOT IN ('app:other', ${RECORD})`)).map(({ name }) => name)
    expect(await listRows()).toHaveLength(5)
    await until(async () => {
      await skipAhead(60_000)
      await locksmith.using('other', () => {})
      return (await listRows()).length < 5
    })
    expect(await listRows()).toEqual(['app:guarded', 'app:guarded'])
  })

  test('keeps the last token of a free lock for an hour, in case the clock is set back', async () => {
    const { database, locksmith } = await connectThroughProxy()
    await locksmith.using('recent', () => {})
    await database.query("UPDATE locks SET ends_ms = ends_ms - CASE name WHEN 'app:recent' THEN 3000000 ELSE 4200000 END WHERE part = 0")
    const listNames = async () =>
      (await database.query(`SELECT name FROM locks WHERE part = 0 AND name NOT IN ('app:other', ${RECORD})`)).map(({ name }) => name)
    await until(async () => {
      await skipAhead(60_000)
      await locksmith.using('other', () => {})
      return !(await listNames()).includes('app:k')
    })
    expect(await listNames()).toEqual(['app:recent'])
  })
})
