import { beforeAll, expect, type TestContext, test, vi } from 'vitest'
import type { Locksmith } from '../../../../src/index.js'
import { AdaptiveTimeout } from '../../../../src/store/redis/pipeline/adaptive-timeout.js'
import { ONE_PER_ADAPTER } from '../../../support/clients/adapters.js'
import { preloadLibraries } from '../../../support/clients/libraries.js'
import { type FaultFixture, useFaultFixtures } from '../../../support/faults/fixture.js'
import type { ProxyConnection } from '../../../support/servers/proxy.js'
import { settles } from '../../../support/util/settles.js'

/**
 * C12: a load balancer or firewall has dropped a connection silently. Data sent on it is lost without an error, and a new connection works
 * immediately.
 */

const openFixture = useFaultFixtures()
// A single attempt times out after two seconds, and detecting the dead connection takes one of them. A busy machine may need more than the
// other.
const timeoutSpy = vi.spyOn(AdaptiveTimeout.prototype, 'timeoutMs', 'get').mockReturnValue(15_000)
beforeAll(() => preloadLibraries(ONE_PER_ADAPTER))

/** Drops the matching connections that are open now. Later connections are not affected. */
const drop = ({ proxy }: FaultFixture, filter: (link: ProxyConnection) => boolean = () => true): void => proxy.blackHole(filter)

const BUILTIN_OPTIONS = { RESP3: {}, RESP2: { redis: { RESP: 2 } } }

const REQUESTS: Record<string, (locksmith: Locksmith, fixture: FaultFixture) => Promise<unknown>> = {
  'acquire()': async (locksmith, { name }) => (await locksmith.acquire(name)).release(),
  'tryAcquire()': async (locksmith, { name }) => expect(await (await locksmith.tryAcquire(name))?.release()).toEqual({ released: true }),
  'query() of one name': (locksmith, { name }) => locksmith.query({ name }),
  'query() of all names': (locksmith) => locksmith.query(),
}

for (const [operation, request] of Object.entries(REQUESTS)) {
  test.concurrent.for(Object.entries(BUILTIN_OPTIONS))(`%s: ${operation} succeeds on a new connection`, async ([, options], context) => {
    const fixture = await openFixture(context)
    const locksmith = await fixture.createLocksmith(options)
    await fixture.warmUp(locksmith)
    drop(fixture)
    await settles(request(locksmith, fixture))
  })
}

test.concurrent('extends and releases a held lock on a new connection', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith()
  const [lock, other] = [await locksmith.acquire(fixture.name), await locksmith.acquire(`other ${fixture.name}`)]
  drop(fixture)
  await settles(lock.extend())
  drop(fixture)
  expect(await settles(lock.release())).toEqual({ released: true })
  expect(await settles(other.release())).toEqual({ released: true })
  expect(fixture.events.all('lost')).toEqual([])
})

async function openWithExternalClient(context: TestContext, { connect }: (typeof ONE_PER_ADAPTER)[number]) {
  const fixture = await openFixture(context)
  const { client, ownerPing, dispose } = await connect(fixture.proxy.port)
  const locksmith = await fixture.createLocksmith({ client })
  context.onTestFinished(async () => {
    await locksmith.close()
    await dispose()
  })
  await fixture.warmUp(locksmith)
  return { fixture, locksmith, ownerPing }
}

// Not concurrent: GLIDE's second client has to connect within GLIDE's own request timeout.
test.for(ONE_PER_ADAPTER)('$name: acquires locks although the external client’s connection was dropped', async (library, context) => {
  const { fixture, locksmith } = await openWithExternalClient(context, library)
  drop(fixture)
  await settles(locksmith.acquire(fixture.name))
  drop(fixture)
  expect(await settles(locksmith.tryAcquire(fixture.name))).toBeNull()
})

test.concurrent.for(ONE_PER_ADAPTER)('$name: wakes a waiter although its subscriber connection was dropped', async (library, context) => {
  const { fixture, locksmith } = await openWithExternalClient(context, library)
  const other = await fixture.createLocksmith({ direct: true })
  const held = await other.acquire(fixture.name)
  const waiting = locksmith.acquire(fixture.name)
  await fixture.events.waitFor('waiting')
  const [droppedLink] = [...fixture.proxy.connections].filter(({ subscribed }) => subscribed)
  drop(fixture, ({ subscribed }) => subscribed)
  await fixture.eventually(async () =>
    expect([...fixture.proxy.connections].some((link) => link.subscribed && link !== droppedLink)).toBe(true),
  )
  await held.release()
  await settles(waiting)
})

// Runs last and not concurrently, because it depends on real time.
test('detects the dead connection within the default timeout of a single attempt', async (context) => {
  timeoutSpy.mockRestore()
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith()
  await fixture.warmUp(locksmith)
  drop(fixture)
  expect(await (await locksmith.tryAcquire(fixture.name))?.release()).toEqual({ released: true })
})
