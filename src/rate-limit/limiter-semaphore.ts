/** One of the semaphores of a rate limiter, and its access to the locksmith. */

import type { Locksmith, Semaphore, SemaphoreOptions } from '../api.js'
import { LIMITER_REQUEST, LIMITER_SERVICES, type LimiterLockKind, type LimiterRequest, type LimiterServices } from '../limiter-contract.js'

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

  /** Undefined for a stub, whose limiter can only make calls. Not cached, because the locksmith of NestJS can be replaced. */
  get services(): LimiterServices | undefined {
    return (this.semaphore as { [LIMITER_SERVICES]?(): LimiterServices } | undefined)?.[LIMITER_SERVICES]?.()
  }

  /** Marks the options of a request as those of this limiter. */
  mark(options: SemaphoreOptions, isInSlot = false): SemaphoreOptions {
    const request = isInSlot ? { ...this.request, isInSlot } : this.request
    return { ...options, [LIMITER_REQUEST]: request } as SemaphoreOptions
  }
}
