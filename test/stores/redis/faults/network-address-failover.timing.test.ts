import { beforeAll, expect, test } from 'vitest'
import { ONE_PER_ADAPTER } from '../../../support/clients/adapters.js'
import { preloadLibraries } from '../../../support/clients/libraries.js'
import { expectRejection, type FaultFixture, useFaultFixtures } from '../../../support/faults/fixture.js'
import { settles } from '../../../support/util/settles.js'

/**
 * C11: DNS or a load balancer now routes an address to a new primary. The former primary keeps running as a replica, and Redis closes none
 * of its connections.
 */

/** A grace period follows each of these failovers. */
const SHORT_GRACE = { graceMs: 1_000, onWarning() {} }

const openFixture = useFaultFixtures()
beforeAll(() => preloadLibraries(ONE_PER_ADAPTER))

/** Resolves when new connections reach the new primary, which has all the data of the former one. */
async function failOver(former: FaultFixture, next: FaultFixture): Promise<void> {
  await next.redis.command('REPLICAOF', former.server.host, former.server.port)
  await former.eventually(async () => expect(await next.redis.command('INFO', 'replication')).toContain('master_link_status:up'))
  // WAIT only covers writes of its own connection, so write something. That also covers all earlier writes.
  await former.redis.command('SET', 'last', 1)
  await former.redis.command('DEL', 'last')
  expect(await former.redis.command('WAIT', 1, 5_000)).toBe(1)
  await next.redis.command('REPLICAOF', 'NO', 'ONE')
  await former.redis.command('REPLICAOF', next.server.host, next.server.port)
  former.proxy.routeTo(next.server)
}

const CONFIGURATIONS = {
  url: (fixture: FaultFixture) => ({ url: fixture.proxy.url }),
  'nodes with one address': (fixture: FaultFixture) => ({ nodes: [fixture.proxy.port] }),
  RESP2: (fixture: FaultFixture) => ({ nodes: [fixture.proxy.port], redis: { RESP: 2 } }),
}

test.concurrent.for(Object.entries(CONFIGURATIONS))(
  '%s: held locks, releases, waiters and new claims continue on the new primary',
  async ([, getOptions], context) => {
    const [fixture, next] = [await openFixture(context, {}), await openFixture(context, {})]
    const locksmith = await fixture.createLocksmith({ ...SHORT_GRACE, ...getOptions(fixture), ttlMs: 20_000 })
    const [kept, released] = [await locksmith.acquire(`kept ${fixture.name}`), await locksmith.acquire(`left ${fixture.name}`)]
    const other = await fixture.createLocksmith({ ...SHORT_GRACE, ...getOptions(fixture) })
    const held = await locksmith.acquire(fixture.name)
    const waiting = other.acquire(fixture.name)
    await fixture.events.waitFor('waiting')
    await failOver(fixture, next)

    expect(await settles(released.release())).toEqual({ released: true })
    expect(await settles(held.release())).toEqual({ released: true })
    expect((await settles(waiting)).fencingToken).toBeGreaterThan(held.fencingToken)
    await settles(locksmith.acquire(`new ${fixture.name}`))
    await fixture.eventually(() => kept.extend())
    kept.assertHeld()
    await Promise.all([locksmith.close(), other.close()])
    // The fixture checks for leftover keys on the former primary, so let it catch up first.
    await next.redis.command('WAIT', 1, 5_000)
    await fixture.redis.command('REPLICAOF', 'NO', 'ONE')
  },
)

