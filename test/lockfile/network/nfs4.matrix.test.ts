// Needs user-mode Linux, and its file servers.

import { expect, test } from 'vitest'
import { describeFileSystem } from './scenarios.js'

describeFileSystem('NFS 4.2', { protocol: 'nfs', mountOptions: 'vers=4.2' }, (network) => {
  // If a client with a delegation becomes unreachable, the server delays the holder's renewal until that client's lease has ended.
  test('a waiter gets no delegation of the owner file', async () => {
    const [holder, waiter] = await Promise.all([network.startLocker('alpha'), network.startLocker('beta')])
    const file = `${network.dir}/awaited`
    // No renewal recalls the delegation during the test.
    const options = { stale: 3_600_000 }
    expect(await holder.call('tryLock', file, options)).toBe(true)
    expect(await waiter.call('getHolder', file, options)).toMatchObject({ hostname: 'alpha' })
    expect(await waiter.call('tryLock', file, options)).toBe(false)
    await network.kernel.run('touch', `${network.serverDir}/ordinary`)
    await network.kernel.run('on', 'beta', 'cat', `${network.dir}/ordinary`)
    const states = await network.kernel.run('bash', '-c', 'cat /proc/fs/nfsd/clients/*/states')
    expect(states.filter((line) => /type: deleg.*(awaited|ordinary)/.test(line))).toEqual([expect.stringContaining('ordinary')])
  })
})
