import { describe, expect, test } from 'vitest'
import { errorOf } from '../../support/locksmiths.js'
import { useObserver } from '../../support/observer.js'
import { ON_ALL_STORES } from '../../support/released.js'
import { testAtRest, testHandOver, testTogether, useSides } from '../../support/released-sides.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { useLocksInPostgres } from '../../support/servers/postgres-locks.js'

/** Processes of a released version and of the current version share one lock table. */

const postgres = usePostgres()
useLocksInPostgres()
const observer = useObserver(postgres)

describe.each(ON_ALL_STORES)('$commit and the current version', (release) => {
  const sides = useSides(release, postgres)
  testHandOver(sides, observer)
  testTogether(sides, observer)
  testAtRest(sides, async () => (await postgres.database()).url())

  test('both reject a table in an unknown format and leave it unchanged', async () => {
    const database = await postgres.database()
    const { older, newer } = sides()
    await older.make({ url: database.url() }).using('k', () => {})
    const before = await database.query('SELECT * FROM halocksmith')
    await database.query("COMMENT ON TABLE halocksmith IS 'halocksmith, format 99'")
    for (const { make } of [older, newer]) {
      const error = await errorOf(make({ url: database.url() }).acquire('k'))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/format 99.*[Uu]pdate/s) })
    }
    expect(await database.query('SELECT * FROM halocksmith')).toEqual(before)
  })
})
