import { expect, test } from 'vitest'
import { isCommon, LIBRARIES, type Library, load } from '../../support/clients/libraries.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { startProxy } from '../../support/servers/proxy.js'
import { useRedis } from '../../support/servers/redis.js'

/** A link on which each answer takes longer than a server is usually given: over satellites, or through a tunnel that is full. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const ROUND_TRIP_MS = 2_400

async function lockSlowly(library: Library<number>): Promise<void> {
  const proxy = await startProxy({ port: redis.port })
  const connected = library.of === undefined ? undefined : await library.connect(proxy.port)
  proxy.delay(ROUND_TRIP_MS / 2)
  const locksmith = makeLocksmith(connected === undefined ? { url: proxy.url } : { client: connected.raw as object })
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

test('a lock is granted, kept and released on a link of 2.4 s a round trip, with each common client', { timeout: 120_000 }, async () => {
  const libraries = LIBRARIES.filter((library) => isCommon(library) && !library.skip)
  load(libraries)
  await Promise.all(libraries.map(lockSlowly))
})
