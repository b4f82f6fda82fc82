import { describe, expect, test } from 'vitest'
import { getRejection } from '../../support/locksmiths.js'
import { testHandoff, testSharedFeatures, testStoredData, useMixedFleet } from '../../support/mixed-fleet.js'
import { useObserver } from '../../support/observer.js'
import { ON_ALL_STORES, THIRD_RELEASE } from '../../support/released.js'
import { usePostgres } from '../../support/servers/postgres.js'

/** Processes of a released version and of the current version share one lock table. */

const postgres = usePostgres()
const observer = useObserver(postgres)

describe.each(ON_ALL_STORES)('$commit and the current version', (release) => {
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
