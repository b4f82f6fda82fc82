import { expect, onTestFinished, test } from 'vitest'
import type { Seed } from '../../../support/clients/libraries.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { settles } from '../../../support/util/settles.js'
import { eventually } from '../../../support/util/until.js'
import { type ApplicationKind, getApplicationKinds } from './applications.js'
import { openLocksmith } from './deployments.js'

/** With the default settings of ioredis, the application's client stays on a former primary for as long as that accepts writes. */

const DATABASE = 3
const replicas = useReplicaSet({ shared: true, replicas: 1, sentinels: 1 })

async function holdLock(kind: ApplicationKind) {
  const seeds = replicas.set.sentinels.map(({ host, port }) => ({ host, port })) as [Seed]
  const application = await kind.connect({ seeds, tlsAddresses: {} }, { database: DATABASE })
  onTestFinished(async () => void (await application.close()))
  const locksmith = openLocksmith({ client: application.client, graceMs: 0 })
  return { name: kind.name, locksmith, lock: await settles(locksmith.acquire(kind.name)) }
}

test('the locks of every library move to the new primary while the former one still accepts writes', async () => {
  const { set } = replicas
  const holders = await Promise.all(getApplicationKinds('sentinel').map(holdLock))
  await set.whenLinked()
  const former = await set.primary()
  // The sentinel would demote it after ten seconds, and thereby disconnect all its clients.
  await former.command('ACL', 'SETUSER', 'default', '-slaveof', '-replicaof')

  const promoted = await set.failover()
  const rival = openLocksmith({ url: `${promoted.url}/${DATABASE}`, graceMs: 0 })
  const getExpiry = async (name: string) => (await rival.query({ name })).held[0]?.expiresInMs

  for (const { name, locksmith, lock } of holders) {
    await eventually(
      async () => {
        await lock.extend(600_000)
        expect(await getExpiry(name)).toBeGreaterThan(300_000)
      },
      { description: `${name} renews on the new primary`, timeoutMs: 10_000, intervalMs: 50 },
    )
    expect(await lock.release()).toEqual({ released: true })

    await settles(rival.acquire(name))
    expect(await locksmith.tryAcquire(name)).toBeNull()
  }
  expect((await former.command('ROLE'))[0]).toBe('master')
})
