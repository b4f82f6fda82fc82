// Needs user-mode Linux, and its file servers.

import { describe, expect, test } from 'vitest'
import { Network, TEST_TIMEOUT_MS } from './network.js'
import { describeFileSystem, expectLongHolds } from './scenarios.js'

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

describe('SMB 3.1.1 on a server that rounds times to seconds', { timeout: TEST_TIMEOUT_MS }, () => {
  const network = new Network({ protocol: 'smb', mountOptions: 'vers=3.1.1', roundsTimes: true })

  test('a holder keeps its lock', async () => {
    const [holder, waiter] = await Promise.all([network.startLocker('alpha'), network.startLocker('beta')])
    await expectLongHolds([{ file: `${network.dir}/data`, holder, waiter }])
    expect(await network.kernel.run('date', '+%N', '-r', `${network.serverDir}/data.lock`)).toEqual(['000000000'])
  })
})
