/**
 * Records each quorum node's reply to one claim and computes the result of the vote. Performs no I/O and has no timers.
 *
 * A claim is granted when a majority of nodes grant it at the same time. The nodes may issue different tokens, so one must be chosen:
 *
 * - An exclusive claim sorts the tokens in ascending order and takes the one that completes a majority. For each earlier claim, some node
 *   of that majority knows its token, so the chosen token is larger. It may be used once a majority knows it, so the next is larger again.
 * - Readers hold the lock concurrently, and the nodes may have granted them in different orders. A reader needs the same token from a
 *   majority. No node issues a token twice.
 */

import { majoritySize } from '../../../util/majority.js'
import { type ClaimReply, type ClaimRequest, type Grant, SPARE_TOKENS } from '../../store.js'

/** A node's last reply. Undefined if there is none yet or it may be stale. */
type Vote = ClaimReply | undefined

type GrantedReply = Extract<ClaimReply, { status: 'granted' }>
type WaitingReply = Extract<ClaimReply, { status: 'waiting' }>

export class VoteTally {
  /** The claim's queue position on every node, proposed with the first request. */
  readonly ticket: number
  readonly votes: Vote[]
  /** Per node: whether a request may have reached it. */
  readonly sent: boolean[]
  /** Per node: whether a request got no reply and may still reach it. */
  readonly inDoubt: boolean[]
  /** Per node: grants with tokens up to this one were yielded and do not count, even if they arrive later. */
  private readonly yieldedTokens: number[]
  private readonly pushCounts: number[]

  constructor(
    public request: ClaimRequest,
    proposedUs: number,
    private readonly nodeCount: number,
  ) {
    this.ticket = request.ticket > 0 ? request.ticket : proposedUs
    this.votes = new Array(nodeCount).fill(undefined)
    this.sent = new Array(nodeCount).fill(false)
    this.inDoubt = new Array(nodeCount).fill(false)
    this.yieldedTokens = new Array(nodeCount).fill(0)
    this.pushCounts = new Array(nodeCount).fill(0)
  }

  /** How many grants the node has pushed. Read it when sending a request, and pass it to {@link recordReply} with the reply. */
  getPushCount(index: number): number {
    return this.pushCounts[index] as number
  }

  /** Records a node's reply. A grant that was pushed while the request was in flight supersedes a `waiting` reply. */
  recordReply(index: number, reply: ClaimReply, pushCountAtSend: number): void {
    const vote = this.votes[index]
    if (reply.status === 'granted' && reply.fencingToken <= (this.yieldedTokens[index] as number)) return
    if (vote?.status === 'granted') {
      if (reply.status === 'waiting' && this.pushCounts[index] !== pushCountAtSend) return
      // A node never shortens a lease, even if a shorter one is requested.
      if (reply.status === 'granted' && vote.fencingToken === reply.fencingToken) {
        this.votes[index] = reply
        return this.recordRenewal(index, reply.fencingToken, vote.validUntilMs)
      }
    }
    this.votes[index] = reply
  }

  /** Records a grant that a node pushed. Returns false if that grant was already yielded. */
  recordPush(index: number, grant: Grant): boolean {
    if (grant.fencingToken <= (this.yieldedTokens[index] as number)) return false
    this.votes[index] = { status: 'granted', ...grant }
    this.pushCounts[index] = (this.pushCounts[index] as number) + 1
    return true
  }

  /** Called when the node did not reply, or its last reply is no longer valid. */
  clearVote(index: number): void {
    this.votes[index] = undefined
  }

  /** Records that a node's grant will be yielded. Returns its token, or undefined if there is no grant. */
  yieldGrant(index: number): number | undefined {
    const vote = this.votes[index]
    if (vote?.status !== 'granted') return undefined
    this.yieldedTokens[index] = vote.fencingToken
    this.votes[index] = undefined
    return vote.fencingToken
  }

  /**
   * Returns the token up to which grants were yielded, or 0. The node may not know of the yield if it did not reply, so a waiting claim must
   * repeat this token until the node issues a new grant. Otherwise the node would keep a grant that the claim does not count.
   */
  getYieldedToken(index: number): number {
    return this.isGrantedBy(index) ? 0 : (this.yieldedTokens[index] as number)
  }

  /** The smallest token with which the node's grant is safe from a late yield. */
  getSafeToken(index: number): number {
    return (this.yieldedTokens[index] as number) + 1
  }

