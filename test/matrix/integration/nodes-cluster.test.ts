import { expect, test } from 'vitest'
import { createLocksmith, type LocksmithOptions } from '../../../src/index.js'
import { errorOf } from '../../support/locksmiths.js'
import { inMode } from '../../support/mode.mjs'
import { useCluster } from '../../support/servers/cluster.js'

// Nothing fails here: a node that the machine keeps waiting is not to be replaced.
const cluster = useCluster({ nodeTimeoutMs: 60_000 })

test('a Cluster is found out from one of its nodes, and from all of them', async () => {
  const addresses = cluster.seeds.map(({ host, port }) => `${host}:${port}`)
  const names = await cluster.namesApart()
  const ways: LocksmithOptions[] = [{ nodes: addresses }, { nodes: addresses.slice(-1) }, { url: `redis://${addresses[0]}` }]
  for (const options of ways) {
    const locksmith = createLocksmith(inMode(options))
    try {
      const locks = await Promise.all(names.map((name) => locksmith.acquire(name)))
      for (const [i, lock] of locks.entries()) {
        const owner = await cluster.ownerOf(names[i] as string)
        expect(await owner.command('HGET', `__halocksmith:{${names[i]}}`, 'used')).not.toBeNull()
        expect(await lock.release()).toEqual({ released: true })
      }
    } finally {
      await locksmith.close()
    }
  }
})

test('while no node takes another connection, locks are waited for', async () => {
  const setMost = (count: number) =>
    Promise.all(cluster.servers.nodes.map((node) => cluster.on(node).command('CONFIG', 'SET', 'maxclients', count)))
  const locksmith = createLocksmith(inMode({ nodes: cluster.seeds.map(({ port }) => port) }))
  try {
    await (await locksmith.acquire('a')).release()
    await setMost(1)
    for (const node of cluster.servers.nodes) await cluster.on(node).killClients()
    const patient = locksmith.acquire('a', { waitMs: 20_000 })
    const error = await errorOf(locksmith.acquire('a', { waitMs: 1_000 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('clients + cluster connections') })
    await setMost(1_000)
    expect(await (await patient).release()).toEqual({ released: true })
  } finally {
    await setMost(1_000)
    await locksmith.close()
  }
})
