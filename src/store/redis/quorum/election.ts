/**
 * Puts a claim to all servers of a quorum until a majority grants it.
 *
 * All servers order their queues by priority and by the ticket that the claim proposes. So they have the same next holder, unless a request
 * came late or not at all. Then the votes may be split: a claim with too few grants gives them back (`yield`), and each server grants the
 * lock to the first in its queue, which is the same claim everywhere. Servers that have not answered are asked again.
 */

import type { Clock, Timer } from '../../../util/clock.js'
import { majorityOf } from '../../../util/majority.js'
import { type ClaimReply, type ClaimRequest, type Grant, SPARE_TOKENS, StoreFailure } from '../../store.js'
import type { RedisStore } from '../redis-store.js'
import { Ballot } from './ballot.js'
import type { HybridClock } from './hybrid-clock.js'
import { noMajority, poll, Returns, toFailure } from './poll.js'
import type { Voter } from './voter.js'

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

type Ask = (store: RedisStore) => Promise<ClaimReply>

interface Round {
  readonly returns: Returns<ClaimReply>
  readonly startedAtMs: number
  grace: Timer | undefined
  graceIsOver: boolean
  /** The result, for all who ask for the same claim meanwhile. */
  readonly ended: Promise<ClaimReply>
  resolve(reply: ClaimReply): void
  reject(failure: StoreFailure): void
}

/** A claim, and how far it has got. */
export class Candidacy {
  round: Round | undefined
  settling: Timer | undefined
  settled = 0
  /** The grant that was reported. Undefined: none was. */
  told: Grant | undefined
  toldAtMs = 0
  /** Whether the servers are being told its token. */
  raising = false
  over = false
  forgetAtMs = 0
  /** The hints that came since the last request, with their servers. */
  readonly hints = new Set<string>()
  /** Servers that did not have it at the last renewal, although a majority had. */
  readonly missing = new Set<number>()

  constructor(readonly ballot: Ballot) {}
}

function beginRound(voters: number, startedAtMs: number): Round {
  let resolve: Round['resolve'] = () => {}
  let reject: Round['reject'] = () => {}
  const ended = new Promise<ClaimReply>((yes, no) => {
    resolve = yes
    reject = no
  })
  return { returns: new Returns(voters), startedAtMs, grace: undefined, graceIsOver: false, ended, resolve, reject }
}

export class Election {
  private readonly byId = new Map<string, Candidacy>()
  private sweepAt = 1_000
  private worry: Timer | undefined

  constructor(
    private readonly voters: readonly Voter[],
    private readonly clock: Clock,
    private readonly proposals: HybridClock,
    /** Called when a waiting claim was granted. */
    private readonly granted: (id: string, grant: Grant) => void,
    /** Withdraws a claim from a server. `isKnown`: the server has certainly granted it. */
    private readonly giveBack: (index: number, request: ClaimRequest, isKnown: boolean) => Promise<void>,
    /** Called when no majority answers. */
    private readonly troubled: (failure: StoreFailure) => void,
  ) {}

  get(id: string): Candidacy | undefined {
    return this.byId.get(id)
  }

  /** Whether any claim holds a lock. */
  get isHolding(): boolean {
    return Array.from(this.byId.values()).some(({ told }) => told !== undefined)
  }

  /** Puts a claim to all servers. */
  stand(request: ClaimRequest): Promise<ClaimReply> {
    const proposedUs = this.proposals.next()
    let candidacy = this.byId.get(request.id)
    if (candidacy === undefined) {
      candidacy = new Candidacy(new Ballot(request, proposedUs, this.voters.length))
      this.sweep()
      this.byId.set(request.id, candidacy)
    }
    const { ballot } = candidacy
    if (candidacy.round !== undefined) return candidacy.round.ended
    // No ticket in the first request, because the script is faster without one.
    ballot.request = ballot.sent.includes(true) ? { ...request, ticket: ballot.ticket } : request
    candidacy.told = undefined
    candidacy.settled = 0
    candidacy.hints.clear()
    this.stopSettling(candidacy)
    this.touch(candidacy)
    const round = beginRound(this.voters.length, this.clock.now())
    candidacy.round = round
    for (const index of this.voters.keys()) this.request(candidacy, index, proposedUs, round)
    this.worry ??= this.clock.after(WORRY_MS, () => this.lookForSilence())
    return round.ended
  }

