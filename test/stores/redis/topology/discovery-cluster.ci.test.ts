import { expect, test } from 'vitest'
import { createLocksmith, type LocksmithOptions } from '../../../../src/index.js'
import { getRejection } from '../../../support/locksmiths.js'
import { withModeOptions } from '../../../support/mode.mjs'
import { useCluster } from '../../../support/servers/cluster.js'
import { eventually } from '../../../support/util/until.js'

// No node fails in these tests. The long timeout keeps a busy machine from triggering a failover.
const cluster = useCluster({ nodeTimeoutMs: 60_000 })

test('discovers a Cluster from one of its nodes or from all of them', async () => {
  const addresses = cluster.seeds.map(({ host, port }) => `${host}:${port}`)
  const names = await cluster.getNamePerPrimary()
  const configurations: LocksmithOptions[] = [{ nodes: addresses }, { nodes: addresses.slice(-1) }, { url: `redis://${addresses[0]}` }]
  for (const options of configurations) {
    const locksmith = createLocksmith(withModeOptions(options))
    try {
      const locks = await Promise.all(names.map((name) => locksmith.acquire(name)))
      for (const [i, lock] of locks.entries()) {
        const owner = await cluster.getOwner(names[i] as string)
        expect(await owner.command('HGET', `__halocksmith:{${names[i]}}`, 'used')).not.toBeNull()
        expect(await lock.release()).toEqual({ released: true })
      }
    } finally {
      await locksmith.close()
    }
  }
})

test('claims wait while no node accepts another connection', async () => {
  const setMaxClients = (count: number) =>
    Promise.all(cluster.servers.nodes.map((node) => cluster.on(node).command('CONFIG', 'SET', 'maxclients', count)))
  const locksmith = createLocksmith(withModeOptions({ nodes: cluster.seeds.map(({ port }) => port) }))
  try {
    await (await locksmith.acquire('a')).release()
    await setMaxClients(1)
    for (const node of cluster.servers.nodes) await cluster.on(node).killClients()
    const longWait = locksmith.acquire('a', { waitMs: 20_000 })
    // Until a node has refused the new connection, the error can only report the lost one.
    await eventually(async () => {
      const error = await getRejection(locksmith.acquire('a', { waitMs: 1_000 }))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('clients + cluster connections') })
    })
    await setMaxClients(1_000)
    expect(await (await longWait).release()).toEqual({ released: true })
  } finally {
    await setMaxClients(1_000)
    await locksmith.close()
  }
})
