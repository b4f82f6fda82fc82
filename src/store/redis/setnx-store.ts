/**
 * The store for programs that are being upgraded. Its locks also exclude processes that still run halocksmith 2.
 *
 * A lock of halocksmith 2 is a text at `<prefix><name>`: the Unix second in which it ends. Its holder deletes it, and others may take it
 * over when it has ended. This store writes such a text in addition to the state of the default protocol (`lua/setnx.lua`). So it has
 * growing tokens, notices lost locks, and excludes stores with the default protocol too. There is no queue: waiters ask every `pollMs`, and
 * the first that finds the lock free gets it. docs/upgrading.md says what processes of halocksmith 2 can still do wrong.
 */

import { BoundedMap } from '../../util/collections/bounded-map.js'
import type { Clock } from '../../util/time/clock.js'
import { type ClaimReply, type ClaimRequest, OptionFailure, type ReleaseOptions, type ReleaseReply } from '../store.js'
import type { RedisClient } from './clients/client.js'
import { RedisStore } from './redis-store.js'

export interface SetnxStoreOptions {
  /** A client of a single server. */
  client: RedisClient
  prefix: string
  clock?: Clock
  /** How often a waiter asks, in ms. The actual interval is up to a fifth shorter, at random. Default 1,000. */
  pollMs?: number | undefined
  batchLimit?: number | undefined
}

/** As in halocksmith 2. */
const POLL_MS = 1_000
/** How many unanswered requests are remembered. If an older one still arrives, its grant ends with its lease. */
const REMEMBERED = 1_000

export class SetnxStore extends RedisStore {
  /** The ids of failed requests, which may still reach the server. */
  private readonly unanswered = new BoundedMap<string, true>(REMEMBERED)

  constructor({ pollMs = POLL_MS, ...options }: SetnxStoreOptions) {
    super({ ...options, checkEveryMs: pollMs, protocol: 'setnx' })
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    if (request.mode !== 'exclusive') throw refusal('has exclusive locks only: halocksmith 2 has neither readers nor permits')
    if (request.acceptCachedResult) throw refusal('has no results of `once` to share: halocksmith 2 knows none')
    if (request.steal) throw refusal('lets nobody steal: processes of halocksmith 2 would not hear of it')
    if (request.priority !== 0) throw refusal('knows no priority: there is no queue')
    try {
      return await super.acquire(request)
    } catch (error) {
      this.unanswered.set(request.id, true)
      throw error
    }
  }

  /**
   * Withdraws a claim only if one of its requests may still reach the server. Waiters have no place in a queue here, so every other
   * withdrawal would find nothing, and leave a mark for it.
   */
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const withdraw = options?.withdraw === true && this.unanswered.get(id) === true
    return super.release(name, id, { ...options, withdraw })
  }

  override async downgrade(): Promise<never> {
    throw refusal('has exclusive locks only: halocksmith 2 has no readers')
  }

  /** There are no outcomes to forget. */
  override async forget(_name: string, _text?: string): Promise<boolean> {
    return false
  }
}

function refusal(reason: string): OptionFailure {
  return new OptionFailure('protocol', 'setnx', reason)
}
