/** Several holders at a time, within a limit. */

import { type AcquireOptions, checkLimit, checkPermits } from '../options/acquire.js'
import { type ClaimRunner, createLockDefinition, type LockDefinition } from './lock-definition.js'

/** Options of one acquire of a semaphore. */
export interface SemaphoreOptions extends AcquireOptions {
  /** How many permits to take at once, from 1 to the semaphore's limit. Default 1. */
  permits?: number | undefined
}

/** A lock with several holders at a time, which have at most `limit` permits in all. */
export interface Semaphore extends LockDefinition<SemaphoreOptions> {
  /** How many permits there are, in all processes together. */
  readonly limit: number
}

/** @throws LockOptionError the limit is not a whole number from 1 up */
export function createSemaphore(runner: ClaimRunner, name: string, limit: number, defaults?: AcquireOptions): Semaphore {
  checkLimit(limit)
  const recipe = createLockDefinition<SemaphoreOptions>(runner, name, defaults, (options) => {
    const { permits = 1, ...rest } = options ?? {}
    return [{ mode: 'counted', permits: checkPermits(permits, limit), limit }, rest]
  })
  return Object.freeze({ ...recipe, limit })
}
