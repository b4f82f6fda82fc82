import { describe } from 'vitest'
import { useFolders } from '../../support/file/locks.js'
import { useFolder } from '../../support/file/sqlite.js'
import { useObserver } from '../../support/observer.js'
import { ON_ALL_STORES } from '../../support/released.js'
import { testContention, testDeath, useSides } from '../../support/released-sides.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { useLocksInPostgres } from '../../support/servers/postgres-locks.js'

/** A rolling deploy under load, with locks in a folder and in PostgreSQL: nobody is inside who must not be, whoever is killed. */

describe('in a folder', () => {
  useFolders()
  const place = { url: `file:${useFolder()}` }
  const observer = useObserver(place)
  describe.each(ON_ALL_STORES)('$commit and this version', (release) => {
    const sides = useSides(release, place)
    testContention(sides, observer, true)
    testDeath(sides, observer, true)
  })
})

describe('in PostgreSQL', () => {
  const postgres = usePostgres()
  useLocksInPostgres()
  const observer = useObserver(postgres)
  describe.each(ON_ALL_STORES)('$commit and this version', (release) => {
    const sides = useSides(release, postgres)
    testContention(sides, observer, true)
    testDeath(sides, observer, false)
  })
})
