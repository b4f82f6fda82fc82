import { describe } from 'vitest'
import { useFileLocksmiths } from '../../../support/file/locks.js'
import { useLockDir } from '../../../support/file/temp-dir.js'
import { testContention, testProcessExit, useMixedFleet } from '../../../support/mixed-fleet.js'
import { useObserver } from '../../../support/observer.js'
import { ON_ALL_STORES } from '../../../support/released.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { usePostgresLocksmiths } from '../../../support/servers/postgres-locks.js'

/** A rolling deploy under load, on SQLite and PostgreSQL: mutual exclusion holds whichever process is killed. */

describe('with the SQLite store', () => {
  useFileLocksmiths()
  const backend = { url: `file:${useLockDir()}` }
  const observer = useObserver(backend)
  describe.each(ON_ALL_STORES)('$commit and the current version', (release) => {
    const sides = useMixedFleet(release, backend)
    testContention(sides, observer, true)
    testProcessExit(sides, observer, true)
  })
})

describe('with the PostgreSQL store', () => {
  const postgres = usePostgres()
  usePostgresLocksmiths()
  const observer = useObserver(postgres)
  describe.each(ON_ALL_STORES)('$commit and the current version', (release) => {
    const sides = useMixedFleet(release, postgres)
    testContention(sides, observer, true)
    testProcessExit(sides, observer, false)
  })
})