  /** Records that a node has confirmed the lease and knows this token or a larger one. */
  recordRenewal(index: number, fencingToken: number, validUntilMs: number): void {
    const vote = this.votes[index]
    const previous = vote?.status === 'granted' ? vote : { status: 'granted' as const, fencingToken, validUntilMs }
    this.votes[index] = {
      ...previous,
      fencingToken: Math.max(previous.fencingToken, fencingToken),
      validUntilMs: Math.max(previous.validUntilMs, validUntilMs),
    }
  }

  isGrantedBy(index: number): boolean {
    return this.votes[index]?.status === 'granted'
  }

  getValidGrants(nowMs: number): GrantedReply[] {
    return this.votes.filter((vote): vote is GrantedReply => vote?.status === 'granted' && vote.validUntilMs > nowMs)
  }

  /** Returns the quorum's grant, or undefined without a majority. `isTokenConfirmed`: a majority knows the token, so it may be used. */
  getQuorumGrant(nowMs: number): { grant: Grant; isTokenConfirmed: boolean } | undefined {
    return this.combineGrants(this.getValidGrants(nowMs))
  }

  private combineGrants(grants: readonly GrantedReply[]): { grant: Grant; isTokenConfirmed: boolean } | undefined {
    const majority = majoritySize(this.nodeCount)
    if (grants.length < majority) return undefined
    const tokens = grants.map(({ fencingToken }) => fencingToken).sort((a, b) => a - b)
    const expiries = grants.map(({ validUntilMs }) => validUntilMs).sort((a, b) => b - a)
    const confirmedToken = this.request.mode === 'exclusive' ? findExclusiveToken(tokens, majority) : findSharedToken(tokens, majority)
    const fencingToken = confirmedToken ?? (tokens[majority - 1] as number)
    const grant: Grant = {
      fencingToken,
      // A majority holds the lock until this time.
      validUntilMs: expiries[majority - 1] as number,
      // A single node may lag behind. This is only a hint, so the majority decides.
      othersWait: grants.filter(({ othersWait }) => othersWait === false).length < majority,
      allowsHandoff: Number.isSafeInteger(fencingToken + SPARE_TOKENS),
      spareTokensOnly: true,
    }
    return { grant, isTokenConfirmed: confirmedToken !== undefined }
  }

  /** Returns the result for a claim without a usable grant, or undefined if too few nodes have replied. */
  summarize(nowMs: number): ClaimReply | undefined {
    const votes = this.votes.filter((vote) => vote !== undefined)
    if (votes.length < majoritySize(this.nodeCount)) return undefined
    const decided = votes.find(({ status }) => status === 'withdrawn') ?? votes.find(({ status }) => status === 'conflict')
    if (decided !== undefined) return decided
    // A majority granted the claim, but the grant expired too soon. Report it as granted, because no other claim held the lock.
    // A grant that is still valid must not be reported: its token is unconfirmed, and the claim is about to yield its votes.
    const grant = this.combineGrants(votes.filter((vote) => vote.status === 'granted'))?.grant
    if (grant !== undefined && grant.validUntilMs <= nowMs) return { status: 'granted', ...grant }
    return this.request.queue ? this.toWaitingReply(votes, nowMs) : { status: 'busy' }
  }

  /** Builds the `waiting` reply. `nextEndMs` is when enough other leases have expired for a majority of nodes to be free. */
  private toWaitingReply(votes: readonly ClaimReply[], nowMs: number): WaitingReply {
    const waiting = votes.filter((vote): vote is WaitingReply => vote.status === 'waiting')
    const grantCount = this.getValidGrants(nowMs).length
    const expiries = waiting.map(({ nextEndMs }) => nextEndMs).sort((a, b) => a - b)
    return {
      status: 'waiting',
      ticket: this.ticket,
      nextEndMs: expiries[Math.max(0, majoritySize(this.nodeCount) - grantCount - 1)] ?? nowMs,
      waiters: Math.max(1, ...waiting.map(({ waiters }) => waiters ?? 1)),
    }
  }
}

/** Returns the token that completes a majority, if a majority has that token or a larger one. @param tokens in ascending order */
function findExclusiveToken(tokens: readonly number[], majority: number): number | undefined {
  const token = tokens[majority - 1] as number
  return tokens.filter((other) => other >= token).length >= majority ? token : undefined
}

/** Returns the token that a majority has issued. @param tokens in ascending order */
export function findSharedToken(tokens: readonly number[], majority: number): number | undefined {
  return tokens.find((token, i) => tokens[i + majority - 1] === token)
}
