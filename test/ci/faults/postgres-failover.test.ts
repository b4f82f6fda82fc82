import { describe, expect, onTestFinished, test } from 'vitest'
import { errorOf } from '../../support/locksmiths.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { Contenders, expectRefusal, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { PostgresProxy } from '../../support/servers/postgres-proxy.js'
import type { PostgresServer } from '../../support/servers/postgres-server.js'
import { settles } from '../../support/util/settles.js'

/** A replica takes the place of the server, under the same address. */

describe.each([true, false])('if replication is synchronous: %j', (synchronous) => {
  const postgres = usePostgres()
  const makeLocksmith = useLocksInPostgres()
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

  test('locking goes on, and only what was not replicated can be lost', async () => {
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
    // A grant that was lost with its holder's release may have to end by its lease.
    await contenders.entered()
    for (let holds = 0; holds < 50; holds++) await contenders.entered()
    const { violations, failures } = await contenders.end()
    expect(failures).toEqual([])
    if (synchronous) expect(violations).toEqual([])
  })

  test('an address that leads to a replica is refused, until that is the primary', async () => {
    const database = await postgres.database()
    const replica = await startReplica()
    const locksmith = makeLocksmith({ url: replica.url({ database: database.name }) })
    // It may be the primary's former self, and the address lead elsewhere soon: whoever can wait does.
    const waiting = locksmith.acquire('k')
    await expectRefusal(() => locksmith.acquire('other', { waitMs: 1_000 }), /replica|read-only|standby/, /primary/)
    await postgres.server.stop()
    await replica.promote()
    await settles(waiting)
  })

  test.runIf(synchronous)('an old primary that still runs grants nothing more', async () => {
    const database = await postgres.database()
    const [before, after] = [makeLocksmith({ url: database.url() }), () => makeLocksmith({ url: replica.url({ database: database.name }) })]
    await before.using('k', () => {})
    const replica = await startReplica()
    await replica.promote()
    const lock = await after().acquire('k')
    expect(await errorOf(before.acquire('k', { waitMs: 3_000 }))).toMatchObject({
      code: expect.stringMatching(/LOCK_(UNAVAILABLE|TIMEOUT)/),
    })
    lock.assertHeld()
    // Nothing is committed there any more, so nobody could close in order.
    await postgres.server.stop()
  })
})
