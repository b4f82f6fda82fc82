// Repeats test/stores/redis/faults/network-slow.ci.test.ts with each common client library.

import { expect, test } from 'vitest'
import { isInDefaultSuite, LIBRARIES, type Library, preloadLibraries } from '../../support/clients/libraries.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { startProxy } from '../../support/servers/proxy.js'
import { useRedis } from '../../support/servers/redis.js'

/** A link whose round trip exceeds the usual request timeout, such as a satellite link or a congested tunnel. */

const redis = useRedis()
const createTestLocksmith = useLocksmiths(redis)
const ROUND_TRIP_MS = 2_400

async function lockOverSlowLink(library: Library<number>): Promise<void> {
  const proxy = await startProxy({ port: redis.port })
  const connected = library.clientId === undefined ? undefined : await library.connect(proxy.port)
  proxy.delay(ROUND_TRIP_MS / 2)
  const locksmith = createTestLocksmith(connected === undefined ? { url: proxy.url } : { client: connected.raw as object })
  const name = `slow ${library.name}`
  const lock = await locksmith.acquire(name, { ttlMs: 15_000 })
  const next = locksmith.acquire(name)
  await lock.extend()
  expect(lock.state, name).toBe('held')
  expect(await lock.release()).toEqual({ released: true })
  expect(await (await next).release()).toEqual({ released: true })
  proxy.delay(0)
  await locksmith.close()
  await connected?.dispose()
}

test('acquires, extends and releases with a 2.4 s round trip, with each common client', { timeout: 120_000 }, async () => {
  const libraries = LIBRARIES.filter((library) => isInDefaultSuite(library) && !library.skip)
  preloadLibraries(libraries)
  await Promise.all(libraries.map(lockOverSlowLink))
})
