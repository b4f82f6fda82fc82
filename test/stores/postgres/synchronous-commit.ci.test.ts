import { expect, test } from 'vitest'
import { useLocksmiths } from '../../support/locksmiths.js'
import { usePostgres } from '../../support/servers/postgres.js'

/** With this delay, a crash loses a write that its own commit did not flush. Without fsync, a grace period would follow it. */
const postgres = usePostgres({ settings: { wal_writer_delay: '10s', fsync: 'on' } })
const makeLocksmith = useLocksmiths()

/** A deferred trigger runs at the commit, so it sees the setting that the commit uses. */
const RECORD_COMMITS = `CREATE TABLE commits (setting text);
  CREATE FUNCTION record_commit() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN INSERT INTO commits VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
  CREATE CONSTRAINT TRIGGER record_commit AFTER INSERT OR UPDATE ON halocksmith.halocksmith INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION record_commit()`

test.each([
  ['off', 'on'],
  ['local', 'on'],
  ['remote_write', 'on'],
  ['remote_apply', 'remote_apply'],
])('with synchronous_commit = %s, grants, renewals and releases commit with %s', async (configured, used) => {
  const database = await postgres.createDatabase()
  await database.query(`ALTER DATABASE "${database.name}" SET synchronous_commit = ${configured}`)
  const locksmith = makeLocksmith({ url: database.url() })
  await locksmith.using('creates the table', () => {})
  await database.query(RECORD_COMMITS)
  // A single name and a batch use different statements.
  for (const names of [['k'], ['a', 'b']]) await Promise.all(names.map((name) => locksmith.using(name, (lock) => lock.extend(60_000))))
  expect(await database.query('SELECT DISTINCT setting FROM commits')).toEqual([{ setting: used }])
})

test('a released lock is still free after a crash of the server', async () => {
  const database = await postgres.createDatabase()
  await database.query(`ALTER DATABASE "${database.name}" SET synchronous_commit = off`)
  await makeLocksmith({ url: database.url(), ttlMs: 600_000 }).using('k', () => {})
  await postgres.server.stop()
  await postgres.server.start()
  expect(await makeLocksmith({ url: database.url() }).tryAcquire('k')).toMatchObject({ state: 'held' })
})
