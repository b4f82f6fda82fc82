/**
 * Copies a held lock to a node that lacks it, or has a shorter lease, so that the lock survives the failure of another node. That node
 * voted for another claim, or has missed a request. The votes are compared soon after a grant, and after each renewal and verification.
 *
 * Waiters pass the free vote of that node among themselves, so a single attempt would find it taken. The holder joins the head of the
 * node's queue instead, and gets the vote when a waiter yields it. It polls, because the id of a restored lock notifies another process.
 */

import { backoff } from '../../../util/async/backoff.js'
import { sleep, waitAtMost } from '../../../util/async/timeout.js'
import { BoundedMap } from '../../../util/collections/bounded-map.js'
import { getMajorityValue } from '../../../util/majority.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import type { Clock, Timer } from '../../../util/time/clock.js'
import { type HolderRecord, type RenewReply, type StoreSnapshot, VERIFY_TTL_MS } from '../../store.js'
import type { QuorumAttempt } from './quorum-acquirer.js'
import type { QuorumNode } from './quorum-node.js'

/** Above the priority of any request. */
const HEAD_OF_QUEUE = { queue: true, priority: 1_000_001, ticket: 1 }
/** The next renewal or verification starts again. */
const MAX_POLLS = 12
const getPollDelayMs = backoff({ baseMs: 20, maxMs: 500, jitter: [0.5, 1] })
const MAX_TRACKED = 100_000

/** By this time after a grant, late votes have arrived, and most locks have been released. */
const GRANT_CHECK_MS = 250

/** Leases that end within this time of each other count as equal. */
const LEASE_TOLERANCE_MS = 1_000

export interface VotedLock {
  readonly name: string
  readonly id: string
  /** Undefined if another locksmith has acquired the lock. */
  readonly attempt: QuorumAttempt | undefined
  /** No further request may follow, so the first miss restores the vote, and `close()` waits for that. */
  readonly isLastChance: boolean
  /** The next verification follows within seconds, so a vote that is taken is not polled for. */
  readonly isVerification: boolean
}

interface RestorerContext {
  readonly nodes: readonly QuorumNode[]
  readonly clock: Clock
  queryHolders(name: string): Promise<StoreSnapshot>
  /** Removes the lock's grant or queue entry from a node. */
  cancel(index: number, lock: VotedLock, leaseMs: number): void
}

export class VoteRestorer {
  /** The votes that the last renewal has missed, and those that are being restored, as `<node index> <id>`. */
  private readonly missed = new BoundedMap<string, true>(MAX_TRACKED)
  private readonly restoring = new Set<string>()
  /** The granted claims whose votes have yet to be compared, by id. */
  private readonly grants = new Map<string, QuorumAttempt>()
  private grantTimer: Timer | undefined
  /** The work that {@link drain} waits for. */
  private readonly pending = new Set<Promise<unknown>>()

  constructor(private readonly context: RestorerContext) {}

  track<T>(work: Promise<T>): Promise<T> {
    const settled: Promise<unknown> = Promise.allSettled([work]).then(() => this.pending.delete(settled))
    this.pending.add(settled)
    return work
  }

  /** Waits for the votes of locks that outlive the locksmith, but at most `limitMs`. Returns undefined if none is missing. */
  drain(limitMs: number): Promise<void> | undefined {
    this.checkGrants(0)
    const settle = async () => {
      while (this.pending.size > 0) await Promise.all(this.pending)
    }
    return this.pending.size === 0 ? undefined : withProcessAlive(() => waitAtMost(limitMs, this.context.clock, settle(), 0))
  }

  close(): void {
    this.grantTimer?.cancel()
    this.restoring.clear()
  }

  /** A lock may never be renewed or verified: its lease can be long, and its handle can be dropped. */
  onGranted(id: string, attempt: QuorumAttempt | undefined): void {
    if (attempt === undefined) return
    this.grants.set(id, attempt)
    this.grantTimer ??= this.context.clock.after(GRANT_CHECK_MS, () => this.checkGrants(GRANT_CHECK_MS))
  }