  /** A server has pushed a grant. False: the claim is not known here. */
  push(index: number, id: string, grant: Grant): boolean {
    const candidacy = this.byId.get(id)
    if (candidacy === undefined) return false
    this.proposals.see(grant.fencingToken + SPARE_TOKENS)
    if (!candidacy.ballot.push(index, grant)) return true
    if (candidacy.told !== undefined) {
      // If the grant comes with the others, it will be confirmed together with them.
      if (this.clock.now() - candidacy.toldAtMs > TOGETHER_MS) this.confirm(candidacy, index)
    } else {
      candidacy.settled = 0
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
    const silent = rounds.find((round) => round.startedAtMs <= beforeMs && round.returns.answered < majorityOf(this.voters.length))
    if (silent !== undefined) this.troubled(noMajority(this.voters, silent.returns))
    // Look again when the next round will be as old.
    const nextMs = rounds.reduce((first, { startedAtMs }) => (startedAtMs > beforeMs ? Math.min(first, startedAtMs) : first), nowMs)
    this.worry = this.clock.after(nextMs - beforeMs, () => this.lookForSilence())
  }

  /** A server has granted a lock that a majority has granted before. Makes its lease as long as theirs. */
  private confirm({ ballot, told }: Candidacy, index: number): void {
    const { name, id } = ballot.request
    const leftMs = Math.max(1, Math.floor((told?.validUntilMs ?? 0) - this.clock.now()))
    ;(this.voters[index] as Voter)
      .ask(this.proposals.next(), (store) => store.renew(name, id, leftMs))
      .then(
        (reply) => {
          if (reply.status === 'held') ballot.renew(index, 0, reply.validUntilMs)
          else ballot.fail(index)
        },
        // The next renewal will find out.
        () => undefined,
      )
  }

  /** A server can be reached again: asks it for all waiting claims. */
  revisit(index: number): void {
    const proposedUs = this.proposals.next()
    for (const candidacy of this.byId.values()) {
      const { ballot, told } = candidacy
      if (told !== undefined || !ballot.request.queue || ballot.votes[index]?.status === 'waiting') continue
      this.request(candidacy, index, proposedUs)
    }
  }

  /** Stops asking for a claim, and returns what is known of it. */
  end(id: string): Candidacy | undefined {
    const candidacy = this.byId.get(id)
    if (candidacy === undefined) return undefined
    this.byId.delete(id)
    candidacy.over = true
    candidacy.settling?.cancel()
    this.endRound(candidacy)
    return candidacy
  }

  touch(candidacy: Candidacy): void {
    candidacy.forgetAtMs = this.clock.now() + candidacy.ballot.request.ttlMs + FORGET_MS
  }

  close(): void {
    for (const id of [...this.byId.keys()]) this.end(id)
    this.worry?.cancel()
  }

  private request(candidacy: Candidacy, index: number, proposedUs: number, round?: Round): void {
    const { request } = candidacy.ballot
    const token = candidacy.ballot.givenBack(index)
    this.put(candidacy, index, proposedUs, (store) => (token > 0 ? store.yield(request, token) : store.acquire(request)), round)
  }

  /** Sends one server a request for a claim, and takes its answer into account. */
  private put(candidacy: Candidacy, index: number, proposedUs: number, ask: Ask, round?: Round): void {
    const { ballot } = candidacy
    ballot.sent[index] = true
    const pushes = ballot.pushesSoFar(index)
    const look = () => candidacy.over || this.consider(candidacy)
    ;(this.voters[index] as Voter).ask(proposedUs, ask).then(
      (reply) => {
        if (reply.status === 'granted') this.proposals.see(reply.fencingToken + SPARE_TOKENS)
        ballot.answer(index, reply, pushes)
        round?.returns.answer(index, reply)
        look()
      },
      (error) => {
        const failure = toFailure(error)
        if (failure.kind === 'unreachable') {
          ballot.stray[index] = true
          // The claim has ended meanwhile, but this request may still reach the server, which must then refuse it.
          if (candidacy.over && !this.byId.has(ballot.request.id)) void this.giveBack(index, ballot.request, false)
        }
        ballot.fail(index)
        round?.returns.fail(index, failure)
        look()
      },
    )
  }

  /** Decides what to do after each answer. */
  private consider(candidacy: Candidacy): void {
    const { ballot, round } = candidacy
    if (candidacy.told !== undefined) return
    const won = ballot.grant(this.clock.now())
    // Grants from before this round have shorter leases. So wait for a majority of new answers.
    const isAnswered = round === undefined || round.returns.answered >= majorityOf(this.voters.length)
    if (won !== undefined && isAnswered) {
      if (won.isKnown) this.tell(candidacy, won.grant)
      else this.raise(candidacy, won.grant)
    } else if (round !== undefined) {
      this.conclude(candidacy, round)
    } else if (ballot.grants(this.clock.now()).length > 0) {
      this.settleLater(candidacy)
    }
  }

  private tell(candidacy: Candidacy, grant: Grant): void {
    const { round, ballot } = candidacy
    candidacy.told = grant
    candidacy.toldAtMs = this.clock.now()
    this.stopSettling(candidacy)
    this.touch(candidacy)
    this.proposals.see(grant.fencingToken + SPARE_TOKENS)
    this.endRound(candidacy)
    if (round !== undefined) round.resolve({ status: 'granted', ...grant })
    else this.granted(ballot.request.id, grant)
  }

  /** Too few servers know the token. Tells it to them by a renewal for 1 ms, which does not change the lease. */
  private raise(candidacy: Candidacy, grant: Grant): void {
    if (candidacy.raising) return
    candidacy.raising = true
    const { ballot } = candidacy
    const { name, id, info, mode } = ballot.request
    const proposedUs = this.proposals.next()
    const fencingToken = mode === 'exclusive' ? grant.fencingToken : proposedUs
    const known = poll(
      this.voters,
      async (voter, index) => {
        if (!ballot.isGrantedBy(index)) return false
        const reply = await voter.ask(proposedUs, (store) => store.renew(name, id, 1, { fencingToken, info }))
        if (reply.status === 'lost') ballot.fail(index)
        else ballot.renew(index, reply.tokenRefused ? 0 : fencingToken, reply.validUntilMs)
        return true
      },
      (returns) => (returns.open === 0 || ballot.grant(this.clock.now())?.isKnown ? true : undefined),
    )
    void known
      .catch(() => undefined)
      .then(() => {
        candidacy.raising = false
        const won = ballot.grant(this.clock.now())
        if (candidacy.over || candidacy.told !== undefined) return
        // Another grant has come meanwhile, and the token has changed. Try again after a while.
        if (won?.isKnown) this.tell(candidacy, won.grant)
        else if (candidacy.round !== undefined) this.conclude(candidacy, candidacy.round)
        else this.settleLater(candidacy)
      })
  }

  /** Ends a round without a majority of grants, as soon as nothing more is to be expected. */
  private conclude(candidacy: Candidacy, round: Round): void {
    const { ballot } = candidacy
    const nowMs = this.clock.now()
    const majority = majorityOf(this.voters.length)
    const { answered, open, failed } = round.returns
    // Only answers of this round tell whether a majority can be reached now.
    const summary = answered >= majority ? ballot.summary(nowMs) : undefined
    if (summary === undefined) {
      if (open > 0 && this.voters.length - failed >= majority) return
      this.endRound(candidacy)
      round.reject(noMajority(this.voters, round.returns))
      return
    }
    if (open > 0 && !round.graceIsOver) {
      round.grace ??= this.clock.after(Math.max(GRACE_MS, nowMs - round.startedAtMs), () => {
        round.graceIsOver = true
        if (candidacy.round === round) this.consider(candidacy)
      })
      return
    }
    this.endRound(candidacy)
    if (summary.status !== 'waiting' && summary.status !== 'granted') return this.abandon(candidacy, () => round.resolve(summary))
    round.resolve(summary)
    if (ballot.grants(nowMs).length > 0) this.settle(candidacy)
  }

  /** Gives the grants back and asks again, so that all servers agree on one holder. */
  private settle(candidacy: Candidacy): void {
    const { ballot } = candidacy
    this.stopSettling(candidacy)
    if (candidacy.over || candidacy.told !== undefined || candidacy.round !== undefined || candidacy.raising) return
    if (ballot.grants(this.clock.now()).length === 0) return
    candidacy.settled += 1
    ballot.request = { ...ballot.request, ticket: ballot.ticket }
    const proposedUs = this.proposals.next()
    const { request } = ballot
    const goes = candidacy.settled > SETTLINGS
    for (const index of this.voters.keys()) {
      const token = ballot.yield(index)
      // The server may have granted the lock without being able to say so. Asking again finds out.
      if (token === undefined) this.request(candidacy, index, proposedUs)
      // After several attempts, the claim leaves: another one holds the other servers. It is asked for again later.
      else this.put(candidacy, index, proposedUs, (store) => (goes ? store.leave(request, token) : store.yield(request, token)))
    }
  }

  private settleLater(candidacy: Candidacy): void {
    const delayMs = Math.min(LONGEST_SETTLE_MS, SETTLE_MS * 2 ** candidacy.settled) * (0.5 + Math.random())
    candidacy.settling ??= this.clock.after(delayMs, () => this.settle(candidacy))
  }

  private stopSettling(candidacy: Candidacy): void {
    candidacy.settling?.cancel()
    candidacy.settling = undefined
  }

  /** The claim has failed. Withdraws it everywhere, and reports the result when that is done, or after {@link GIVE_BACK_MS}. */
  private abandon({ ballot }: Candidacy, tell: () => void): void {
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
  private endRound(candidacy: Candidacy): void {
    const { round } = candidacy
    candidacy.round = undefined
    round?.grace?.cancel()
    // Does nothing if the round has a result.
    if (candidacy.over) round?.reject(new StoreFailure('unreachable', 'the claim was given up'))
  }

  /** Forgets claims whose locks were never released. */
  private sweep(): void {
    if (this.byId.size < this.sweepAt) return
    const nowMs = this.clock.now()
    for (const [id, { forgetAtMs }] of this.byId) if (forgetAtMs < nowMs) this.end(id)
    this.sweepAt = Math.max(1_000, 2 * this.byId.size)
  }
}
