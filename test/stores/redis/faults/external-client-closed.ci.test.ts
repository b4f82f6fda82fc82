import { once } from 'node:events'
import { expect, test } from 'vitest'
import type { RawClient } from '../../../support/clients/libraries.js'
import {
  abortedBefore,
  type ClientKind,
  expectRejection,
  type FaultFixture,
  getServerExpiryMs,
  useFaultFixtures,
} from '../../../support/faults/fixture.js'
import { listenerCounts } from '../../../support/util/leaks.js'
import { settles } from '../../../support/util/settles.js'

/** C9: an external client that its owner closes, and the state of the client after the locksmith is closed. */

const openFixture = useFaultFixtures()
type ExternalVia = Exclude<ClientKind, 'our own connection'>
const EXTERNAL_VIAS: readonly ExternalVia[] = ['ioredis 6', 'redis 6']

/** The methods with which an owner closes a client, graceful ones first. */
const CLOSE_METHODS: Record<ExternalVia, Record<string, (client: RawClient) => unknown>> = {
  // A server that reads another request after QUIT may reset the connection and lose the reply. `quit` then rejects although it has
  // succeeded.
  'ioredis 6': { quit: (client) => client.quit().catch(() => {}), disconnect: (client) => client.disconnect() },
  'redis 6': { close: (client) => client.close(), destroy: (client) => client.destroy() },
}
const CASES = EXTERNAL_VIAS.flatMap((via) => Object.keys(CLOSE_METHODS[via]).map((method) => ({ via, method })))

const CLOSED = /closed|stopped reconnecting/

for (const { via, method } of CASES) {
  const closeClient = (client: RawClient) => CLOSE_METHODS[via][method]?.(client)

  test.concurrent(`${via}, ${method}(): a held lock becomes unknown, then lost; pending and new claims reject with the cause`, async (context) => {
    const fixture = await openFixture(context)
    // The first renewal detects the closed client, and must happen before the lease expires.
    const ttlMs = 3_000
    const client = await fixture.createClient(via)
    const [locksmith, other] = [await fixture.createLocksmith({ client, ttlMs }), await fixture.createLocksmith({ direct: true })]
    const lock = await locksmith.acquire(fixture.name)
    const { signal } = lock
    const otherLock = await other.acquire(`their ${fixture.name}`)
    const waiting = expectRejection(locksmith.acquire(otherLock.name))
    await fixture.eventually(async () => expect(await fixture.waiters(otherLock.name)).toHaveLength(1))
    // Ensures that the waiter's first request has had its reply too.
    await locksmith.query()

    await closeClient(client)
    const { message } = await fixture.events.waitFor('unknown')
    expect((message.error as Error).message).toMatch(CLOSED)
    lock.assertHeld()
    const reason = await abortedBefore(signal, getServerExpiryMs(performance.now() + lock.remainingMs, ttlMs))
    expect(reason).toMatchObject({ code: 'LOCK_LOST', key: fixture.name })
    expect(await lock.release()).toEqual({ released: false, reason: 'lost' })

    for (const claim of [waiting, expectRejection(locksmith.acquire(fixture.name)), expectRejection(locksmith.tryAcquire(fixture.name))]) {
      const error = await settles(claim)
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(CLOSED) })
      expect(error.cause).toBeInstanceOf(Error)
    }
    await settles(locksmith.close())
    await fixture.waitForSubscribers(1)
    await otherLock.release()
  })

  test.concurrent(`${via}, ${method}() before first use: acquire rejects immediately`, async (context) => {
    const fixture = await openFixture(context)
    const client = await fixture.createClient(via)
    const locksmith = await fixture.createLocksmith({ client })
    await closeClient(client)
    const error = await settles(expectRejection(locksmith.acquire(fixture.name)))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(CLOSED) })
  })
}

test.concurrent.for(EXTERNAL_VIAS)('%s: release() rejects with LOCK_UNAVAILABLE after the client was closed', async (via, context) => {
  const fixture = await openFixture(context)
  const client = await fixture.createClient(via)
  const locksmith = await fixture.createLocksmith({ client, ttlMs: 3_000 })
  const lock = await locksmith.acquire(fixture.name)
  await CLOSE_METHODS[via][via === 'redis 6' ? 'destroy' : 'disconnect']?.(client)
  if (via === 'ioredis 6') await once(client, 'end')
  const error = await settles(expectRejection(lock.release()))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name, message: expect.stringMatching(CLOSED) })
})

async function ping(client: RawClient, via: ExternalVia): Promise<unknown> {
  return via === 'redis 6' ? client.sendCommand(['PING']) : client.call('PING')
}

/** One listener for a symbol event stays on a node-redis client: see src/store/redis/clients/node-redis/library.ts. */
const namedListeners = (client: RawClient) =>
  Object.fromEntries(Object.entries(listenerCounts(client)).filter(([event]) => !event.startsWith('Symbol(')))

/** A subscription of the client's owner. */
function createOwnerSubscription(client: RawClient): { received: string[]; subscribe(): Promise<void> } {
  const received: string[] = []
  const onMessage = (text: string) => void received.push(text)
  return { received, subscribe: async () => void (await client.subscribe('news', onMessage)) }
}

test.concurrent.for(EXTERNAL_VIAS)('%s: closing the locksmith leaves the client unchanged', async (via, context) => {
  const fixture = await openFixture(context, {})
  const client = await fixture.createClient(via)
  const ownerSubscription = via === 'redis 6' ? createOwnerSubscription(client) : undefined
  await ownerSubscription?.subscribe()
  const listeners = namedListeners(client)
  const connections = (await fixture.redis.clientList()).length

  const [locksmith, second] = [await fixture.createLocksmith({ client }), await fixture.createLocksmith({ client })]
  const lock = await locksmith.acquire(fixture.name)
  const waiting = expectRejection(locksmith.acquire(fixture.name))
  const [secondLock] = [await second.acquire(`second ${fixture.name}`)]
  await fixture.events.waitFor('waiting')
  await locksmith.close()
  expect(await waiting).toMatchObject({ code: 'LOCK_CLOSED' })
  expect(lock.state).toBe('released')

  // The second locksmith on the client keeps working until it is closed too.
  expect(await secondLock.release()).toEqual({ released: true })
  await second.close()
  expect(await ping(client, via)).toBe('PONG')
  await fixture.eventually(async () => expect(await fixture.redis.clientList()).toHaveLength(connections))
  await fixture.waitForSubscribers(0)
  expect(namedListeners(client)).toEqual(listeners)
  await fixture.redis.command('PUBLISH', 'news', 'hello')
  if (ownerSubscription) await fixture.eventually(async () => expect(ownerSubscription.received).toEqual(['hello']))
})

test.concurrent.for(EXTERNAL_VIAS)('%s: a new locksmith can reuse the client of a closed one', async (via, context) => {
  const fixture: FaultFixture = await openFixture(context, {})
  const client = await fixture.createClient(via)
  const tokens: number[] = []
  for (let i = 0; i < 3; i++) {
    const locksmith = await fixture.createLocksmith({ client })
    const lock = await locksmith.acquire(fixture.name)
    const waiting = locksmith.acquire(fixture.name)
    await fixture.events.waitFor('waiting', i + 1)
    await lock.release()
    tokens.push(lock.fencingToken, (await waiting).fencingToken)
    await locksmith.close()
    await fixture.redis.killClients()
  }
  expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
})
