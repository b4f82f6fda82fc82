/**
 * Tracks the address of the primary. Resolves it before each connection attempt, on any sign of a failover, and every second while the
 * locksmith is in use, because a former primary may keep replying as if nothing had happened.
 */

import { singleFlight } from '../../../util/async/single-flight.js'
import type { Clock, Timer } from '../../../util/time/clock.js'
import type { RedisTarget } from '../options/targets.js'

/** What shows that a primary has not been replaced. Either part is enough. */
export interface PrimaryEvidence {
  /** The start of the last search that reached so many servers that the others could not fail over without them. */
  confirmedAtMs: number
  /** No replica has been promoted while this many follow the primary. */
  requiredReplicaCount: number
}

/** Finds the primary by querying nodes or sentinels. */
export interface PrimaryResolver {
  /** Settles within a timeout. Rejects with a `ClientError` if there is no primary or its address is unknown. */
  findPrimary(): Promise<RedisTarget>
  /** Updated by each search. Undefined if the resolver does not know how a failover is decided. */
  readonly evidence?: Readonly<PrimaryEvidence> | undefined
  /** Subscribes to failover notifications. */
  watchChanges?(onChange: () => void): void
  /** Called if the resolved node is not a primary. The nodes' host names may resolve to other machines by now. */
  invalidate?(): void
  close(): Promise<void>
}

/** How often the primary is resolved while the locksmith is in use. */
const REFRESH_INTERVAL_MS = 1_000
/** The locksmith counts as in use for this long after its last request. Held locks renew more often, unless their leases last minutes. */
const IDLE_MS = 60_000

export class PrimaryMonitor {
  /** The most recently resolved primary. */
  private last: RedisTarget | undefined
  private foundAtMs = 0
  private readonly find = singleFlight(() => this.resolver.findPrimary())
  private busy = false
  private usedAtMs = Number.NEGATIVE_INFINITY
  private timer: Timer | undefined
  private isWatching = false
  private closed = false

  constructor(
    private readonly resolver: PrimaryResolver,
    private readonly clock: Clock,
    /** Called when the client must reconnect because the primary has changed. */
    private readonly onPrimaryChanged: (reason: string) => void,
    /** The current primary is no longer trusted if no primary has been found for this long. */
    private readonly staleAfterMs = Number.POSITIVE_INFINITY,
  ) {}

  /** `host:port` of the most recently resolved primary. */
  get label(): string {
    return this.last?.label ?? 'the primary'
  }

  /** Resolves to the current primary. Rejects if there is none. */
  async resolvePrimary(): Promise<RedisTarget> {
    if (!this.isWatching) this.resolver.watchChanges?.(() => void this.refresh())
    this.isWatching = true
    this.last = await this.find()
    this.foundAtMs = this.clock.now()
    return this.last
  }

  /** Resolves the primary again, because it may have changed. Never rejects. */
  async refresh(): Promise<void> {
    const { last } = this
    if (last === undefined || this.closed) return
    await this.find().then(
      (primary) => {
        this.foundAtMs = this.clock.now()
        if (primary.label === this.last?.label || this.last !== last || this.closed) return
        this.last = primary
        this.onPrimaryChanged(`the primary changed from ${last.label} to ${primary.label}`)
      },
      // Usually the connection is lost too, and nothing needs to be done here.
      (error: Error) => {
        if (this.closed || this.clock.now() - this.foundAtMs < this.staleAfterMs) return
        this.foundAtMs = this.clock.now()
        this.onPrimaryChanged(error.message)
      },
    )
  }

  /** @param busy whether requests are in flight */
  setBusy(busy: boolean): void {
    this.busy = busy
    this.usedAtMs = this.clock.now()
    if (busy) this.armTimer()
  }

  async close(): Promise<void> {
    this.closed = true
    this.timer?.cancel()
    await this.resolver.close()
  }

  private armTimer(): void {
    if (this.timer !== undefined || this.closed) return
    this.timer = this.clock.after(REFRESH_INTERVAL_MS, () => {
      this.timer = undefined
      if (!this.busy && this.clock.now() - this.usedAtMs > IDLE_MS) return
      void this.refresh()
      this.armTimer()
    })
  }
}
