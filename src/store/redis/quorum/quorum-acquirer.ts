/**
 * Sends a claim to all nodes of a quorum until a majority grants it.
 *
 * Every node orders its queue by priority and by the ticket that the claim proposes, so all agree on the next holder unless a request was
 * delayed or lost. Then the vote may be split: a claim with too few grants yields them, and each node grants the lock to the head of its
 * queue, which is the same claim everywhere. The request is sent again to nodes that did not reply.
 */

import { backoff } from '../../../util/async/backoff.js'
import { waitAtMost } from '../../../util/async/timeout.js'
import { majoritySize } from '../../../util/majority.js'
import type { Clock, Timer } from '../../../util/time/clock.js'
import { setReplyTimer } from '../../../util/time/reply-timer.js'
import { type ClaimReply, type ClaimRequest, type Grant, SPARE_TOKENS, StoreFailure } from '../../store.js'
import type { RedisStore } from '../redis-store.js'
import type { HybridClock } from './hybrid-clock.js'
import { asStoreFailure, noMajorityFailure, pollQuorum, QuorumReplies } from './poll.js'
import type { QuorumNode } from './quorum-node.js'
import { isVoteTooOld } from './vote-age.js'
import { VoteTally } from './vote-tally.js'

/** Once a majority has replied without a result, the other nodes get as long again as the round has taken, and at least this long. */
const MIN_GRACE_MS = 50

/** How long to keep a minority of grants, because the other grants may be in flight. The delay doubles with each split vote. */
const getSplitVoteDelayMs = backoff({ baseMs: 20, maxMs: 500, jitter: [0.5, 1.5] })

/** An outage is reported if no majority has replied within this time. */
const OUTAGE_THRESHOLD_MS = 500

/** All nodes normally push their grants for a claim within this time of each other. */
export const PUSH_WINDOW_MS = 40

/** How long a failed claim waits for its grants to be released. */
const CANCEL_WAIT_MS = 20

/** How many consecutive split votes a claim tries to resolve. After that it waits for its next poll. */
const MAX_SPLIT_VOTES = 5

/** A claim's state is discarded this long after the end of its lease. */
const ATTEMPT_TTL_MS = 60_000

type NodeRequest = (store: RedisStore) => Promise<ClaimReply>

interface VotingRound {
  readonly replies: QuorumReplies<ClaimReply>
  readonly startedAtMs: number
  graceTimer: Timer | undefined
  hasGraceExpired: boolean
  /** Shared by all requests for the same claim during this round. */
  readonly result: Promise<ClaimReply>
  resolve(reply: ClaimReply): void
  reject(failure: StoreFailure): void
}

/** The state of one claim on a quorum. */
export class QuorumAttempt {
  round: VotingRound | undefined
  splitVoteTimer: Timer | undefined
  splitVoteCount = 0
  /** The grant that was reported to the caller, if any. */
  reportedGrant: Grant | undefined
  reportedAtMs = 0
  /** Whether the chosen token is being written to the nodes. */
  isRaisingToken = false
  /** The round trip of the last refused token. A reader's next one is this far ahead, or faster readers would overtake it every time. */
  tokenLeadMs = 0
  hasEnded = false
  /** The latest known end of the lease on any node. */
  leaseEndMs = 0
  /** The hints received since the last request, as `<node index> <hint>`. */
  readonly hints = new Set<string>()
  /** The indexes of the nodes on which the lock's token is low enough for a late yield. Each renewal cancels the yields there. */
  readonly yieldableVotes = new Set<number>()
  /** By node: whether its last grant was pushed, and so lasts for the claim window instead of the requested lease. */
  readonly isPushed: boolean[] = []

  constructor(readonly tally: VoteTally) {}

  recordLease(endMs: number): void {
    this.leaseEndMs = Math.max(this.leaseEndMs, endMs)
  }
}

function createRound(nodeCount: number, startedAtMs: number): VotingRound {
  let resolve: VotingRound['resolve'] = () => {}
  let reject: VotingRound['reject'] = () => {}
  const result = new Promise<ClaimReply>((onResolve, onReject) => {
    resolve = onResolve
    reject = onReject
  })
  return { replies: new QuorumReplies(nodeCount), startedAtMs, graceTimer: undefined, hasGraceExpired: false, result, resolve, reject }
}

