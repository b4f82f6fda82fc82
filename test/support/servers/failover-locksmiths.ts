import { afterEach } from 'vitest'
import type { RedisServer } from '../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { withModeOptions } from '../mode.mjs'
import { until } from '../util/until.js'

/**
 * Returns a function that creates locksmiths that follow the primary of a replica set. They are closed after each test.
 *
 * @param getConnection returns the connection options, which are not known until a test runs
 */
export function useFailoverLocksmiths(getConnection: () => LocksmithOptions): (options?: LocksmithOptions) => Locksmith {
  const locksmiths: Locksmith[] = []
  afterEach(() => Promise.all(locksmiths.splice(0).map((locksmith) => locksmith.close())))
  return (options) => {
    const locksmith = createLocksmith(withModeOptions({ ...getConnection(), ...options }))
    locksmiths.push(locksmith)
    return locksmith
  }
}

/** Resolves when exactly `count` locksmiths are subscribed to grant notifications on a server. */
export async function waitForSubscribers(server: RedisServer, count = 1): Promise<void> {
  await until(async () => (await server.command('PUBSUB', 'CHANNELS', '__halocksmith:inbox:*')).length === count, {
    description: `${count} locksmiths are connected to ${server.port}`,
    timeoutMs: 10_000,
  })
}

/** Returns a lock's state hash from a server. */
export async function readLockState(server: RedisServer, name: string): Promise<string[]> {
  return server.command('HGETALL', `__halocksmith:{${name}}`)
}
