/**
 * Puts a claim to all servers of a quorum until a majority grants it.
 *
 * All servers order their queues by priority and by the ticket that the claim proposes. So they have the same next holder, unless a request
 * came late or not at all. Then the votes may be split: a claim with too few grants gives them back (`yield`), and each server grants the
 * lock to the first in its queue, which is the same claim everywhere. Servers that have not answered are asked again.
 */

import { majoritySize } from '../../../util/majority.js'
import type { Clock, Timer } from '../../../util/time/clock.js'
import { type ClaimReply, type ClaimRequest, type Grant, SPARE_TOKENS, StoreFailure } from '../../store.js'
import type { RedisStore } from '../redis-store.js'
import type { HybridClock } from './hybrid-clock.js'
import { asStoreFailure, noMajorityFailure, pollQuorum, QuorumReplies } from './poll.js'
import type { QuorumNode } from './quorum-node.js'
import { VoteTally } from './vote-tally.js'

/** If a majority has answered and not granted, the others have as long again, and at least this time. */
const GRACE_MS = 50

/** How long to keep too few grants, because the others may be on their way. The time doubles with each attempt. */
const SETTLE_MS = 20
const LONGEST_SETTLE_MS = 500

/** If too few servers have answered after this time, it is reported. */
const WORRY_MS = 500

/** Normally all servers push their grants of a claim within this time. */
const TOGETHER_MS = 40

/** How long a failed claim waits until its grants were given back. */
const GIVE_BACK_MS = 20

/** How many attempts in a row a claim makes to get a majority. After that it waits in the queue. */
const SETTLINGS = 5

/** A claim is forgotten if nobody has asked for it again in this time and its lease. */
const FORGET_MS = 60_000

type NodeRequest = (store: RedisStore) => Promise<ClaimReply>

interface VotingRound {
  readonly replies: QuorumReplies<ClaimReply>
  readonly startedAtMs: number
  graceTimer: Timer | undefined
  hasGraceExpired: boolean
  /** The result, for all who ask for the same claim meanwhile. */
  readonly result: Promise<ClaimReply>
  resolve(reply: ClaimReply): void
  reject(failure: StoreFailure): void
}

/** A claim, and how far it has got. */
export class QuorumAttempt {
  round: VotingRound | undefined
  splitVoteTimer: Timer | undefined
  splitVoteCount = 0
  /** The grant that was reported. Undefined: none was. */
  reportedGrant: Grant | undefined
  reportedAtMs = 0
  /** Whether the servers are being told its token. */
  isRaisingToken = false
  hasEnded = false
  expiresAtMs = 0
  /** The hints that came since the last request, with their servers. */
  readonly hints = new Set<string>()
  /** Servers that did not have it at the last renewal, although a majority had. */
  readonly missingNodes = new Set<number>()

  constructor(readonly tally: VoteTally) {}
}

function beginRound(voters: number, startedAtMs: number): VotingRound {
  let resolve: VotingRound['resolve'] = () => {}
  let reject: VotingRound['reject'] = () => {}
  const ended = new Promise<ClaimReply>((yes, no) => {
    resolve = yes
    reject = no
  })
  return { replies: new QuorumReplies(voters), startedAtMs, graceTimer: undefined, hasGraceExpired: false, result: ended, resolve, reject }
}

export class QuorumAcquirer {
  private readonly byId = new Map<string, QuorumAttempt>()
  private sweepAt = 1_000
  private worry: Timer | undefined

  constructor(
    private readonly voters: readonly QuorumNode[],
    private readonly clock: Clock,
    private readonly proposals: HybridClock,
    /** Called when a waiting claim was granted. */
    private readonly granted: (id: string, grant: Grant) => void,
    /** Withdraws a claim from a server. `isKnown`: the server has certainly granted it. */
    private readonly giveBack: (index: number, request: ClaimRequest, isKnown: boolean) => Promise<void>,
    /** Called when no majority answers. */
    private readonly troubled: (failure: StoreFailure) => void,
  ) {}

  get(id: string): QuorumAttempt | undefined {
    return this.byId.get(id)
  }

  /** Whether any claim holds a lock. */
  get isHolding(): boolean {
    return Array.from(this.byId.values()).some(({ reportedGrant: told }) => told !== undefined)
  }