test.concurrent('reconnects at most once a second during the failover', async (context) => {
  const [fixture, next] = [await openFixture(context, {}), await openFixture(context, {})]
  const locksmith = await fixture.createLocksmith({ ...SHORT_GRACE, url: fixture.proxy.url })
  await fixture.warmUp(locksmith)
  await fixture.redis.command('REPLICAOF', next.server.host, next.server.port)
  const startedMs = performance.now()
  const waiting = Array.from({ length: 20 }, () => locksmith.acquire(fixture.name, { waitMs: 30_000 }))
  // Two connections at first, then two per second: one for commands, and one to probe the server's role.
  await fixture.eventually(async () => expect(Math.max(...Array.from(fixture.proxy.connections, ({ id }) => id))).toBeGreaterThanOrEqual(9))
  expect(performance.now() - startedMs).toBeGreaterThan(2_900)
  fixture.proxy.routeTo(next.server)
  for (const lock of waiting) await (await settles(lock)).release()
  await locksmith.close()
  await fixture.redis.command('REPLICAOF', 'NO', 'ONE')
})

test.concurrent('follows a failover in which the addresses of the primary and the replica swap', async (context) => {
  const [fixture, next] = [await openFixture(context, {}), await openFixture(context, {})]
  next.proxy.routeTo(next.server)
  await next.redis.command('REPLICAOF', fixture.server.host, fixture.server.port)
  await fixture.eventually(async () => expect(await next.redis.command('INFO', 'replication')).toContain('master_link_status:up'))
  const locksmith = await fixture.createLocksmith({ ...SHORT_GRACE, nodes: [fixture.proxy.port, next.proxy.port] })
  const lock = await locksmith.acquire(fixture.name)
  await failOver(fixture, next)
  next.proxy.routeTo(fixture.server)
  // A release stops retrying after a few seconds, so wait until the locksmith has found the new primary.
  await fixture.eventually(() => lock.extend())
  expect(await settles(lock.release())).toEqual({ released: true })
  await (await settles(locksmith.acquire(fixture.name))).release()
  await locksmith.close()
  await fixture.redis.command('REPLICAOF', 'NO', 'ONE')
})

test.concurrent('a locksmith created during the failover finds the new primary', async (context) => {
  const [fixture, next] = [await openFixture(context, {}), await openFixture(context, {})]
  await fixture.redis.command('REPLICAOF', next.server.host, next.server.port)
  const locksmith = await fixture.createLocksmith()
  await expectRejection(locksmith.acquire(fixture.name, { waitMs: 500 }))
  fixture.proxy.routeTo(next.server)
  await fixture.eventually(async () => (await locksmith.acquire(fixture.name, { waitMs: 5_000 })).release())
  await locksmith.close()
  await fixture.redis.command('REPLICAOF', 'NO', 'ONE')
})

test.concurrent.for(ONE_PER_ADAPTER)(
  '$name: an external client that stays connected to the former primary does not block locking',
  async ({ connect }, context) => {
    const [fixture, next] = [await openFixture(context, {}), await openFixture(context, {})]
    const { client, dispose } = await connect(fixture.proxy.port)
    const [locksmith, other] = [
      await fixture.createLocksmith({ ...SHORT_GRACE, client, ttlMs: 20_000 }),
      await fixture.createLocksmith({ ...SHORT_GRACE, url: fixture.proxy.url }),
    ]
    const held = await locksmith.acquire(fixture.name)
    await fixture.warmUp(other)
    await failOver(fixture, next)
    expect(await settles(held.release())).toEqual({ released: true })
    const otherLock = await settles(other.acquire(fixture.name))
    // The waiter needs a notification from the new primary, which subscribers of the former one do not receive.
    const waiting = locksmith.acquire(fixture.name)
    await fixture.events.waitFor('waiting')
    await next.eventually(async () =>
      expect(await next.redis.command('PUBSUB', 'CHANNELS', `${fixture.keys.inboxPrefix}*`)).toHaveLength(2),
    )
    await otherLock.release()
    expect(await (await settles(waiting)).release()).toEqual({ released: true })
    await Promise.all([locksmith.close(), other.close()])
    await dispose()
    await next.redis.command('WAIT', 1, 5_000)
    await fixture.redis.command('REPLICAOF', 'NO', 'ONE')
  },
)
