import { describe } from 'vitest'
import { useLockDir } from './file/temp-dir.js'
import { testContention, testProcessExit, useMixedFleet } from './mixed-fleet.js'
import { useObserver } from './observer.js'
import type { ReleasedVersion } from './released.js'
import { usePostgres } from './servers/postgres.js'

/** A rolling deploy under load, on SQLite and PostgreSQL: mutual exclusion holds whichever process is killed. */
export function testRollingDeploy(releases: readonly ReleasedVersion[]): void {
  describe('with the SQLite store', () => {
    const backend = { url: `file:${useLockDir()}` }
    const observer = useObserver(backend)
    describe.each(releases)('$commit and the current version', (release) => {
      const sides = useMixedFleet(release, backend)
      testContention(sides, observer, true)
      testProcessExit(sides, observer, true)
    })
  })

  describe('with the PostgreSQL store', () => {
    const postgres = usePostgres()
    const observer = useObserver(postgres)
    describe.each(releases)('$commit and the current version', (release) => {
      const sides = useMixedFleet(release, postgres)
      testContention(sides, observer, true)
      testProcessExit(sides, observer, false)
    })
  })
}