  /** Puts a claim to all servers. */
  acquire(request: ClaimRequest): Promise<ClaimReply> {
    const proposedUs = this.proposals.next()
    let candidacy = this.byId.get(request.id)
    if (candidacy === undefined) {
      candidacy = new QuorumAttempt(new VoteTally(request, proposedUs, this.voters.length))
      this.sweep()
      this.byId.set(request.id, candidacy)
    }
    const { tally: ballot } = candidacy
    if (candidacy.round !== undefined) return candidacy.round.result
    // No ticket in the first request, because the script is faster without one.
    ballot.request = ballot.sent.includes(true) ? { ...request, ticket: ballot.ticket } : request
    candidacy.reportedGrant = undefined
    candidacy.splitVoteCount = 0
    candidacy.hints.clear()
    this.stopSettling(candidacy)
    this.touch(candidacy)
    const round = beginRound(this.voters.length, this.clock.now())
    candidacy.round = round
    for (const index of this.voters.keys()) this.request(candidacy, index, proposedUs, round)
    this.worry ??= this.clock.after(WORRY_MS, () => this.lookForSilence())
    return round.result
  }

  /** A server has pushed a grant. False: the claim is not known here. */
  onPushedGrant(index: number, id: string, grant: Grant): boolean {
    const candidacy = this.byId.get(id)
    if (candidacy === undefined) return false
    this.proposals.observe(grant.fencingToken + SPARE_TOKENS)
    if (!candidacy.tally.recordPush(index, grant)) return true
    if (candidacy.reportedGrant !== undefined) {
      // If the grant comes with the others, it will be confirmed together with them.
      if (this.clock.now() - candidacy.reportedAtMs > TOGETHER_MS) this.confirm(candidacy, index)
    } else {
      candidacy.splitVoteCount = 0
      this.consider(candidacy)
    }
    return true
  }

  /** Reports claims that no majority has answered for a while. A claim may be given up before its requests fail, and its error should say why. */
  private lookForSilence(): void {
    this.worry = undefined
    const rounds = [...this.byId.values()].flatMap(({ round }) => round ?? [])
    if (rounds.length === 0) return
    const nowMs = this.clock.now()
    const beforeMs = nowMs - WORRY_MS
    const silent = rounds.find((round) => round.startedAtMs <= beforeMs && round.replies.replyCount < majoritySize(this.voters.length))
    if (silent !== undefined) this.troubled(noMajorityFailure(this.voters, silent.replies))
    // Look again when the next round will be as old.
    const nextMs = rounds.reduce((first, { startedAtMs }) => (startedAtMs > beforeMs ? Math.min(first, startedAtMs) : first), nowMs)
    this.worry = this.clock.after(nextMs - beforeMs, () => this.lookForSilence())
  }

  /** A server has granted a lock that a majority has granted before. Makes its lease as long as theirs. */
  private confirm({ tally: ballot, reportedGrant: told }: QuorumAttempt, index: number): void {
    const { name, id } = ballot.request
    const leftMs = Math.max(1, Math.floor((told?.validUntilMs ?? 0) - this.clock.now()))
    ;(this.voters[index] as QuorumNode)
      .request(this.proposals.next(), (store) => store.renew(name, id, leftMs))
      .then(
        (reply) => {
          if (reply.status === 'held') ballot.recordRenewal(index, 0, reply.validUntilMs)
          else ballot.clearVote(index)
        },
        // The next renewal will find out.
        () => undefined,
      )
  }

  /** A server can be reached again: asks it for all waiting claims. */
  resendWaitingClaims(index: number): void {
    const proposedUs = this.proposals.next()
    for (const candidacy of this.byId.values()) {
      const { tally: ballot, reportedGrant: told } = candidacy
      if (told !== undefined || !ballot.request.queue || ballot.votes[index]?.status === 'waiting') continue
      this.request(candidacy, index, proposedUs)
    }
  }

  /** Stops asking for a claim, and returns what is known of it. */
  end(id: string): QuorumAttempt | undefined {
    const candidacy = this.byId.get(id)
    if (candidacy === undefined) return undefined
    this.byId.delete(id)
    candidacy.hasEnded = true
    candidacy.splitVoteTimer?.cancel()
    this.endRound(candidacy)
    return candidacy
  }

  touch(candidacy: QuorumAttempt): void {
    candidacy.expiresAtMs = this.clock.now() + candidacy.tally.request.ttlMs + FORGET_MS
  }

  close(): void {
    for (const id of [...this.byId.keys()]) this.end(id)
    this.worry?.cancel()
  }