export class QuorumAcquirer {
  private readonly attempts = new Map<string, QuorumAttempt>()
  private sweepThreshold = 1_000
  private outageTimer: Timer | undefined

  constructor(
    private readonly nodes: readonly QuorumNode[],
    private readonly clock: Clock,
    private readonly hybridClock: HybridClock,
    /** Called when a waiting claim is granted. */
    private readonly onGranted: (id: string, grant: Grant) => void,
    /** Releases or cancels a claim on one node. `isGranted`: the node has certainly granted it. */
    private readonly releaseOnNode: (index: number, request: ClaimRequest, isGranted: boolean) => Promise<void>,
    /** Called when no majority replies. */
    private readonly onOutage: (failure: StoreFailure) => void,
    /** When a majority last replied to any request. */
    private readonly getLastReplyAtMs: () => number | undefined = () => undefined,
  ) {}

  get(id: string): QuorumAttempt | undefined {
    return this.attempts.get(id)
  }

  get isHolding(): boolean {
    return Array.from(this.attempts.values()).some(({ reportedGrant }) => reportedGrant !== undefined)
  }

  /** Sends a claim to all nodes. */
  acquire(request: ClaimRequest): Promise<ClaimReply> {
    const proposedUs = this.hybridClock.next()
    let attempt = this.attempts.get(request.id)
    if (attempt === undefined) {
      attempt = new QuorumAttempt(new VoteTally(request, proposedUs, this.nodes.length))
      this.sweep()
      this.attempts.set(request.id, attempt)
    }
    const { tally } = attempt
    if (attempt.round !== undefined) return attempt.round.result
    const withTicket = { ...request, ticket: tally.ticket }
    // The first request has no ticket, because the script is faster without one. Its proposed time is the ticket.
    tally.request = tally.sent.includes(true) ? withTicket : request
    attempt.reportedGrant = undefined
    attempt.splitVoteCount = 0
    attempt.hints.clear()
    this.cancelSplitVoteTimer(attempt)
    attempt.recordLease(this.clock.now() + tally.request.ttlMs)
    const round = createRound(this.nodes.length, this.clock.now())
    attempt.round = round
    for (const index of this.nodes.keys()) this.sendClaim(attempt, index, proposedUs, round)
    // Nodes whose queues differ would split the vote forever.
    tally.request = withTicket
    this.scheduleOutageCheck(OUTAGE_THRESHOLD_MS)
    return round.result
  }

  /** Handles a grant that a node pushed. Returns false if the claim is unknown. */
  onPushedGrant(index: number, id: string, grant: Grant): boolean {
    const attempt = this.attempts.get(id)
    if (attempt === undefined) return false
    this.hybridClock.observe(grant.fencingToken + SPARE_TOKENS)
    if (!attempt.tally.recordPush(index, grant)) return true
    attempt.isPushed[index] = true
    if (attempt.reportedGrant !== undefined) {
      // A grant that arrives together with the others is confirmed together with them.
      if (this.clock.now() - attempt.reportedAtMs > PUSH_WINDOW_MS) this.confirmLateGrant(attempt, index)
    } else {
      attempt.splitVoteCount = 0
      this.evaluate(attempt)
    }
    return true
  }

  /** Whether a majority has just granted the claim, and this node has yet to. */
  isGrantDue({ tally, reportedGrant, reportedAtMs }: QuorumAttempt, index: number): boolean {
    return reportedGrant !== undefined && !tally.isGrantedBy(index) && this.clock.now() - reportedAtMs <= PUSH_WINDOW_MS
  }

