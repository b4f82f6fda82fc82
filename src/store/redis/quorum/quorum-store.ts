/**
 * The store on a quorum: several independent servers, of which a majority decides. Each runs the same scripts as a single server.
 *
 * It is based on Redlock ("Distributed Locks with Redis", redis.io), and adds a queue on every server, messages to waiters, and growing
 * fencing tokens.
 *
 * - `election.ts` puts a claim to all servers, and `ballot.ts` counts their votes
 * - `electorate.ts` decides which servers may vote
 * - `voter.ts` talks to one server, and `poll.ts` asks all of them one question
 */

import { getSessionId } from '../../../util/claim-id.js'
import { majoritySize } from '../../../util/majority.js'
import { type Clock, systemClock } from '../../../util/time/clock.js'
import { releaseWithRetry } from '../../release-with-retry.js'
import {
  type ClaimReply,
  type ClaimRequest,
  closedFailure,
  type HolderUpdate,
  type LockStore,
  OptionFailure,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type SessionListener,
  type StoreFilter,
  type StoreSnapshot,
} from '../../store.js'
import type { RedisClient } from '../clients/client.js'
import { voterKey } from '../protocol/keys.js'
import { HybridClock } from './hybrid-clock.js'
import { pollQuorum } from './poll.js'
import { mergeSnapshots } from './query.js'
import { QuorumAcquirer } from './quorum-acquirer.js'
import { QuorumNode, type QuorumNodeOptions } from './quorum-node.js'
import { VoterAdmission } from './voter-admission.js'

export interface QuorumStoreOptions extends Omit<QuorumNodeOptions, 'client' | 'label' | 'voterKey' | 'clock'> {
  /** The servers: at least two, three or more if one is to be allowed to fail. */
  readonly nodes: readonly { readonly client: RedisClient; readonly label: string }[]
  readonly clock?: Clock
}

/** When a majority has subscribed, the other servers still have this time. */
const LISTEN_GRACE_MS = 100

/** When a majority has released a lock, the other servers still have this time. */
const RELEASE_GRACE_MS = 20

interface QuorumRenewal {
  readonly name: string
  readonly id: string
  readonly ttlMs: number
  readonly holder: HolderUpdate | undefined
}

export class QuorumStore implements LockStore {
  readonly clock: Clock
  readonly claimWindowMs: number
  readonly checkEveryMs: number
  private readonly voters: readonly QuorumNode[]
  private readonly majority: number
  private readonly electorate: VoterAdmission
  private readonly election: QuorumAcquirer
  private readonly proposals = new HybridClock()
  private readonly listeners = new Map<string, SessionListener>()
  private readonly unwatch: (() => void)[]
  private closed = false

  constructor(options: QuorumStoreOptions) {
    const { nodes, clock = systemClock, prefix } = options
    const memoryKey = voterKey(prefix)
    this.clock = clock
    this.electorate = new VoterAdmission(memoryKey, clock, () => this.election.isHolding)
    const admit = (voter: QuorumNode) => this.electorate.admit(voter)
    this.voters = nodes.map((node) => new QuorumNode({ ...options, ...node, clock, voterKey: memoryKey }, admit))
    this.electorate.voters = this.voters
    this.majority = majoritySize(nodes.length)
    const [{ store }] = this.voters as [QuorumNode]
    this.claimWindowMs = store.claimWindowMs
    this.checkEveryMs = store.checkEveryMs
    this.election = new QuorumAcquirer(
      this.voters,
      clock,
      this.proposals,
      (id, grant) => this.listenerOf(id)?.granted(id, grant),
      (index, { name, id, ttlMs }, isKnown) => this.giveBack(index, name, id, ttlMs, { withdraw: !isKnown }),
      (failure) => this.listeners.forEach((listener) => listener.disconnected(failure, false)),
    )
    this.unwatch = nodes.map(({ client }) => client.watch({ up: () => this.onUp(), down: (error) => this.onDown(error) }))
  }

