import { afterEach } from 'vitest'
import halocksmith, { type HalocksmithOptions, type LockFunction } from '../../../src/index.js'
import type { TestRedis } from '../servers/redis.js'

/** Returns a function that creates halocksmith 2 lock functions on a server. They are closed after each test. */
export function useLegacy(redis: TestRedis): (options?: HalocksmithOptions) => LockFunction {
  const lockFunctions: LockFunction[] = []
  afterEach(() => Promise.all(lockFunctions.splice(0).map(forceClose)))
  return (options = {}) => {
    const lock = halocksmith({ nodes: [redis.port], ...options })
    lockFunctions.push(lock)
    return lock
  }
}

/** `close()` gives holders two seconds to release. None will after a test, so force-release their locks first. */
async function forceClose({ locksmith }: LockFunction): Promise<void> {
  const { held } = await locksmith.query().catch(() => ({ held: [] }))
  await Promise.all(held.map(({ name }) => locksmith.forceRelease(name)))
  await locksmith.close()
}