  /** Reports rounds that still have no majority of replies. A claim may time out before its requests fail, and its error should say why. */
  private checkForOutage(): void {
    this.outageTimer = undefined
    const rounds = [...this.attempts.values()].flatMap(({ round }) => round ?? [])
    if (rounds.length === 0) return
    const nowMs = this.clock.now()
    const cutoffMs = nowMs - OUTAGE_THRESHOLD_MS

    // While the nodes reply to other requests, a round is only waiting in this process's own queues.
    const lastReplyAtMs = this.getLastReplyAtMs() ?? cutoffMs
    if (lastReplyAtMs > cutoffMs) return this.scheduleOutageCheck(lastReplyAtMs - cutoffMs)

    const stalledRound = rounds.find((round) => round.startedAtMs <= cutoffMs && round.replies.replyCount < majoritySize(this.nodes.length))
    if (stalledRound !== undefined) this.onOutage(noMajorityFailure(this.nodes, stalledRound.replies))
    // Check again when the next round reaches the same age.
    const nextMs = rounds.reduce((first, { startedAtMs }) => (startedAtMs > cutoffMs ? Math.min(first, startedAtMs) : first), nowMs)
    this.scheduleOutageCheck(nextMs - cutoffMs)
  }

  private scheduleOutageCheck(delayMs: number): void {
    this.outageTimer ??= setReplyTimer(this.clock, delayMs, () => this.checkForOutage())
  }

  /** Extends the lease on a node that granted the lock later than the majority, to match the majority's lease. */
  private confirmLateGrant({ tally, reportedGrant }: QuorumAttempt, index: number): void {
    const { name, id } = tally.request
    const remainingMs = Math.max(1, Math.floor((reportedGrant?.validUntilMs ?? 0) - this.clock.now()))
    const node = this.nodes[index] as QuorumNode
    const renewal = node.request(this.hybridClock.next(), (store) => store.renew(name, id, remainingMs))
    renewal.then(
      (reply) => (reply.status === 'held' ? tally.recordRenewal(index, 0, reply.validUntilMs) : tally.clearVote(index)),
      // The next renewal determines the node's state.
      () => undefined,
    )
  }

  /** Resends all waiting claims to a node that has become reachable again. */
  resendWaitingClaims(index: number): void {
    const proposedUs = this.hybridClock.next()
    for (const attempt of this.attempts.values()) {
      const { tally, reportedGrant } = attempt
      if (reportedGrant !== undefined || !tally.request.queue || tally.votes[index]?.status === 'waiting') continue
      this.sendClaim(attempt, index, proposedUs)
    }
  }

  /** Stops all activity for a claim and returns its last state. */
  end(id: string): QuorumAttempt | undefined {
    const attempt = this.attempts.get(id)
    if (attempt === undefined) return undefined
    this.attempts.delete(id)
    attempt.hasEnded = true
    attempt.splitVoteTimer?.cancel()
    this.endRound(attempt)
    return attempt
  }

  close(): void {
    for (const id of [...this.attempts.keys()]) this.end(id)
    this.outageTimer?.cancel()
  }

  private sendClaim(attempt: QuorumAttempt, index: number, proposedUs: number, round?: VotingRound): void {
    const { request } = attempt.tally
    const token = attempt.tally.getYieldedToken(index)
    this.send(attempt, index, proposedUs, (store) => (token > 0 ? store.yieldGrant(request, token) : store.acquire(request)), round)
  }

  /** Sends a request for a claim to one node and records the reply. */
  private send(attempt: QuorumAttempt, index: number, proposedUs: number, request: NodeRequest, round?: VotingRound): void {
    const { tally } = attempt
    tally.sent[index] = true
    const pushCount = tally.getPushCount(index)
    const onSettled = () => attempt.hasEnded || this.evaluate(attempt)
    ;(this.nodes[index] as QuorumNode).request(proposedUs, request).then(
      (reply) => {
        if (reply.status === 'granted') this.hybridClock.observe(reply.fencingToken + SPARE_TOKENS)
        tally.recordReply(index, reply, pushCount)
        if (reply.status === 'granted') attempt.isPushed[index] = false
        round?.replies.recordReply(index, reply)
        onSettled()
      },
      (error) => {
        const failure = asStoreFailure(error)
        if (failure.kind === 'unreachable') {
          tally.inDoubt[index] = true
          // The claim has ended in the meantime, but this request may still reach the node, which must then reject it.
          if (attempt.hasEnded && !this.attempts.has(tally.request.id)) void this.releaseOnNode(index, tally.request, false)
        }
        tally.clearVote(index)
        round?.replies.recordFailure(index, failure)
        onSettled()
      },
    )
  }