  get hasResponded(): boolean {
    return this.voters.filter(({ store }) => store.hasResponded).length >= this.majority
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.listeners.set(session, listener)
    // Wait a little for the others too, or a claim would miss their grants.
    await pollQuorum(
      this.voters,
      (voter, index) => voter.listen(session, this.ear(index, voter, listener)).then(() => true),
      (returns) => returns.replyCount >= this.majority || undefined,
      { clock: this.clock, graceMs: LISTEN_GRACE_MS },
    )
    return async () => {
      this.listeners.delete(session)
      await Promise.allSettled(this.voters.map((voter) => voter.unsubscribe(session)))
    }
  }

  async acquire(request: ClaimRequest): Promise<ClaimReply> {
    if (request.mode === 'counted' && request.limit > 1) {
      const reason = `must be 1 on several independent servers: of ${request.limit} permits each server would grant as many, to different holders`
      throw new OptionFailure('limit', request.limit, reason)
    }
    refuseReplicas(request.minReplicas)
    if (request.acceptCachedResult) throw new OptionFailure('name', request.name, NO_OUTCOMES)
    if (request.steal) throw new OptionFailure('steal', true, 'is not possible on several independent servers: use forceRelease')
    const announced = this.electorate.announceLease(request.ttlMs)
    if (announced !== undefined) await announced
    return this.election.acquire(request)
  }

  async renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Promise<RenewReply> {
    refuseReplicas(minReplicas)
    await this.electorate.announceLease(ttlMs)
    const proposedUs = this.proposals.next()
    const replies: (RenewReply['status'] | undefined)[] = []
    let verdict: RenewReply['status'] | undefined
    const candidacy = this.election.get(id)
    candidacy?.hints.clear()
    const reply = await pollQuorum<QuorumNode, RenewReply, RenewReply>(
      this.voters,
      async (voter, index) => {
        const reply = await voter.request(proposedUs, (store) => {
          const token = candidacy?.tally.getYieldedToken(index) ?? 0
          // First, in the same call, give back a grant that the claim does not count. Otherwise it would be renewed.
          if (candidacy !== undefined && token > 0) store.releaseGrant(candidacy.tally.request, token).catch(() => undefined)
          return store.renew(name, id, ttlMs, holder)
        })
        replies[index] = reply.status
        if (reply.status === 'held') {
          candidacy?.tally.recordRenewal(index, holder?.fencingToken ?? 0, reply.validUntilMs)
          candidacy?.missingNodes.delete(index)
        } else {
          candidacy?.tally.clearVote(index)
        }
        if (verdict !== undefined) this.reconcile(index, verdict, reply.status, { name, id, ttlMs, holder })
        return reply
      },
      (returns) => {
        const held = returns.values.filter((one) => one?.status === 'held')
        if (held.length >= this.majority) return { status: 'held', validUntilMs: until(held, this.majority) }
        const lost = returns.countReplies(({ status }) => status === 'lost')
        return this.voters.length - lost < this.majority ? { status: 'lost' } : undefined
      },
    )
    verdict = reply.status
    for (const [index, status] of replies.entries()) this.reconcile(index, verdict, status, { name, id, ttlMs, holder })
    if (verdict === 'lost') this.election.end(id)
    else if (candidacy !== undefined) this.election.touch(candidacy)
    return reply
  }

