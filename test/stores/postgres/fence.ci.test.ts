import { beforeAll, beforeEach, expect, test } from 'vitest'
import { getGuideExample } from '../../support/guides.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { until } from '../../support/util/until.js'

/** Runs the SQL statements from the documentation verbatim on a real server. */

const example = getGuideExample('fencing-tokens', 'A fence in a column')
const [create, raise, write] = Array.from(example.matchAll(/`([^`]+)`/g), ([, sql]) => sql) as [string, string, string]
const postgres = usePostgres()

/** Runs statements in a session in which the documented statements are prepared. */
const run = async (...statements: string[]): Promise<string[]> => {
  const prepared = [`PREPARE raise (text, bigint) AS ${raise}`, `PREPARE write (text, bigint, integer) AS ${write}`]
  return (await postgres.run(...prepared, ...statements)).slice(prepared.length)
}

beforeAll(() => postgres.port && postgres.run(create))
beforeEach(() => postgres.port && postgres.run('TRUNCATE stock'))

test('the earlier holder can write until the later holder has raised the fence', async () => {
  const none = 'INSERT 0 0'
  expect(await run("EXECUTE write('a', 1, 10)", "EXECUTE write('a', 1, 11)")).toEqual(['a', 'INSERT 0 1', 'a', 'INSERT 0 1'])
  expect(await run("EXECUTE raise('a', 2)")).toEqual(['11', 'INSERT 0 1'])
  expect(await run("EXECUTE write('a', 1, 12)", "EXECUTE raise('a', 1)")).toEqual([none, none])
  expect(await run("EXECUTE write('a', 2, NULL)", "EXECUTE write('a', 1, 13)")).toEqual(['a', 'INSERT 0 1', none])
  expect(await postgres.run('SELECT * FROM stock')).toEqual(['a||2'])
})

test('a fence can be raised before there is data', async () => {
  expect(await run("EXECUTE raise('a', 2)", "EXECUTE write('a', 1, 10)")).toEqual(['', 'INSERT 0 1', 'INSERT 0 0'])
})

test('rejects a write that was blocked by a later holder’s transaction', async () => {
  await run("EXECUTE write('a', 1, 10)")
  const waitForBlockedSession = `DO $$ BEGIN
    WHILE NOT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock') LOOP
      PERFORM pg_sleep(0.01), pg_stat_clear_snapshot();
    END LOOP;
  END $$`
  const later = run('BEGIN', "EXECUTE write('a', 2, 20)", waitForBlockedSession, 'COMMIT')
  const hasWritten = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'DO %' AND state = 'active'"
  await until(async () => (await postgres.run(hasWritten))[0] === '1', {
    description: 'the later holder has written but not committed',
    timeoutMs: 20_000,
  })
  expect(await run("EXECUTE write('a', 1, 11)")).toEqual(['INSERT 0 0'])
  await later
  expect(await postgres.run('SELECT amount FROM stock')).toEqual(['20'])
})
