import { waitAtMost } from '../../../util/async/timeout.js'
import { BoundedMap } from '../../../util/collections/bounded-map.js'
import { getMajorityValue } from '../../../util/majority.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import type { Timer } from '../../../util/time/clock.js'
import type { RenewReply } from '../../store.js'
import type { QuorumAttempt } from './quorum-acquirer.js'
import type { QuorumNode } from './quorum-node.js'
import { type CopierContext, LEASE_TOLERANCE_MS, type MissingVote, VoteCopier, type VotedLock } from './vote-copier.js'

const MAX_TRACKED = 100_000

/** By this time after a grant, late votes have arrived, and most locks have been released. */
const GRANT_CHECK_MS = 250

/** `unknown`: the request has failed. Undefined: it is in flight. */
export type NodeRenewal = RenewReply | { readonly status: 'unknown' } | undefined

export class VoteRestorer {
  private readonly copier: VoteCopier
  /** By `<node index> <id>`: the votes that the last renewal has missed, that wait for their node to recover, and that are being copied. */
  private readonly missed = new BoundedMap<string, true>(MAX_TRACKED)
  private readonly postponed = new BoundedMap<string, MissingVote>(MAX_TRACKED)
  private readonly copying = new Map<string, MissingVote>()
  /** The granted claims whose votes have yet to be compared, by id. */
  private readonly grants = new Map<string, QuorumAttempt>()
  private grantTimer: Timer | undefined
  /** The work that {@link drain} waits for. A copy has the key of its vote. */
  private readonly pending = new Map<unknown, Promise<unknown>>()
  private isClosed = false

  constructor(private readonly context: CopierContext) {
    this.copier = new VoteCopier(context)
  }

  track<T>(work: Promise<T>, key: unknown = work): Promise<T> {
    const settled = Promise.allSettled([work]).then(() => this.pending.delete(key))
    this.pending.set(key, settled)
    return work
  }

  /** Waits for the votes of locks that outlive the locksmith, but at most `limitMs`. Returns undefined if none is missing. */
  drain(limitMs: number): Promise<void> | undefined {
    this.checkGrants(0)
    const settle = async () => {
      while (this.pending.size > 0) await Promise.all(this.pending.values())
    }
    return this.pending.size === 0 ? undefined : withProcessAlive(() => waitAtMost(limitMs, this.context.clock, settle(), 0))
  }

  close(): void {
    this.grantTimer?.cancel()
    this.isClosed = true
    this.copying.clear()
  }

  /** A lock may never be renewed or verified: its lease can be long, and its handle can be dropped. */
  onGranted(id: string, attempt: QuorumAttempt | undefined): void {
    if (attempt === undefined) return
    this.grants.set(id, attempt)
    this.grantTimer ??= this.context.clock.after(GRANT_CHECK_MS, () => this.checkGrants(GRANT_CHECK_MS))
  }

  /** Called when a lock is released or lost. No copy is sent after that. Returns the votes whose copies may have been sent. */
  onEnded(id: string): MissingVote[] {
    this.grants.delete(id)
    if (this.missed.size + this.postponed.size + this.copying.size === 0) return []
    return this.context.nodes.flatMap((_, index) => {
      const key = `${index} ${id}`
      const vote = this.copying.get(key)
      for (const votes of [this.missed, this.postponed, this.copying, this.pending]) votes.delete(key)
      return vote ?? []
    })
  }

  /** Called when a node responds again. */
  onRecovered(): void {
    const votes = [...this.postponed.values()]
    this.postponed.clear()
    for (const { index, lock, untilMs } of votes) this.start(index, lock, untilMs)
  }

  /** Called once for each reply to a renewal that a majority has confirmed. @param replies those so far, by node */
  onRenewed(lock: VotedLock, index: number, replies: readonly NodeRenewal[], elapsedMs: number): void {
    const expiries = Array.from(this.context.nodes.keys(), (i) => getExpiryMs(replies[i]))
    const untilMs = getMajorityValue(expiries, expiries.length)
    const key = `${index} ${lock.id}`
    if (replies[index]?.status === 'held') this.missed.delete(key)
    // Wait for a second consecutive miss: another process may have restored the lock and may be releasing it right now.
    else if (replies[index]?.status === 'lost' && !lock.isLastChance && !this.missed.get(key)) this.missed.set(key, true)
    else this.start(index, lock, untilMs)
    // An expiry is counted from when the request was sent, so that of a slow node seems earlier than it is.
    for (const [i, expiryMs] of expiries.entries()) {
      if (replies[i]?.status === 'held' && expiryMs + elapsedMs + LEASE_TOLERANCE_MS < untilMs) this.start(i, lock, untilMs)
    }
  }

  private checkGrants(minAgeMs: number): void {
    const nowMs = this.context.clock.now()
    this.grantTimer?.cancel()
    this.grantTimer = undefined
    for (const [id, attempt] of this.grants) {
      if (nowMs - attempt.reportedAtMs < minAgeMs) return this.onGranted(id, attempt)
      this.grants.delete(id)
      const { tally, reportedGrant } = attempt
      const untilMs = tally.getQuorumGrant(nowMs)?.grant.validUntilMs
      if (reportedGrant === undefined || untilMs === undefined) continue
      const lock = { name: tally.request.name, id, attempt, isLastChance: true, isVerification: false }
      for (const [index, vote] of tally.votes.entries()) {
        const isComplete = vote?.status === 'granted' && vote.validUntilMs + LEASE_TOLERANCE_MS >= untilMs
        if (!isComplete) this.start(index, lock, untilMs)
      }
    }
  }

  private start(index: number, lock: VotedLock, untilMs: number): void {
    const key = `${index} ${lock.id}`
    const node = this.context.nodes[index] as QuorumNode
    const known = this.copying.get(key) ?? this.postponed.get(key)
    const vote = known ?? { index, lock, untilMs }
    vote.untilMs = Math.max(vote.untilMs, untilMs)
    if (known !== undefined || this.isClosed || lock.attempt?.hasEnded || untilMs <= this.context.clock.now()) return
    if (node.isFailing) return this.postponed.set(key, vote)
    this.copying.set(key, vote)
    const copying = this.copier.copy(vote, () => this.copying.has(key))
    void (lock.isLastChance ? this.track(copying, key) : copying).then(
      () => this.copying.delete(key),
      () => {
        // The request may still arrive, so the release must leave a tombstone.
        if (lock.attempt !== undefined) lock.attempt.tally.inDoubt[index] = true
        if (this.copying.delete(key) && node.isFailing) this.postponed.set(key, vote)
      },
    )
  }
}

/** When the lease ends on the node that sent the reply. */
export function getExpiryMs(reply: NodeRenewal): number {
  return reply?.status === 'held' ? (reply.storedUntilMs ?? reply.validUntilMs) : Number.NEGATIVE_INFINITY
}
