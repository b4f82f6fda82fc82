/**
 * The servers' answers to one claim of a quorum, and the result of the vote. No requests and no timers.
 *
 * A claim is granted when a majority has granted it at the same time. The servers may give different tokens, so one has to be chosen:
 *
 * - An exclusive claim sorts them, smallest first, and takes the one that completes a majority. A server of this majority knows the token
 *   of each earlier claim, so the chosen one is larger. It may be used when a majority knows it, so that the next one is larger again.
 * - Readers hold at the same time, and the servers may have granted them in different orders. A reader needs the same token from a
 *   majority. No server gives a token twice.
 */

import { majoritySize } from '../../../util/majority.js'
import { type ClaimReply, type ClaimRequest, type Grant, SPARE_TOKENS } from '../../store.js'

/** A server's last answer. Undefined: there is none yet, or it may be out of date. */
type Vote = ClaimReply | undefined

type GrantedReply = Extract<ClaimReply, { status: 'granted' }>
type WaitingReply = Extract<ClaimReply, { status: 'waiting' }>

export class VoteTally {
  request: ClaimRequest
  /** The claim's place in the queue of every server, proposed with the first request. */
  readonly ticket: number
  readonly votes: Vote[]
  /** Whether a request may have reached the server. */
  readonly sent: boolean[]
  /** Whether a request was never answered, and may still reach the server. */
  readonly inDoubt: boolean[]
  /** For each server: grants with tokens up to this were given back, and do not count, even if they arrive later. */
  private readonly yielded: number[]
  private readonly pushes: number[]

  constructor(
    request: ClaimRequest,
    proposedUs: number,
    private readonly voters: number,
  ) {
    this.request = request
    this.ticket = request.ticket > 0 ? request.ticket : proposedUs
    this.votes = new Array(voters).fill(undefined)
    this.sent = new Array(voters).fill(false)
    this.inDoubt = new Array(voters).fill(false)
    this.yielded = new Array(voters).fill(0)
    this.pushes = new Array(voters).fill(0)
  }

  /** How often the server has pushed a grant. Pass this number to {@link recordReply} with the answer to a request that is sent now. */
  getPushCount(index: number): number {
    return this.pushes[index] as number
  }

  /** Takes a server's answer to a request. If a grant was pushed meanwhile, it is newer than the answer that the claim has to wait. */
  recordReply(index: number, reply: ClaimReply, pushesBefore: number): void {
    const vote = this.votes[index]
    if (reply.status === 'granted' && reply.fencingToken <= (this.yielded[index] as number)) return
    if (vote?.status === 'granted') {
      if (reply.status === 'waiting' && this.pushes[index] !== pushesBefore) return
      // Servers never shorten a lease, even if a shorter one is asked for.
      if (reply.status === 'granted' && vote.fencingToken === reply.fencingToken) {
        this.votes[index] = reply
        return this.recordRenewal(index, reply.fencingToken, vote.validUntilMs)
      }
    }
    this.votes[index] = reply
  }

  /** Takes a grant that a server has pushed. False: it was given back already. */
  recordPush(index: number, grant: Grant): boolean {
    if (grant.fencingToken <= (this.yielded[index] as number)) return false
    this.votes[index] = { status: 'granted', ...grant }
    this.pushes[index] = (this.pushes[index] as number) + 1
    return true
  }

  /** The server did not answer, or its last answer does not hold any more. */
  clearVote(index: number): void {
    this.votes[index] = undefined
  }

  /** Notes that a server's grant will be given back. Returns its token, or undefined if there is no grant. */
  yieldGrant(index: number): number | undefined {
    const vote = this.votes[index]
    if (vote?.status !== 'granted') return undefined
    this.yielded[index] = vote.fencingToken
    this.votes[index] = undefined
    return vote.fencingToken
  }

  /**
   * The token up to which grants were given back, although the server may not know that, because it did not answer. Each further request
   * has to name this token again, until the server makes a new grant. Otherwise the server would keep a lock for this claim that the claim
   * does not count. 0: there is none.
   */
  getYieldedToken(index: number): number {
    return this.isGrantedBy(index) ? 0 : (this.yielded[index] as number)
  }

