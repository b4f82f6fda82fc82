import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { OtherDatabase } from '../support/file/databases.js'
import { useFolders } from '../support/file/locks.js'
import { tempFolder, useFolder } from '../support/file/sqlite.js'
import { errorOf } from '../support/locksmiths.js'
import { useObserver } from '../support/observer.js'
import { ON_ALL_STORES } from '../support/released.js'
import { testAtRest, testHandOver, testTogether, useSides } from '../support/released-sides.js'

/** Processes of a released version and of the current version share a lock directory. */

useFolders()
const storeOptions = { url: `file:${useFolder()}` }
const observer = useObserver(storeOptions)

describe.each(ON_ALL_STORES)('$commit and the current version', (release) => {
  const sides = useSides(release, storeOptions)
  testHandOver(sides, observer)
  testTogether(sides, observer)
  testAtRest(sides, async () => `file:${tempFolder()}`)

  test('both reject a directory with an unknown format version, and leave it unchanged', async () => {
    const dir = tempFolder()
    const { older, newer } = sides()
    await older.make({ url: `file:${dir}` }).using('k', () => {})
    const database = new OtherDatabase(join(dir, 'locks.db'))
    await database.run('PRAGMA user_version = 99')
    const before = await database.read('SELECT * FROM names')
    for (const { make } of [older, newer]) {
      const error = await errorOf(make({ url: `file:${dir}` }).acquire('k'))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/format 99.*[Uu]pdate/s) })
    }
    expect(await database.read('SELECT * FROM names')).toEqual(before)
    expect(await database.read('PRAGMA user_version')).toEqual([{ user_version: 99 }])
  })
})
