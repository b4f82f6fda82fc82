/**
 * Knows where the primary is. Asks before each attempt to connect, when something hints at a change, and every second while the locksmith
 * is in use: a former primary may go on answering as if nothing had happened.
 */

import type { Clock, Timer } from '../../../util/time/clock.js'
import type { RedisTarget } from '../options/targets.js'

/** Finds the primary, by asking nodes or sentinels. */
export interface PrimaryResolver {
  /** Settles within a time limit. Rejects with a `ClientError` if there is no primary, or nobody tells where it is. */
  findPrimary(): Promise<RedisTarget>
  /** Subscribes to messages about changes. */
  watchChanges?(news: () => void): void
  /** Called if the node that was found is no primary. Then the nodes' names may lead to other machines by now. */
  invalidate?(): void
  close(): Promise<void>
}

/** How often the finder is asked while the locksmith is in use. */
const LOOK_EVERY_MS = 1_000
/** The locksmith is in use until so long after its last request. Held locks are renewed more often, unless their leases last for minutes. */
const USE_MS = 60_000

export class PrimaryMonitor {
  /** Where the primary was found last. */
  private last: RedisTarget | undefined
  private foundAtMs = 0
  private looking: Promise<RedisTarget> | undefined
  private busy = false
  private usedAtMs = Number.NEGATIVE_INFINITY
  private timer: Timer | undefined
  private listening = false
  private closed = false

  constructor(
    private readonly finder: PrimaryResolver,
    private readonly clock: Clock,
    /** Called when the connection should be made anew, because the primary has moved. */
    private readonly moved: (reason: string) => void,
    /** If no primary was found for so long, the present one is not trusted any more. */
    private readonly doubtAfterMs = Number.POSITIVE_INFINITY,
  ) {}

  /** `host:port` of the primary that was found last. */
  get label(): string {
    return this.last?.label ?? 'the primary'
  }

  /** Resolves to the address to connect to now. Rejects if there is no primary. */
  async resolvePrimary(): Promise<RedisTarget> {
    if (!this.listening) this.finder.watchChanges?.(() => this.refresh())
    this.listening = true
    this.last = await this.find()
    this.foundAtMs = this.clock.now()
    return this.last
  }

  /** Looks for the primary, because something may have changed. */
  refresh(): void {
    const { last } = this
    if (last === undefined || this.closed) return
    this.find().then(
      (found) => {
        this.foundAtMs = this.clock.now()
        if (found.label === this.last?.label || this.last !== last || this.closed) return
        this.last = found
        this.moved(`the primary is ${found.label} now, and not ${last.label}`)
      },
      // Usually the connection is lost too, so that nothing has to be done here.
      (error: Error) => {
        if (this.closed || this.clock.now() - this.foundAtMs < this.doubtAfterMs) return
        this.foundAtMs = this.clock.now()
        this.moved(error.message)
      },
    )
  }

  /** @param busy whether requests are under way */
  setBusy(busy: boolean): void {
    this.busy = busy
    this.usedAtMs = this.clock.now()
    if (busy) this.arm()
  }

  async close(): Promise<void> {
    this.closed = true
    this.timer?.cancel()
    await this.finder.close()
  }

  private find(): Promise<RedisTarget> {
    this.looking ??= this.finder.findPrimary().finally(() => {
      this.looking = undefined
    })
    return this.looking
  }

  private arm(): void {
    if (this.timer !== undefined || this.closed) return
    this.timer = this.clock.after(LOOK_EVERY_MS, () => {
      this.timer = undefined
      if (!this.busy && this.clock.now() - this.usedAtMs > USE_MS) return
      this.refresh()
      this.arm()
    })
  }
}
