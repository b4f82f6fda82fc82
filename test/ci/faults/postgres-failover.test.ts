import { describe, expect, onTestFinished, test } from 'vitest'
import { errorOf } from '../../support/locksmiths.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { Contenders, expectRefusal, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { PostgresProxy } from '../../support/servers/postgres-proxy.js'
import type { PostgresServer } from '../../support/servers/postgres-server.js'
import { settles } from '../../support/util/settles.js'

/** A replica is promoted and replaces the primary at the same address. */

describe.each([true, false])('synchronous replication: %j', (synchronous) => {
  const postgres = usePostgres()
  const createLocksmith = useLocksInPostgres()
  useWorkers()

  async function startReplica(): Promise<PostgresServer> {
    const replica = await postgres.server.replica({ synchronous })
    onTestFinished(async () => {
      await replica.dispose()
      await postgres.server.start()
      await postgres.server.query('ALTER SYSTEM RESET synchronous_standby_names')
      await postgres.server.query('SELECT pg_reload_conf()')
    })
    return replica
  }

  test('continues locking, and can lose only unreplicated writes', async () => {
    const { server } = postgres
    const database = await postgres.database()
    const replica = await startReplica()
    const proxy = await PostgresProxy.start(server.port)
    const contenders = await Contenders.start(database.url({ port: proxy.port }), { ttlMs: synchronous ? 600_000 : 10_000 })
    for (let holds = 0; holds < 50; holds++) await contenders.entered()
    await server.stop()
    proxy.refuse()
    await replica.promote()
    proxy.leadTo(replica.port)
    proxy.cut()
    await proxy.accept()
    // If a release was lost in the failover, its grant may have to expire first.
    await contenders.entered()
    for (let holds = 0; holds < 50; holds++) await contenders.entered()
    const { violations, failures } = await contenders.end()
    expect(failures).toEqual([])
    if (synchronous) expect(violations).toEqual([])
  })

  test('rejects the address of a replica until the replica is promoted', async () => {
    const database = await postgres.database()
    const replica = await startReplica()
    const locksmith = createLocksmith({ url: replica.url({ database: database.name }) })
    // The replica may be a demoted primary whose address will soon point elsewhere, so a call without a timeout keeps waiting.
    const waiting = locksmith.acquire('k')
    await expectRefusal(() => locksmith.acquire('other', { waitMs: 1_000 }), /replica|read-only|standby/, /primary/)
    await postgres.server.stop()
    await replica.promote()
    await settles(waiting)
  })

  test.runIf(synchronous)('grants no more locks on a former primary that is still running', async () => {
    const database = await postgres.database()
    const [before, after] = [
      createLocksmith({ url: database.url() }),
      () => createLocksmith({ url: replica.url({ database: database.name }) }),
    ]
    await before.using('k', () => {})
    const replica = await startReplica()
    await replica.promote()
    const lock = await after().acquire('k')
    expect(await errorOf(before.acquire('k', { waitMs: 3_000 }))).toMatchObject({
      code: expect.stringMatching(/LOCK_(UNAVAILABLE|TIMEOUT)/),
    })
    lock.assertHeld()
    // The former primary cannot commit anymore, so a graceful close would be impossible.
    await postgres.server.stop()
  })
})
