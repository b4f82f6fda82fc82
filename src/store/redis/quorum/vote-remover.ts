/**
 * Releases claims on one node in the background, and repeats the releases that it has missed. Otherwise, after a rolling restart, each
 * node could have the vote of another former holder, and no claim would get a majority until those leases end.
 *
 * However many releases are pending, an outage costs one timer and one batch of requests at a time.
 */

import type { Clock, Timer } from '../../../util/time/clock.js'
import { type ReleaseCountdown, startCountdown } from '../../release-countdown.js'
import type { ReleaseOptions } from '../../store.js'
import type { HybridClock } from './hybrid-clock.js'
import { asStoreFailure } from './poll.js'
import type { QuorumNode } from './quorum-node.js'

const RETRY_DELAY_MS = 500
const BATCH_SIZE = 100
const MAX_PENDING = 100_000

/** A quarantine outlasts the node's grants, so a release is repeated there only for as long as an earlier request may still arrive. */
const QUARANTINED_RETRY_MS = 30_000

interface Removal {
  readonly name: string
  readonly id: string
  readonly getOptions: ReleaseCountdown
  readonly startedAtMs: number
  readonly retryForMs: number
}

export class VoteRemover {
  private pending: Removal[] = []
  /** Stays set while its retry is in flight. */
  private timer: Timer | undefined
  private isClosed = false

  constructor(
    private readonly node: QuorumNode,
    private readonly clock: Clock,
    private readonly hybridClock: HybridClock,
  ) {}

  /** Resolves after the first attempt, and never rejects. @param leaseMs for how long the node may still have the vote */
  async remove(name: string, id: string, leaseMs: number, options: ReleaseOptions): Promise<void> {
    const getOptions = startCountdown(options, this.clock)
    const removal = { name, id, getOptions, startedAtMs: this.clock.now(), retryForMs: Math.max(leaseMs, this.node.store.claimWindowMs) }
    if (await this.send(removal)) return
    // The votes with the shortest leases do the least harm.
    if (this.pending.push(removal) > MAX_PENDING) this.pending.sort((a, b) => b.retryForMs - a.retryForMs).splice(MAX_PENDING / 2)
    this.scheduleRetry()
  }

  close(): void {
    this.isClosed = true
    this.timer?.cancel()
    this.pending = []
  }

  private scheduleRetry(): void {
    if (this.pending.length > 0 && !this.isClosed) this.timer ??= this.clock.after(RETRY_DELAY_MS, () => void this.retry())
  }

  /** Sends batches until none is left, or a whole batch fails. */
  private async retry(): Promise<void> {
    const nowMs = this.clock.now()
    this.pending = this.pending.filter(({ startedAtMs, retryForMs }) => nowMs - startedAtMs < retryForMs)
    while (this.pending.length > 0) {
      const batch = this.pending.splice(0, BATCH_SIZE)
      const isDone = await Promise.all(batch.map((removal) => this.send(removal)))
      this.pending.unshift(...batch.filter((_, i) => !isDone[i]))
      if (!isDone.includes(true)) break
    }
    this.timer = undefined
    this.scheduleRetry()
  }

  /** Resolves to false if the release must be repeated. If the node rejects it, the claim expires there. */
  private async send({ name, id, getOptions, startedAtMs, retryForMs }: Removal): Promise<boolean> {
    const elapsedMs = this.clock.now() - startedAtMs
    if (this.isClosed || elapsedMs >= retryForMs) return true
    try {
      await this.node.request(this.hybridClock.next(), (store) => store.release(name, id, getOptions()))
      return true
    } catch (error) {
      const { kind, replyCode } = asStoreFailure(error)
      return kind !== 'unreachable' || (replyCode === 'NOVOTE' && elapsedMs > QUARANTINED_RETRY_MS)
    }
  }
}