  async release(name: string, id: string, options: ReleaseOptions = {}): Promise<ReleaseReply> {
    if (this.closed) throw closedFailure()
    // The claim only waits, and holds nothing.
    const candidacy = this.election.get(id)
    if (candidacy !== undefined && candidacy.reportedGrant === undefined && options.withdraw !== true) return { status: 'absent' }
    const ballot = this.election.end(id)?.tally
    const proposedUs = this.proposals.next()
    const ttlMs = ballot?.request.ttlMs ?? this.claimWindowMs
    const reply = await pollQuorum<QuorumNode, ReleaseReply, ReleaseReply>(
      this.voters,
      async (voter, index) => {
        if (ballot !== undefined && !ballot.sent[index]) return { status: 'absent' }
        // Withdraw also a place in the queue, and a request that may still arrive.
        const withdraw = options.withdraw === true || (ballot !== undefined && !ballot.isGrantedBy(index))
        const each = { ...options, withdraw }
        try {
          return await voter.request(proposedUs, (store) => store.release(name, id, each))
        } catch (error) {
          // An earlier request may still reach the server. So withdraw again: a withdrawal that finds nothing makes the server refuse it.
          void this.giveBack(index, name, id, ttlMs, { ...each, withdraw: true })
          throw error
        } finally {
          // The release has removed the grant. The withdrawal finds nothing, and makes the server refuse a late request.
          if (ballot?.inDoubt[index]) void this.giveBack(index, name, id, ttlMs, { withdraw: true })
        }
      },
      (returns) => {
        const released = returns.countReplies(({ status }) => status === 'released')
        if (released >= this.majority) return { status: 'released' }
        if (returns.pendingCount > 0 || returns.countReplies() < this.majority) return undefined
        // The lock was held if a majority had it. Servers that have failed may belong to it.
        return { status: released > 0 && released + returns.failureCount >= this.majority ? 'released' : 'absent' }
      },
      // So that the next claim does not find the lock taken on a slow server.
      { clock: this.clock, graceMs: RELEASE_GRACE_MS },
    )
    if (ballot === undefined && reply.status === 'released' && options.withdraw !== true) {
      // The lock was restored from another process, whose requests may still be under way. The servers must refuse them. So withdraw twice:
      // the first time may remove a place in the queue, and the second leaves the mark.
      for (const index of this.voters.keys()) {
        const withdraw = () => this.giveBack(index, name, id, ttlMs, { withdraw: true })
        void withdraw().then(withdraw)
      }
    }
    return reply
  }

  query(filter: StoreFilter): Promise<StoreSnapshot> {
    const proposedUs = this.proposals.next()
    return this.whole(
      (voter) => voter.request(proposedUs, (store) => store.query(filter)),
      (views) => mergeSnapshots(views, this.majority),
    )
  }

  forceRelease(name: string, id?: string): Promise<number> {
    const proposedUs = this.proposals.next()
    return this.whole(
      (voter) => voter.request(proposedUs, (store) => store.forceRelease(name, id)),
      // Only locks on a majority count.
      (removed) => removed.sort((a, b) => b - a)[this.majority - 1] as number,
    )
  }

  async close(): Promise<void> {
    this.closed = true
    for (const unwatch of this.unwatch) unwatch()
    this.election.close()
    await Promise.all(this.voters.map((voter) => voter.close()))
  }

  /** For operators, who want the whole picture: waits for all servers that may still answer. */
  private whole<T, R>(ask: (voter: QuorumNode) => Promise<T>, meaning: (values: T[]) => R): Promise<R> {
    return pollQuorum(this.voters, ask, (returns) => {
      if (returns.pendingCount > 0 || returns.countReplies() < this.majority) return undefined
      return meaning(returns.values.filter((value) => value !== undefined))
    })
  }

  /** After a renewal: if one server disagrees with the majority, gives it the lock, or takes the lock from it. */
  private reconcile(index: number, verdict: RenewReply['status'], status: RenewReply['status'] | undefined, renewal: QuorumRenewal): void {
    if (status === undefined || status === verdict) return
    const { name, id, ttlMs, holder } = renewal
    if (verdict === 'lost') return void this.giveBack(index, name, id, ttlMs, {})
    const candidacy = this.election.get(id)
    // Only after a real renewal: one for 1 ms only asks.
    if (candidacy?.reportedGrant === undefined || ttlMs === 1) return
    // Only after two renewals in a row: another process may have restored the lock, and may be releasing it at this moment.
    if (!candidacy.missingNodes.has(index)) return void candidacy.missingNodes.add(index)
    const { request, ticket } = candidacy.tally
    this.join(index, { ...request, ttlMs, ticket, queue: false, info: holder?.info ?? request.info })
  }