  /** Decides the next step after each reply. */
  private evaluate(attempt: QuorumAttempt): void {
    const { tally, round } = attempt
    if (attempt.reportedGrant !== undefined) return
    this.clearOldVotes(attempt)
    const quorumGrant = tally.getQuorumGrant(this.clock.now())
    // Grants from before this round have shorter leases, so wait for a majority of new replies.
    const hasMajorityReplied = round === undefined || round.replies.replyCount >= majoritySize(this.nodes.length)
    if (quorumGrant !== undefined && hasMajorityReplied) {
      if (quorumGrant.isTokenConfirmed) this.reportGrant(attempt, quorumGrant.grant)
      else this.raiseToken(attempt, quorumGrant.grant)
    } else if (round !== undefined) {
      this.concludeRound(attempt, round)
    } else if (tally.getValidGrants(this.clock.now()).length > 0) {
      this.scheduleSplitVote(attempt)
    }
  }

  /** After a pause of the process, an old vote is treated like a lost reply, so the claim asks that node again. */
  private clearOldVotes({ tally, isPushed }: QuorumAttempt): void {
    for (const [index, vote] of tally.votes.entries()) {
      if (vote?.status !== 'granted' || isPushed[index]) continue
      const sentAtMs = vote.validUntilMs - tally.request.ttlMs
      if (isVoteTooOld(this.clock, sentAtMs, vote.validUntilMs)) tally.clearVote(index)
    }
  }

  private reportGrant(attempt: QuorumAttempt, grant: Grant): void {
    const { round, tally } = attempt
    attempt.reportedGrant = grant
    attempt.reportedAtMs = this.clock.now()
    this.cancelSplitVoteTimer(attempt)
    attempt.recordLease(this.clock.now() + tally.request.ttlMs)
    this.hybridClock.observe(grant.fencingToken + SPARE_TOKENS)
    this.endRound(attempt)
    if (round !== undefined) round.resolve({ status: 'granted', ...grant })
    else this.onGranted(tally.request.id, grant)
  }

  /** Writes the chosen token to the nodes when too few know it. Uses a renewal for 1 ms, which does not change the lease. */
  private raiseToken(attempt: QuorumAttempt, grant: Grant): void {
    if (attempt.isRaisingToken) return
    attempt.isRaisingToken = true
    const { tally } = attempt
    const { name, id, info, mode } = tally.request
    const proposedUs = this.hybridClock.next()
    const fencingToken = mode === 'exclusive' ? grant.fencingToken : proposedUs + Math.ceil(attempt.tokenLeadMs * 1_000)
    const sentAtMs = this.clock.now()
    const raising = pollQuorum(
      this.nodes,
      async (node, index) => {
        if (!tally.isGrantedBy(index)) return false
        const reply = await node.request(proposedUs, (store) => store.renew(name, id, 1, { fencingToken, info }))
        if (reply.status === 'lost') tally.clearVote(index)
        else tally.recordRenewal(index, reply.tokenRefused ? 0 : fencingToken, reply.validUntilMs)
        if (reply.status === 'held' && reply.tokenRefused) attempt.tokenLeadMs = this.clock.now() - sentAtMs
        return true
      },
      (replies) => (replies.pendingCount === 0 || tally.getQuorumGrant(this.clock.now())?.isTokenConfirmed ? true : undefined),
    )
    void raising
      .catch(() => undefined)
      .then(() => {
        attempt.isRaisingToken = false
        const quorumGrant = tally.getQuorumGrant(this.clock.now())
        if (attempt.hasEnded || attempt.reportedGrant !== undefined) return
        // If the token is still unconfirmed, another grant has arrived and changed it. Retry after a delay.
        if (quorumGrant?.isTokenConfirmed) this.reportGrant(attempt, quorumGrant.grant)
        else if (attempt.round !== undefined) this.concludeRound(attempt, attempt.round)
        else this.scheduleSplitVote(attempt)
      })
  }

