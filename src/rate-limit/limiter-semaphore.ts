/** One of the semaphores of a rate limiter, and its access to the locksmith. */

import { LockOptionError, type Locksmith, type Semaphore, type SemaphoreOptions } from '../api.js'
import { LIMITER_REQUEST, LIMITER_SERVICES, type LimiterLockKind, type LimiterRequest, type LimiterServices } from '../limiter-contract.js'

const STUB_REASON = 'must come from createLocksmith(), and return its semaphores unchanged. In a test, use a TestStore'

export class LimiterSemaphore {
  readonly semaphore: Semaphore
  readonly request: LimiterRequest
  /** The name that the locksmith was given. A wrapper of the locksmith may give the semaphore another one. */
  readonly lockName: string

  /** @param shownLimit the limit that `query()` shows */
  constructor(locksmith: Locksmith, name: string, kind: LimiterLockKind, limit: number, shownLimit = limit) {
    this.lockName = `${name}:${kind}`
    this.semaphore = locksmith.semaphore(this.lockName, limit)
    this.request = { name, kind, limit: shownLimit }
  }

  /**
   * Not cached, because the locksmith of NestJS can be replaced.
   *
   * @throws LockOptionError if the semaphore is a stub
   */
  get services(): LimiterServices {
    const services = (this.semaphore as { [LIMITER_SERVICES]?(): LimiterServices } | undefined)?.[LIMITER_SERVICES]?.()
    if (services === undefined) throw new LockOptionError('locksmith', 'a stub', STUB_REASON)
    return services
  }

  /** Marks the options of a request as those of this limiter. */
  mark(options: SemaphoreOptions, request = this.request): SemaphoreOptions {
    return { ...options, [LIMITER_REQUEST]: request } as SemaphoreOptions
  }
}
