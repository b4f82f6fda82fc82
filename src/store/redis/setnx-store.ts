/**
 * The store for rolling upgrades: its locks also exclude processes that still run halocksmith 2.
 *
 * A halocksmith 2 lock is a string at `<prefix><name>` that holds its expiry in Unix seconds. The holder deletes it, and others may take it
 * over once it has expired. This store writes that string in addition to the state of the default protocol (`lua/setnx.lua`), so it has
 * increasing tokens, detects lost locks, and also excludes stores that use the default protocol. There is no queue: waiters poll every
 * `pollMs`, and the first to find the lock free acquires it. docs/upgrading.md lists the remaining risks of halocksmith 2 processes.
 */

import { BoundedMap } from '../../util/collections/bounded-map.js'
import type { Clock } from '../../util/time/clock.js'
import { type ClaimReply, type ClaimRequest, isHolderRelease, OptionFailure, type ReleaseOptions, type ReleaseReply } from '../store.js'
import type { RedisClient } from './clients/client.js'
import { RedisStore, type RedisStoreOptions } from './redis-store.js'

export interface SetnxStoreOptions {
  /** A client of a single server. */
  client: RedisClient
  prefix: string
  clock?: Clock
  /** The polling interval of a waiter in ms. Jitter shortens it by up to 20%. Default 1,000. */
  pollMs?: number | undefined
  batchLimit?: number | undefined
  warnOnce?: RedisStoreOptions['warnOnce']
}

/** The same default as in halocksmith 2. */
const DEFAULT_POLL_MS = 1_000
/** How many in-doubt requests are tracked. If an older one still reaches the server, its grant expires with its lease. */
const MAX_IN_DOUBT = 1_000

export class SetnxStore extends RedisStore {
  /** The ids of failed requests, which may still reach the server. */
  private readonly inDoubt = new BoundedMap<string, true>(MAX_IN_DOUBT)

  constructor({ pollMs = DEFAULT_POLL_MS, ...options }: SetnxStoreOptions) {
    super({ ...options, checkEveryMs: pollMs, protocol: 'setnx' })
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    if (request.mode !== 'exclusive') throw unsupported('supports only exclusive locks: halocksmith 2 has no read locks or semaphores')
    if (request.acceptCachedResult) throw unsupported('does not support once(): halocksmith 2 has no cached results')
    if (request.steal) throw unsupported('does not support steal: a halocksmith 2 holder would not be notified')
    if (request.priority !== 0) throw unsupported('does not support priority: it has no queue')
    try {
      return await super.acquire(request)
    } catch (error) {
      this.inDoubt.set(request.id, true)
      throw error
    }
  }

  /** Cancels only a claim with a request in doubt. Waiters are not queued, so other cancellations would just leave a needless tombstone. */
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const withdraw = options?.withdraw === true && this.inDoubt.get(id) === true
    return super.release(name, id, { ...options, withdraw, outcome: undefined }, isHolderRelease(options))
  }

  override async downgrade(): Promise<never> {
    throw unsupported('supports only exclusive locks: halocksmith 2 has no read locks')
  }

  override async replacePermits(): Promise<never> {
    throw unsupported('supports only exclusive locks: halocksmith 2 has no semaphores')
  }

  /** This protocol has no cached results. */
  override async getResultTtlMs(): Promise<number> {
    return 0
  }

  override async forget(_name: string, _text?: string): Promise<boolean> {
    return false
  }
}

function unsupported(reason: string): OptionFailure {
  return new OptionFailure('protocol', 'setnx', reason)
}