  private request(candidacy: QuorumAttempt, index: number, proposedUs: number, round?: VotingRound): void {
    const { request } = candidacy.tally
    const token = candidacy.tally.getYieldedToken(index)
    this.put(candidacy, index, proposedUs, (store) => (token > 0 ? store.yieldGrant(request, token) : store.acquire(request)), round)
  }

  /** Sends one server a request for a claim, and takes its answer into account. */
  private put(candidacy: QuorumAttempt, index: number, proposedUs: number, ask: NodeRequest, round?: VotingRound): void {
    const { tally: ballot } = candidacy
    ballot.sent[index] = true
    const pushes = ballot.getPushCount(index)
    const look = () => candidacy.hasEnded || this.consider(candidacy)
    ;(this.voters[index] as QuorumNode).request(proposedUs, ask).then(
      (reply) => {
        if (reply.status === 'granted') this.proposals.observe(reply.fencingToken + SPARE_TOKENS)
        ballot.recordReply(index, reply, pushes)
        round?.replies.recordReply(index, reply)
        look()
      },
      (error) => {
        const failure = asStoreFailure(error)
        if (failure.kind === 'unreachable') {
          ballot.inDoubt[index] = true
          // The claim has ended meanwhile, but this request may still reach the server, which must then refuse it.
          if (candidacy.hasEnded && !this.byId.has(ballot.request.id)) void this.giveBack(index, ballot.request, false)
        }
        ballot.clearVote(index)
        round?.replies.recordFailure(index, failure)
        look()
      },
    )
  }

  /** Decides what to do after each answer. */
  private consider(candidacy: QuorumAttempt): void {
    const { tally: ballot, round } = candidacy
    if (candidacy.reportedGrant !== undefined) return
    const won = ballot.getQuorumGrant(this.clock.now())
    // Grants from before this round have shorter leases. So wait for a majority of new answers.
    const isAnswered = round === undefined || round.replies.replyCount >= majoritySize(this.voters.length)
    if (won !== undefined && isAnswered) {
      if (won.isTokenConfirmed) this.tell(candidacy, won.grant)
      else this.raise(candidacy, won.grant)
    } else if (round !== undefined) {
      this.conclude(candidacy, round)
    } else if (ballot.getValidGrants(this.clock.now()).length > 0) {
      this.settleLater(candidacy)
    }
  }

  private tell(candidacy: QuorumAttempt, grant: Grant): void {
    const { round, tally: ballot } = candidacy
    candidacy.reportedGrant = grant
    candidacy.reportedAtMs = this.clock.now()
    this.stopSettling(candidacy)
    this.touch(candidacy)
    this.proposals.observe(grant.fencingToken + SPARE_TOKENS)
    this.endRound(candidacy)
    if (round !== undefined) round.resolve({ status: 'granted', ...grant })
    else this.granted(ballot.request.id, grant)
  }

  /** Too few servers know the token. Tells it to them by a renewal for 1 ms, which does not change the lease. */
  private raise(candidacy: QuorumAttempt, grant: Grant): void {
    if (candidacy.isRaisingToken) return
    candidacy.isRaisingToken = true
    const { tally: ballot } = candidacy
    const { name, id, info, mode } = ballot.request
    const proposedUs = this.proposals.next()
    const fencingToken = mode === 'exclusive' ? grant.fencingToken : proposedUs
    const known = pollQuorum(
      this.voters,
      async (voter, index) => {
        if (!ballot.isGrantedBy(index)) return false
        const reply = await voter.request(proposedUs, (store) => store.renew(name, id, 1, { fencingToken, info }))
        if (reply.status === 'lost') ballot.clearVote(index)
        else ballot.recordRenewal(index, reply.tokenRefused ? 0 : fencingToken, reply.validUntilMs)
        return true
      },
      (returns) => (returns.pendingCount === 0 || ballot.getQuorumGrant(this.clock.now())?.isTokenConfirmed ? true : undefined),
    )
    void known
      .catch(() => undefined)
      .then(() => {
        candidacy.isRaisingToken = false
        const won = ballot.getQuorumGrant(this.clock.now())
        if (candidacy.hasEnded || candidacy.reportedGrant !== undefined) return
        // Another grant has come meanwhile, and the token has changed. Try again after a while.
        if (won?.isTokenConfirmed) this.tell(candidacy, won.grant)
        else if (candidacy.round !== undefined) this.conclude(candidacy, candidacy.round)
        else this.settleLater(candidacy)
      })
  }

