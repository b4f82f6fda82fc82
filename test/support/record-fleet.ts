/** Tests a mixed fleet on MySQL or MongoDB. */

import { describe } from 'vitest'
import { guard } from '../../src/fence/index.js'
import type { LocksmithOptions } from '../../src/index.js'
import { testContention, testHandoff, testProcessExit, testSharedFeatures, testStoredData, useMixedFleet } from './mixed-fleet.js'
import { useObserver } from './observer.js'
import { requireRelease, V3_5_3 } from './released.js'
import type { TestServer } from './servers/record-servers.js'
import { type GuardSubject, testGuard } from './store/guard-suite.js'

/**
 * @param createStore resolves to the URL of an unused database
 * @param getGuardOptions for the locksmiths in the tests of `guard()`, which all run in this process
 */
export function testRecordFleet(
  target: TestServer,
  createStore: () => Promise<string>,
  getLibrary: () => Pick<GuardSubject, 'transact' | 'outside'>,
  getGuardOptions?: () => LocksmithOptions,
): void {
  const observer = useObserver(target)
  const getVersions = useMixedFleet(V3_5_3, target)
  testHandoff(getVersions, observer)
  testSharedFeatures(getVersions, observer)
  testStoredData(getVersions, createStore)
  testContention(getVersions, observer)
  testProcessExit(getVersions, observer, false)

  // Each `guard()` also receives the locks of the other version.
  describe.each([
    ['older', 'older', 'newer'],
    ['older', 'newer', 'older'],
    ['newer', 'older', 'newer'],
    ['newer', 'newer', 'older'],
  ] as const)('the %s guard(), with the %s version before the %s one', (guardVersion, first, second) => {
    testGuard(() => {
      let count = 0
      const create = () => getVersions()[count++ === 0 ? first : second].createLocksmith(getGuardOptions?.())
      return { ...getLibrary(), create, guard: guardVersion === 'older' ? requireRelease(V3_5_3, 'fence').guard : guard }
    }, first === 'newer')
  })
}