  /** Acquires a lock that a majority has on one more server, if nobody else has it there. */
  private join(index: number, request: ClaimRequest): void {
    const { id, name, ttlMs } = request
    const takeBack = (isKnown: boolean) => void this.giveBack(index, name, id, ttlMs, { withdraw: !isKnown })
    ;(this.voters[index] as QuorumNode)
      .request(this.proposals.next(), (store) => store.acquire(request))
      .then(
        (reply) => {
          if (reply.status !== 'granted') return
          const candidacy = this.election.get(id)
          if (candidacy === undefined) takeBack(true)
          else candidacy.tally.recordReply(index, reply, 0)
        },
        () => {
          if (this.election.get(id) === undefined) takeBack(false)
        },
      )
  }

  /** Releases or withdraws a claim on one server, in the background. Tries until the server answers or the lease is over. */
  private async giveBack(index: number, name: string, id: string, ttlMs: number, options: ReleaseOptions): Promise<void> {
    if (this.closed) return
    const voter = this.voters[index] as QuorumNode
    const asked = {
      release: () => {
        if (this.closed) return Promise.reject(closedFailure())
        return voter.request(this.proposals.next(), (store) => store.release(name, id, options))
      },
    }
    const untilMs = this.clock.now() + Math.max(ttlMs, this.claimWindowMs)
    // If the server refuses, the claim ends by itself there.
    await releaseWithRetry(asked, this.clock, name, id, untilMs).catch(() => undefined)
  }

  /** Receives the messages of one server for a session. */
  private ear(index: number, { label: describe }: QuorumNode, listener: SessionListener): SessionListener {
    return {
      granted: (id, grant) => {
        if (!this.election.onPushedGrant(index, id, grant)) listener.granted(id, grant)
      },
      changed: (id) => {
        if (this.isNews(index, id, 'changed')) listener.changed(id)
      },
      othersWait: (id) => {
        if (this.isNews(index, id, 'others wait')) listener.othersWait(id)
      },
      restored: () => this.election.resendWaitingClaims(index),
      // `onDown` reports this for all servers together.
      disconnected: () => {},
      warning: (code, message) => listener.warning(code, `${describe}: ${message}`),
    }
  }

  /** Each server sends its own hint. A waiting claim is told of the first one, and a holder when a majority has sent it. */
  private isNews(index: number, id: string, hint: string): boolean {
    const candidacy = this.election.get(id)
    if (candidacy === undefined) return true
    const { hints, reportedGrant: told } = candidacy
    const key = `${index} ${hint}`
    if (hints.has(key)) return false
    hints.add(key)
    const count = [...hints].filter((one) => one.endsWith(hint)).length
    return count === (told === undefined ? 1 : this.majority)
  }

  private listenerOf(id: string): SessionListener | undefined {
    return this.listeners.get(getSessionId(id))
  }

  private get up(): number {
    return this.voters.filter(({ isUp }) => isUp).length
  }

  private onUp(): void {
    // With this server, a majority can be reached again.
    if (this.up === this.majority) this.listeners.forEach((listener) => listener.restored())
  }

  private onDown(error: Error): void {
    if (this.up < this.majority) this.listeners.forEach((listener) => listener.disconnected(error, false))
  }
}

const NO_OUTCOMES =
  'can not be run with once() on several independent servers, which have no place for its result: use one server, replicas or a Cluster'

function refuseReplicas(minReplicas = 0): void {
  if (minReplicas === 0) return
  throw new OptionFailure('minReplicas', minReplicas, 'must be 0 on several independent servers: a majority of them has each grant')
}

/** Until when a majority keeps the lock. */
function until(held: readonly RenewReply[], majority: number): number {
  const ends = held.map((reply) => (reply.status === 'held' ? reply.validUntilMs : 0)).sort((a, b) => b - a)
  return ends[majority - 1] as number
}