  /** A server has confirmed the lease, and knows this token or a larger one. */
  recordRenewal(index: number, fencingToken: number, validUntilMs: number): void {
    const vote = this.votes[index]
    const known = vote?.status === 'granted' ? vote : { status: 'granted' as const, fencingToken, validUntilMs }
    this.votes[index] = {
      ...known,
      fencingToken: Math.max(known.fencingToken, fencingToken),
      validUntilMs: Math.max(known.validUntilMs, validUntilMs),
    }
  }

  isGrantedBy(index: number): boolean {
    return this.votes[index]?.status === 'granted'
  }

  /** The grants that are still valid. */
  getValidGrants(nowMs: number): GrantedReply[] {
    return this.votes.filter((vote): vote is GrantedReply => vote?.status === 'granted' && vote.validUntilMs > nowMs)
  }

  /** The grant of the whole quorum. Undefined: no majority has granted. `isKnown`: a majority knows its token, so that it may be used. */
  getQuorumGrant(nowMs: number): { grant: Grant; isTokenConfirmed: boolean } | undefined {
    return this.grantOf(this.getValidGrants(nowMs))
  }

  private grantOf(grants: readonly GrantedReply[]): { grant: Grant; isTokenConfirmed: boolean } | undefined {
    const majority = majoritySize(this.voters)
    if (grants.length < majority) return undefined
    const tokens = grants.map(({ fencingToken }) => fencingToken).sort((a, b) => a - b)
    const ends = grants.map(({ validUntilMs }) => validUntilMs).sort((a, b) => b - a)
    const known = this.request.mode === 'exclusive' ? knownToken(tokens, majority) : sharedToken(tokens, majority)
    const fencingToken = known ?? (tokens[majority - 1] as number)
    const grant: Grant = {
      fencingToken,
      // A majority keeps the lock until then.
      validUntilMs: ends[majority - 1] as number,
      // A single server may be behind. This is only a hint, so the majority decides.
      othersWait: grants.filter(({ othersWait }) => othersWait === false).length < majority,
      allowsHandoff: Number.isSafeInteger(fencingToken + SPARE_TOKENS),
      spareTokensOnly: true,
    }
    return { grant, isTokenConfirmed: known !== undefined }
  }

  /** The result if no majority has granted the claim. Undefined: there are too few answers. */
  summarize(nowMs: number): ClaimReply | undefined {
    const votes = this.votes.filter((vote) => vote !== undefined)
    if (votes.length < majoritySize(this.voters)) return undefined
    const decided = votes.find(({ status }) => status === 'withdrawn') ?? votes.find(({ status }) => status === 'conflict')
    if (decided !== undefined) return decided
    // The claim was granted, but the grant was over too soon. Report it as granted, because nobody else had the lock.
    const granted = votes.filter((vote): vote is GrantedReply => vote.status === 'granted')
    const late = this.getValidGrants(nowMs).length < granted.length ? this.grantOf(granted) : undefined
    if (late !== undefined) return { status: 'granted', ...late.grant }
    return this.request.queue ? this.waiting(votes, nowMs) : { status: 'busy' }
  }

  /** The claim waits. `nextEndMs` is when enough of the other leases have ended for a majority to be free. */
  private waiting(votes: readonly ClaimReply[], nowMs: number): WaitingReply {
    const waiting = votes.filter((vote): vote is WaitingReply => vote.status === 'waiting')
    const granted = this.getValidGrants(nowMs).length
    const ends = waiting.map(({ nextEndMs }) => nextEndMs).sort((a, b) => a - b)
    return {
      status: 'waiting',
      ticket: this.ticket,
      nextEndMs: ends[Math.max(0, majoritySize(this.voters) - granted - 1)] ?? nowMs,
      waiters: Math.max(1, ...waiting.map(({ waiters }) => waiters ?? 1)),
    }
  }
}

/** The token that completes a majority, if a majority has this one or a larger one. @param tokens the smallest first */
function knownToken(tokens: readonly number[], majority: number): number | undefined {
  const token = tokens[majority - 1] as number
  return tokens.filter((one) => one >= token).length >= majority ? token : undefined
}

/** The token that a majority has given. @param tokens the smallest first */
function sharedToken(tokens: readonly number[], majority: number): number | undefined {
  return tokens.find((token, i) => tokens[i + majority - 1] === token)
}
