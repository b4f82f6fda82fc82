import { describe } from 'vitest'
import { useFolders } from '../../support/file/locks.js'
import { useFolder } from '../../support/file/sqlite.js'
import { useObserver } from '../../support/observer.js'
import { ON_ALL_STORES } from '../../support/released.js'
import { testContention, testDeath, useSides } from '../../support/released-sides.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { useLocksInPostgres } from '../../support/servers/postgres-locks.js'

/** A rolling deploy under load, on SQLite and PostgreSQL: mutual exclusion holds whichever process is killed. */

describe('with the SQLite store', () => {
  useFolders()
  const backend = { url: `file:${useFolder()}` }
  const observer = useObserver(backend)
  describe.each(ON_ALL_STORES)('$commit and the current version', (release) => {
    const sides = useSides(release, backend)
    testContention(sides, observer, true)
    testDeath(sides, observer, true)
  })
})

describe('with the PostgreSQL store', () => {
  const postgres = usePostgres()
  useLocksInPostgres()
  const observer = useObserver(postgres)
  describe.each(ON_ALL_STORES)('$commit and the current version', (release) => {
    const sides = useSides(release, postgres)
    testContention(sides, observer, true)
    testDeath(sides, observer, false)
  })
})
