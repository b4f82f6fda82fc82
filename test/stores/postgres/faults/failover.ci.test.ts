import { describe, expect, onTestFinished, test } from 'vitest'
import { getRejection, useLocksmiths } from '../../../support/locksmiths.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { Contenders, expectPermanentError } from '../../../support/servers/postgres-locks.js'
import type { PostgresServer } from '../../../support/servers/postgres-server.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'
import { expectNoMissesOnReplica } from '../../../support/store/lagging-member.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** A replica is promoted and replaces the primary at the same address. */

describe.each([true, false])('synchronous replication: %j', (synchronous) => {
  const postgres = usePostgres()
  const createLocksmith = useLocksmiths()
  useWorkers()

  async function startReplica(): Promise<PostgresServer> {
    const replica = await postgres.server.startReplica({ synchronous })
    onTestFinished(async () => {
      await replica.dispose()
      await postgres.server.start()
      await postgres.server.query('ALTER SYSTEM RESET synchronous_standby_names')
      await postgres.server.query('SELECT pg_reload_conf()')
    })
    return replica
  }

  test('continues locking, with one holder at a time', async () => {
    const { server } = postgres
    const database = await postgres.createDatabase()
    const replica = await startReplica()
    const proxy = await TcpProxy.start(server.port)
    // A synchronous standby has every write, so progress must depend on neither a lease nor a grace period.
    const ttlMs = synchronous ? 600_000 : 10_000
    const contenders = await Contenders.start(database.url({ port: proxy.port }), { ttlMs, graceMs: ttlMs })
    for (let holds = 0; holds < 50; holds++) await contenders.measureNextAcquire()
    await server.stop()
    proxy.refuse()
    await replica.promote()
    proxy.routeTo(replica.port)
    proxy.resetConnections()
    await proxy.accept()
    // After an asynchronous failover, the grace period has to end first.
    await contenders.measureNextAcquire()
    for (let holds = 0; holds < 50; holds++) await contenders.measureNextAcquire()
    expect(await contenders.stop()).toMatchObject({ violations: [], failures: [] })
  })

  test('rejects the address of a replica until the replica is promoted', async () => {
    const database = await postgres.createDatabase()
    const replica = await startReplica()
    const locksmith = createLocksmith({ url: replica.url({ database: database.name }) })
    // The first login on a new replica can take longer than the wait below.
    await getRejection(locksmith.tryAcquire('other'))
    // The replica may be a demoted primary whose address will soon point elsewhere, so a call without a timeout keeps waiting.
    const waiting = locksmith.acquire('k')
    await expectPermanentError(() => locksmith.acquire('other', { waitMs: 1_000 }), /replica|read-only|standby/, /primary/)
    await postgres.server.stop()
    await replica.promote()
    await settles(waiting)
  })

  test.runIf(!synchronous)('reports no lock as missing on a replica that lags, and still lists locks', async () => {
    const database = await postgres.createDatabase()
    const ahead = createLocksmith({ url: database.url() })
    await ahead.using('start', () => {})
    const replica = await startReplica()
    await replica.query('SELECT pg_wal_replay_pause()')
    await until(async () => (await replica.query("SELECT WHERE pg_get_wal_replay_pause_state() = 'paused'")).length > 0)
    const behind = createLocksmith({ url: replica.url({ database: database.name }) })
    expect(await behind.query({ name: 'k' })).toEqual({ held: [], pending: [] })
    await expectNoMissesOnReplica(ahead, behind)
  })

  test.runIf(synchronous)('grants no more locks on a former primary that is still running', async () => {
    const database = await postgres.createDatabase()
    const [before, after] = [
      createLocksmith({ url: database.url() }),
      () => createLocksmith({ url: replica.url({ database: database.name }) }),
    ]
    await before.using('k', () => {})
    const replica = await startReplica()
    await replica.promote()
    const lock = await after().acquire('k')
    expect(await getRejection(before.acquire('k', { waitMs: 3_000 }))).toMatchObject({
      code: expect.stringMatching(/LOCK_(UNAVAILABLE|TIMEOUT)/),
    })
    lock.assertHeld()
    // The former primary cannot commit anymore, so a graceful close would be impossible.
    await postgres.server.stop()
  })
})