  /** Called when a lock is released or lost. The caller removes its votes, and no copy is sent after that. */
  onEnded(id: string): void {
    this.grants.delete(id)
    if (this.missed.size + this.restoring.size === 0) return
    for (const index of this.context.nodes.keys()) {
      this.missed.delete(`${index} ${id}`)
      this.restoring.delete(`${index} ${id}`)
    }
  }

  /** Called once for each reply to a renewal that a majority has confirmed. @param replies those so far, by node */
  onRenewed(lock: VotedLock, index: number, replies: readonly (RenewReply | undefined)[], elapsedMs: number): void {
    const expiries = Array.from(this.context.nodes.keys(), (i) => getExpiryMs(replies[i]))
    const untilMs = getMajorityValue(expiries, expiries.length)
    const key = `${index} ${lock.id}`
    if (replies[index]?.status === 'held') this.missed.delete(key)
    // Wait for a second consecutive miss: another process may have restored the lock and may be releasing it right now.
    else if (!lock.isLastChance && !this.missed.get(key)) this.missed.set(key, true)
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
        if (!isComplete && !tally.inDoubt[index]) this.start(index, lock, untilMs)
      }
    }
  }

  private start(index: number, lock: VotedLock, untilMs: number): void {
    const key = `${index} ${lock.id}`
    if (this.restoring.has(key) || lock.attempt?.hasEnded) return
    this.restoring.add(key)
    const restoring = this.restore(index, lock, untilMs, () => this.restoring.has(key))
    void (lock.isLastChance ? this.track(restoring) : restoring)
      // A request that failed may still arrive. The release of the lock then removes its vote, or leaves a tombstone.
      .catch(() => undefined)
      .then(() => this.restoring.delete(key))
  }

  /** @param untilMs when the lease ends on a majority */
  private async restore(index: number, lock: VotedLock, untilMs: number, isWanted: () => boolean): Promise<void> {
    const { clock, queryHolders, cancel } = this.context
    const isOwn = ({ id }: HolderRecord) => id === lock.id
    let holder = (await queryHolders(lock.name)).held.find(isOwn)
    for (let polls = 0; holder !== undefined && polls < MAX_POLLS && isWanted(); polls++) {
      const { fencingToken, info, expiresInMs } = holder
      const ttlMs = Math.max(1, Math.floor(expiresInMs), Math.floor(untilMs - clock.now()))
      const shouldPoll = (await this.copy(index, lock, holder, ttlMs)) === 'waiting' && !lock.isVerification
      if (shouldPoll) await sleep(clock, getPollDelayMs(polls))
      if (!isWanted()) return
      const { held, uncertain } = await queryHolders(lock.name)
      holder = held.find(isOwn)
      // The lock was released or lost meanwhile.
      if (holder === undefined && !uncertain?.some(isOwn)) cancel(index, lock, ttlMs)
      // Otherwise, the copy may have overwritten an update of the holder.
      if (!shouldPoll && holder?.fencingToken === fencingToken && holder.info === info) return
    }
  }

  private async copy(index: number, { name, id, attempt }: VotedLock, holder: HolderRecord, ttlMs: number): Promise<string> {
    const { mode, permits, limit, info, fencingToken } = holder
    const request = { name, id, ttlMs, mode, permits, limit, info, ...HEAD_OF_QUEUE }
    // A repeated yield would take back a vote with a token that low.
    const canSetToken = fencingToken > (attempt?.tally.getYieldedToken(index) ?? 0)
    const [{ status }] = await (this.context.nodes[index] as QuorumNode).request(fencingToken, (store) =>
      Promise.all([
        store.acquireWithoutNotification(request),
        // `restore()` could take an outdated token or info for the lock's. The token of an exclusive vote can only be raised.
        canSetToken && store.renew(name, id, VERIFY_TTL_MS, { fencingToken, info }),
      ]),
    )
    return status
  }
}

/** When the lease ends on the node that sent the reply. */
export function getExpiryMs(reply: RenewReply | undefined): number {
  return reply?.status === 'held' ? (reply.storedUntilMs ?? reply.validUntilMs) : Number.NEGATIVE_INFINITY
}