  /** Ends a round without a majority of grants, as soon as nothing more is to be expected. */
  private conclude(candidacy: QuorumAttempt, round: VotingRound): void {
    const { tally: ballot } = candidacy
    const nowMs = this.clock.now()
    const majority = majoritySize(this.voters.length)
    const { replyCount: answered, pendingCount: open, failureCount: failed } = round.replies
    // Only answers of this round tell whether a majority can be reached now.
    const summary = answered >= majority ? ballot.summarize(nowMs) : undefined
    if (summary === undefined) {
      if (open > 0 && this.voters.length - failed >= majority) return
      this.endRound(candidacy)
      round.reject(noMajorityFailure(this.voters, round.replies))
      return
    }
    if (open > 0 && !round.hasGraceExpired) {
      round.graceTimer ??= this.clock.after(Math.max(GRACE_MS, nowMs - round.startedAtMs), () => {
        round.hasGraceExpired = true
        if (candidacy.round === round) this.consider(candidacy)
      })
      return
    }
    this.endRound(candidacy)
    if (summary.status !== 'waiting' && summary.status !== 'granted') return this.abandon(candidacy, () => round.resolve(summary))
    round.resolve(summary)
    if (ballot.getValidGrants(nowMs).length > 0) this.settle(candidacy)
  }

  /** Gives the grants back and asks again, so that all servers agree on one holder. */
  private settle(candidacy: QuorumAttempt): void {
    const { tally: ballot } = candidacy
    this.stopSettling(candidacy)
    if (candidacy.hasEnded || candidacy.reportedGrant !== undefined || candidacy.round !== undefined || candidacy.isRaisingToken) return
    if (ballot.getValidGrants(this.clock.now()).length === 0) return
    candidacy.splitVoteCount += 1
    ballot.request = { ...ballot.request, ticket: ballot.ticket }
    const proposedUs = this.proposals.next()
    const { request } = ballot
    const goes = candidacy.splitVoteCount > SETTLINGS
    for (const index of this.voters.keys()) {
      const token = ballot.yieldGrant(index)
      // The server may have granted the lock without being able to say so. Asking again finds out.
      if (token === undefined) this.request(candidacy, index, proposedUs)
      // After several attempts, the claim leaves: another one holds the other servers. It is asked for again later.
      else this.put(candidacy, index, proposedUs, (store) => (goes ? store.releaseGrant(request, token) : store.yieldGrant(request, token)))
    }
  }

  private settleLater(candidacy: QuorumAttempt): void {
    const delayMs = Math.min(LONGEST_SETTLE_MS, SETTLE_MS * 2 ** candidacy.splitVoteCount) * (0.5 + Math.random())
    candidacy.splitVoteTimer ??= this.clock.after(delayMs, () => this.settle(candidacy))
  }

  private stopSettling(candidacy: QuorumAttempt): void {
    candidacy.splitVoteTimer?.cancel()
    candidacy.splitVoteTimer = undefined
  }

  /** The claim has failed. Withdraws it everywhere, and reports the result when that is done, or after {@link GIVE_BACK_MS}. */
  private abandon({ tally: ballot }: QuorumAttempt, tell: () => void): void {
    this.end(ballot.request.id)
    const left: Promise<void>[] = []
    for (const [index, vote] of ballot.votes.entries()) {
      const isUnknown = vote === undefined && ballot.sent[index] === true
      if (isUnknown || vote?.status === 'granted' || vote?.status === 'waiting') {
        left.push(this.giveBack(index, ballot.request, !isUnknown))
      }
    }
    if (left.length === 0) return tell()
    const timer = this.clock.after(GIVE_BACK_MS, tell)
    void Promise.all(left).then(() => {
      timer.cancel()
      tell()
    })
  }

  /** Ends the present round, if there is one. */
  private endRound(candidacy: QuorumAttempt): void {
    const { round } = candidacy
    candidacy.round = undefined
    round?.graceTimer?.cancel()
    // Does nothing if the round has a result.
    if (candidacy.hasEnded) round?.reject(new StoreFailure('unreachable', 'the claim was given up'))
  }

  /** Forgets claims whose locks were never released. */
  private sweep(): void {
    if (this.byId.size < this.sweepAt) return
    const nowMs = this.clock.now()
    for (const [id, { expiresAtMs: forgetAtMs }] of this.byId) if (forgetAtMs < nowMs) this.end(id)
    this.sweepAt = Math.max(1_000, 2 * this.byId.size)
  }
}
