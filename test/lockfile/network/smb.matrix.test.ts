// Needs user-mode Linux, and its file servers.

import { describe, expect, test } from 'vitest'
import { until } from '../../support/util/until.js'
import { Network, TEST_TIMEOUT_MS } from './network.js'
import { describeFileSystem, expectLongHolds, WAIT } from './scenarios.js'

// With leases, Samba 4.17 can leave the request to open a contended file unanswered.
describeFileSystem('SMB 3.1.1', { protocol: 'smb', mountOptions: 'vers=3.1.1,nolease' })

describe('SMB 3.1.1 with a cache that lasts longer than stale', { timeout: TEST_TIMEOUT_MS }, () => {
  const network = new Network({ protocol: 'smb', mountOptions: 'vers=3.1.1,actimeo=30' })

  test('a process does not take the lock of a live holder of either library', async () => {
    const [ours, theirs, waiter] = await Promise.all([
      network.startLocker('alpha'),
      network.startLocker('alpha', 'proper-lockfile'),
      network.startLocker('beta'),
    ])
    await expectLongHolds([
      { file: `${network.dir}/ours`, holder: ours, waiter },
      { file: `${network.dir}/theirs`, holder: theirs, waiter },
    ])
  })
})

// With leases, the client keeps a closed file open for some seconds. A directory that it has mistaken for a file has no such handle.
describe('SMB 3.1.1 with a wrong entry in its cache', { timeout: TEST_TIMEOUT_MS }, () => {
  const network = new Network({ protocol: 'smb', mountOptions: 'vers=3.1.1,actimeo=30,nolease' })

  // In contention, the client gets such an entry by itself, but rarely.
  test('a process goes without an owner file if a file has its name, but not if only the cache has that file', async () => {
    const locker = await network.startLocker('alpha')
    const file = `${network.dir}/data`
    await network.kernel.run('touch', `${network.serverDir}/data.lock.owner`)
    expect(await locker.call('tryLock', file, {})).toBe(true)
    await locker.call('release', file)
    await network.kernel.run('rm', `${network.serverDir}/data.lock.owner`)
    await until(() => locker.call('tryLock', file, {}), WAIT)
    expect(await locker.call('hasOwnerFile', file)).toBe(true)
  })
})

describe('SMB 3.1.1 on a server that rounds times to seconds', { timeout: TEST_TIMEOUT_MS }, () => {
  const network = new Network({ protocol: 'smb', mountOptions: 'vers=3.1.1', roundsTimes: true })

  test('a holder keeps its lock', async () => {
    const [holder, waiter] = await Promise.all([network.startLocker('alpha'), network.startLocker('beta')])
    await expectLongHolds([{ file: `${network.dir}/data`, holder, waiter }])
    expect(await network.kernel.run('date', '+%N', '-r', `${network.serverDir}/data.lock`)).toEqual(['000000000'])
  })
})
