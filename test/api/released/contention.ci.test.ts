/** A rolling deploy from 3.5.3 under load: mutual exclusion holds whichever process is killed. */

import { describe } from 'vitest'
import { useLockDir } from '../../support/file/temp-dir.js'
import { testContention, testProcessExit, useMixedFleet } from '../../support/mixed-fleet.js'
import { useObserver } from '../../support/observer.js'
import { V3_5_3 } from '../../support/released.js'
import { usePostgres } from '../../support/servers/postgres.js'

describe('with the SQLite store', () => {
  const backend = { url: `file:${useLockDir()}` }
  const observer = useObserver(backend)
  const sides = useMixedFleet(V3_5_3, backend)
  testContention(sides, observer)
  testProcessExit(sides, observer, true)
})

describe('with the PostgreSQL store', () => {
  const postgres = usePostgres()
  const observer = useObserver(postgres)
  const sides = useMixedFleet(V3_5_3, postgres)
  testContention(sides, observer)
  testProcessExit(sides, observer, false)
})
