import { describe, expect, test } from 'vitest'
import { getRejection } from '../../support/locksmiths.js'
import { testHandoff, testSharedFeatures, testStoredData, useMixedFleet } from '../../support/mixed-fleet.js'
import { useObserver } from '../../support/observer.js'
import { testRecordedData } from '../../support/recorded-data.js'
import { limitInCi, ON_ALL_STORES, requireRelease, SINCE_3_1, THIRD_RELEASE } from '../../support/released.js'
import { usePostgres } from '../../support/servers/postgres.js'

/** Processes of a released version and of the current version share one lock table. */

const postgres = usePostgres()
const observer = useObserver(postgres)

describe.each(limitInCi(ON_ALL_STORES, 2))('$commit and the current version', (release) => {
  const sides = useMixedFleet(release, postgres)
  testHandoff(sides, observer)
  testSharedFeatures(sides, observer)
  testStoredData(sides, async () => {
    const url = (await postgres.createDatabase()).url()
    // 28a67e6 finds the lock table only if it has created it.
    await sides().older.createLocksmith({ url }).query()
    return url
  })

  test('both reject a table in an unknown format and leave it unchanged', async () => {
    const database = await postgres.createDatabase()
    const { older, newer } = sides()
    await older.createLocksmith({ url: database.url() }).using('k', () => {})
    const table = release === THIRD_RELEASE ? 'public.halocksmith' : 'halocksmith.halocksmith'
    const before = await database.query(`SELECT * FROM ${table}`)
    await database.query(`COMMENT ON TABLE ${table} IS 'halocksmith, format 99'`)
    for (const { createLocksmith: make } of [older, newer]) {
      const error = await getRejection(make({ url: database.url() }).acquire('k'))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/format 99.*[Uu]pdate/s) })
    }
    expect(await database.query(`SELECT * FROM ${table}`)).toEqual(before)
  })
})

describe.each(SINCE_3_1)('after $commit', (release) => {
  const table = 'halocksmith.halocksmith'
  testRecordedData<object[]>(release, 'postgres', async () => {
    const database = await postgres.createDatabase()
    const options = { url: database.url() }
    return {
      getOptions: () => options,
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
        await using creator = requireRelease(release, '.').createLocksmith(options)
        await creator.using('creates the table', () => {})
        await database.query(`INSERT INTO ${table} SELECT * FROM json_populate_recordset(NULL::${table}, $1)`, [JSON.stringify(rows)])
      },
    }
  })
})