  /** Ends a round that has no majority of grants, once no further replies are expected. */
  private concludeRound(attempt: QuorumAttempt, round: VotingRound): void {
    const { tally } = attempt
    const nowMs = this.clock.now()
    const majority = majoritySize(this.nodes.length)
    const { replyCount, pendingCount, failureCount } = round.replies
    // Only this round's replies show whether a majority is reachable now.
    const summary = replyCount >= majority ? tally.summarize(nowMs) : undefined
    if (summary === undefined) {
      if (pendingCount > 0 && this.nodes.length - failureCount >= majority) return
      this.endRound(attempt)
      round.reject(noMajorityFailure(this.nodes, round.replies))
      return
    }
    if (pendingCount > 0 && !round.hasGraceExpired) {
      round.graceTimer ??= this.clock.after(Math.max(MIN_GRACE_MS, nowMs - round.startedAtMs), () => {
        round.hasGraceExpired = true
        if (attempt.round === round) this.evaluate(attempt)
      })
      return
    }
    this.endRound(attempt)
    if (summary.status !== 'waiting' && summary.status !== 'granted') return this.abandon(attempt, () => round.resolve(summary))
    round.resolve(summary)
    if (tally.getValidGrants(nowMs).length > 0) this.resolveSplitVote(attempt)
  }

  /** Yields the claim's grants and sends the claim again, so that all nodes agree on one holder. */
  private resolveSplitVote(attempt: QuorumAttempt): void {
    const { tally } = attempt
    this.cancelSplitVoteTimer(attempt)
    if (attempt.hasEnded || attempt.reportedGrant !== undefined || attempt.round !== undefined || attempt.isRaisingToken) return
    if (tally.getValidGrants(this.clock.now()).length === 0) return
    attempt.splitVoteCount += 1
    const proposedUs = this.hybridClock.next()
    const { request } = tally
    const shouldLeave = attempt.splitVoteCount > MAX_SPLIT_VOTES
    for (const index of this.nodes.keys()) {
      const token = tally.yieldGrant(index)
      // The node may have granted the lock and the notification may have been lost. A new request finds out.
      if (token === undefined) this.sendClaim(attempt, index, proposedUs)
      // After several split votes the claim leaves the queue, because another claim holds the other nodes. Its next poll queues it again.
      else if (shouldLeave) this.send(attempt, index, proposedUs, (store) => store.releaseGrant(request, token))
      else this.send(attempt, index, proposedUs, (store) => store.yieldGrant(request, token))
    }
  }

  private scheduleSplitVote(attempt: QuorumAttempt): void {
    attempt.splitVoteTimer ??= this.clock.after(getSplitVoteDelayMs(attempt.splitVoteCount), () => this.resolveSplitVote(attempt))
  }

  private cancelSplitVoteTimer(attempt: QuorumAttempt): void {
    attempt.splitVoteTimer?.cancel()
    attempt.splitVoteTimer = undefined
  }

  /** Cancels a failed claim on all nodes, and calls `report` when that is done or after {@link CANCEL_WAIT_MS}. */
  private abandon({ tally }: QuorumAttempt, report: () => void): void {
    this.end(tally.request.id)
    const cancellations: Promise<void>[] = []
    for (const [index, vote] of tally.votes.entries()) {
      const isUnknown = vote === undefined && tally.sent[index] === true
      if (isUnknown || vote?.status === 'granted' || vote?.status === 'waiting') {
        cancellations.push(this.releaseOnNode(index, tally.request, !isUnknown))
      }
    }
    if (cancellations.length === 0) return report()
    void waitAtMost(CANCEL_WAIT_MS, this.clock, Promise.all(cancellations)).then(report)
  }

  private endRound(attempt: QuorumAttempt): void {
    const { round } = attempt
    attempt.round = undefined
    round?.graceTimer?.cancel()
    // Has no effect if the round is already settled.
    if (attempt.hasEnded) round?.reject(new StoreFailure('unreachable', 'the lock request was canceled'))
  }

  /** Discards the state of claims whose locks were never released. */
  private sweep(): void {
    if (this.attempts.size < this.sweepThreshold) return
    const nowMs = this.clock.now()
    for (const [id, { leaseEndMs }] of this.attempts) if (leaseEndMs + ATTEMPT_TTL_MS < nowMs) this.end(id)
    this.sweepThreshold = Math.max(1_000, 2 * this.attempts.size)
  }
}
