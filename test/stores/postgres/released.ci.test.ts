import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { findPostgres } from '../../../scripts/servers/postgres-server.mjs'
import { getRejection } from '../../support/locksmiths.js'
import { testHandoff, testSharedFeatures, testStoredData, useMixedFleet } from '../../support/mixed-fleet.js'
import { useObserver } from '../../support/observer.js'
import { getRecording, testRecordedData } from '../../support/recorded-data.js'
import { type ReleasedVersion, requireRelease, V3_5_3 } from '../../support/released.js'
import { usePostgres } from '../../support/servers/postgres.js'

/** Processes of a released version and of the current version share one lock table. */

const postgres = usePostgres()
const observer = useObserver(postgres)

describe('3.5.3 and the current version', () => {
  const sides = useMixedFleet(V3_5_3, postgres)
  testHandoff(sides, observer)
  testSharedFeatures(sides, observer)
  testStoredData(sides, async () => (await postgres.createDatabase()).url())

  test('both reject a table in an unknown format and leave it unchanged', async () => {
    const database = await postgres.createDatabase()
    const { older, newer } = sides()
    await older.createLocksmith({ url: database.url() }).using('k', () => {})
    const table = 'halocksmith.halocksmith'
    const before = await database.query(`SELECT * FROM ${table}`)
    await database.query(`COMMENT ON TABLE ${table} IS 'halocksmith, format 99'`)
    for (const { createLocksmith: make } of [older, newer]) {
      const error = await getRejection(make({ url: database.url() }).acquire('k'))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/format 99.*[Uu]pdate/s) })
    }
    expect(await database.query(`SELECT * FROM ${table}`)).toEqual(before)
  })
})

/** Resolves to the default table of a version, and to the statements that create it as that version does. */
async function recordTable(release: ReleasedVersion) {
  const database = await postgres.createDatabase()
  await using locksmith = requireRelease(release, '.').createLocksmith({ url: database.url() })
  await locksmith.using('creates the table', () => {})
  const [{ schemaname }] = await database.query("SELECT schemaname FROM pg_tables WHERE tablename = 'halocksmith'")
  const args = ['--schema-only', '--no-owner', '--no-privileges', database.url()]
  const dump = execFileSync(join(`${findPostgres()}`, 'pg_dump'), args, { encoding: 'utf8' })
  // The rest of the dump consists of settings, which differ between the versions of PostgreSQL.
  const statements = Array.from(dump.matchAll(/^(?:CREATE|ALTER|COMMENT) [^;]+/gm), ([statement]) => statement.replaceAll(/\s+/g, ' '))
  return { table: `${schemaname}.halocksmith`, statements }
}

testRecordedData<object[]>('postgres', async (release) => {
  const { table, statements } = await getRecording(release, 'postgres-table', () => recordTable(release))
  const database = await postgres.createDatabase()
  return {
    getOptions: () => ({ url: database.url() }),
    async transact(work) {
      const client = await database.connect()
      try {
        await client.query('BEGIN')
        await work(client)
        await client.query('COMMIT')
      } finally {
        await client.end()
      }
    },
    loseWrites: () =>
      database.query(`CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
          CREATE TRIGGER lose BEFORE UPDATE ON ${table} FOR EACH ROW WHEN (NEW.state NOT LIKE '%"reserved":%') EXECUTE FUNCTION skip()`),
    async dump() {
      const rows = await database.query(`SELECT * FROM ${table} ORDER BY name, part`)
      return rows.some(({ state }) => state?.includes('"reserved":')) ? rows : undefined
    },
    async load(rows) {
      for (const statement of statements) await database.query(statement)
      await database.query(`INSERT INTO ${table} SELECT * FROM json_populate_recordset(NULL::${table}, $1)`, [JSON.stringify(rows)])
    },
  }
})
