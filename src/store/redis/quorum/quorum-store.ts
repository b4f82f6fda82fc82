/**
 * The lock store for a quorum: several independent Redis servers, of which a majority decides. Each runs the single-server script.
 *
 * It is based on Redlock ("Distributed Locks with Redis", redis.io), and adds a queue on every node, notifications for waiters, and
 * increasing fencing tokens.
 *
 * - `quorum-acquirer.ts` sends a claim to all nodes, and `vote-tally.ts` counts their votes
 * - `voter-admission.ts` decides which nodes may vote, and `quarantine-reviewer.ts` whether one may do so earlier
 * - `vote-restorer.ts` and `vote-copier.ts` give a node the held locks that it lacks, and `vote-remover.ts` the releases that it has missed
 * - `quorum-node.ts` talks to one node, and `poll.ts` sends one request to all nodes
 */

import { MAX_DURATION_MS, MAX_PRIORITY } from '../../../checks.js'
import { sleep } from '../../../util/async/timeout.js'
import { getSessionId } from '../../../util/claim-id.js'
import { BoundedMap } from '../../../util/collections/bounded-map.js'
import { getMajorityValue, majoritySize } from '../../../util/majority.js'
import { type Clock, systemClock } from '../../../util/time/clock.js'
import { type ReleaseCountdown, startCountdown } from '../../release-countdown.js'
import {
  ALL_CAPABILITIES,
  type ClaimReply,
  type ClaimRequest,
  closedFailure,
  type HolderUpdate,
  isHolderRelease,
  type LockStore,
  OptionFailure,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  rejectMinReplicas,
  type SessionListener,
  StoreFailure,
  type StoreFilter,
  type StoreSnapshot,
  VERIFY_TTL_MS,
} from '../../store.js'
import type { RedisClient } from '../clients/client.js'
import { voterKey } from '../protocol/keys.js'
import { HybridClock } from './hybrid-clock.js'
import { describeSilentNodes, pollQuorum, type QuorumReplies } from './poll.js'
import { QuarantineReviewer } from './quarantine-reviewer.js'
import { areRecordsDecided, isQueryDecided, mergeSnapshots, needsWaiters } from './query.js'
import { PUSH_WINDOW_MS, QuorumAcquirer, type QuorumAttempt } from './quorum-acquirer.js'
import { QuorumNode, type QuorumNodeOptions } from './quorum-node.js'
import { isVoteTooOld, MAX_VOTE_AGE_MS } from './vote-age.js'
import { hasTokenBelow, type MissingVote, type VotedLock } from './vote-copier.js'
import { VoteRemover } from './vote-remover.js'
import { getExpiryMs, type NodeRenewal, VoteRestorer } from './vote-restorer.js'
import { VoterAdmission } from './voter-admission.js'

export interface QuorumStoreOptions extends Omit<QuorumNodeOptions, 'client' | 'label' | 'voterKey' | 'clock'> {
  /** At least two servers, or at least three to tolerate a failure. */
  readonly nodes: readonly { readonly client: RedisClient; readonly label: string }[]
  readonly clock?: Clock
}

/** How long to wait for the remaining nodes once a majority has subscribed. */
const LISTEN_GRACE_MS = 100

/** How long to wait for the remaining nodes once a majority has released a lock. */
const RELEASE_GRACE_MS = 20

/** How long `close()` waits for a vote that is being restored. */
const RESTORE_GRACE_MS = 200

/** How long a query waits for the remaining nodes if they can change only the order of the waiters, or a holder's token or info. */
const QUERY_GRACE_MS = 100

/** How long the forced release of one holder waits for the remaining nodes. Unlike a release, it is not repeated on those that miss it. */
const FORCED_RELEASE_GRACE_MS = 1_000

/** How many releases with `keepMs` are remembered. One matters only while requests for its claim are under way. */
const MAX_RETENTIONS = 10_000

export class QuorumStore implements LockStore {
  readonly capabilities = ALL_CAPABILITIES
  readonly isQuorum = true
  readonly clock: Clock
  readonly claimWindowMs: number
  readonly checkEveryMs: number
  readonly verifyEveryMs: number
  private readonly nodes: readonly QuorumNode[]
  private readonly majority: number
  private readonly admission: VoterAdmission
  private readonly reviewer: QuarantineReviewer
  private readonly acquirer: QuorumAcquirer
  private readonly restorer: VoteRestorer
  private readonly removers: readonly VoteRemover[]
  private readonly hybridClock = new HybridClock()
  private readonly listeners = new Map<string, SessionListener>()
  /** By id: what remains of the `keepMs` of a recent release. */
  private readonly retentions = new BoundedMap<string, ReleaseCountdown>(MAX_RETENTIONS)
  private readonly unwatch: (() => void)[]
  private closed = false

  constructor(options: QuorumStoreOptions) {
    const { nodes, clock = systemClock, prefix } = options
    const recordKey = voterKey(prefix)
    this.clock = clock
    const onQuarantined = (node: QuorumNode, remainingMs: number) => this.reviewer.onQuarantined(node, remainingMs)
    this.admission = new VoterAdmission(recordKey, clock, () => this.acquirer.isHolding, onQuarantined)
    const admit = (node: QuorumNode) => this.admission.admit(node)
    const onRecovered = () => this.restorer.onRecovered()
    this.nodes = nodes.map((node) => new QuorumNode({ ...options, ...node, clock, voterKey: recordKey }, admit, onRecovered, onQuarantined))
    this.admission.nodes = this.nodes
    this.reviewer = new QuarantineReviewer(this.nodes, prefix, clock)
    this.majority = majoritySize(nodes.length)
    const [{ store }] = this.nodes as [QuorumNode]
    this.claimWindowMs = store.claimWindowMs
    this.checkEveryMs = store.checkEveryMs
    this.verifyEveryMs = store.verifyEveryMs
    this.acquirer = new QuorumAcquirer(
      this.nodes,
      clock,
      this.hybridClock,
      (id, grant) => {
        this.restorer.onGranted(id, this.acquirer.get(id))
        this.listeners.get(getSessionId(id))?.granted(id, grant)
      },
      (index, { name, id, ttlMs }, isGranted) => this.releaseOnNode(index, name, id, ttlMs, { withdraw: !isGranted }),
      (failure) => this.listeners.forEach((listener) => listener.disconnected(failure, false)),
      () => this.lastReplyAtMs,
    )
    this.restorer = new VoteRestorer({
      nodes: this.nodes,
      clock,
      queryHolders: (name) => this.query({ name, holdersOnly: true }),
      cancel: (vote) => this.cancelCopy(vote),
    })
    this.removers = this.nodes.map((node) => new VoteRemover(node, clock, this.hybridClock))
    this.unwatch = nodes.map(({ client }) => client.watch({ up: () => this.onUp(), down: (error) => this.onDown(error) }))
  }

  get hasAnswered(): boolean {
    return this.nodes.filter(({ store }) => store.hasAnswered).length >= this.majority
  }

  /** By this time, a majority has replied. */
  get lastReplyAtMs(): number | undefined {
    return this.nodes.flatMap(({ store }) => store.lastReplyAtMs ?? []).sort((a, b) => b - a)[this.majority - 1]
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.listeners.set(session, listener)
    // Wait briefly for the remaining nodes too, or a claim would miss the grants that they push.
    await pollQuorum(
      this.nodes,
      (node, index) => node.listen(session, this.createNodeListener(index, node, listener)).then(() => true),
      (replies) => replies.replyCount >= this.majority || undefined,
      { clock: this.clock, graceMs: LISTEN_GRACE_MS },
    )
    return async () => {
      this.listeners.delete(session)
      await Promise.allSettled(this.nodes.map((node) => node.unsubscribe(session)))
    }
  }

  async acquire(request: ClaimRequest): Promise<ClaimReply> {
    // The pause of a rate limiter needs no limit. It excludes other requests, because any two majorities have a server in common.
    if (request.mode === 'counted' && request.limit > 1 && request.priority <= MAX_PRIORITY) {
      const reason = `must be 1 on a Redis quorum: each server could grant its ${request.limit} permits to different holders`
      throw new OptionFailure('limit', request.limit, reason)
    }
    rejectMinReplicas(request.minReplicas)
    if (request.acceptCachedResult) throw new OptionFailure('name', request.name, ONCE_UNSUPPORTED_REASON)
    if (request.steal) throw new OptionFailure('steal', true, 'is not supported on a Redis quorum. Use forceRelease()')
    const announced = this.admission.announceLease(request.ttlMs)
    if (announced !== undefined) await announced
    const reply = await this.acquirer.acquire(request)
    if (reply.status === 'granted') this.restorer.onGranted(request.id, this.acquirer.get(request.id))
    return reply
  }

  async renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Promise<RenewReply> {
    rejectMinReplicas(minReplicas)
    await this.admission.announceLease(ttlMs)
    const proposedUs = this.hybridClock.next()
    const sentAtMs = this.clock.now()
    const attempt = this.acquirer.get(id)
    const isVerification = ttlMs <= VERIFY_TTL_MS
    // A process that restores a lock may renew it only once, and then exit.
    const lock = { name, id, attempt, isVerification, isLastChance: attempt === undefined && !isVerification }
    const nodeReplies: NodeRenewal[] = []
    let decision: RenewReply['status'] | undefined
    const compareVote = (index: number) => this.restorer.onRenewed(lock, index, nodeReplies, this.clock.now() - sentAtMs)
    attempt?.hints.clear()
    attempt?.recordLease(sentAtMs + ttlMs)
    const renewOn = async (index: number) => {
      let reply: NodeRenewal = { status: 'unknown' }
      try {
        reply = await this.renewOnNode(index, proposedUs, lock, ttlMs, holder)
        return reply
      } finally {
        nodeReplies[index] = reply
        if (decision === 'held') compareVote(index)
      }
    }
    const reply = await pollQuorum<QuorumNode, RenewReply, RenewReply>(
      this.nodes,
      async (_, index) => {
        const isGrantDue = attempt !== undefined && this.acquirer.isGrantDue(attempt, index)
        const renewing = renewOn(index)
        const reply = await (lock.isLastChance ? this.restorer.track(renewing) : renewing)
        if (reply.status === 'held' || !isGrantDue || decision !== undefined) return reply
        // The renewal may have overtaken the release that frees this node. Its vote is needed if one of the first has failed since.
        await sleep(this.clock, PUSH_WINDOW_MS)
        return decision === undefined ? renewOn(index) : reply
      },
      (replies) => {
        const held = replies.values.filter((value) => value?.status === 'held')
        if (held.length >= this.majority) return mergeRenewals(held, this.nodes.length)
        const lost = replies.countReplies(({ status }) => status === 'lost')
        return this.nodes.length - lost < this.majority ? { status: 'lost' } : undefined
      },
    )
    decision = reply.status
    if (decision === 'lost') {
      this.acquirer.end(id)
      for (const vote of this.restorer.onEnded(id)) this.cancelCopy(vote)
    }
    for (const index of this.nodes.keys()) {
      const status = nodeReplies[index]?.status
      if (decision === 'held' && status !== undefined) compareVote(index)
      if (decision === 'lost' && status !== 'lost') void this.releaseOnNode(index, name, id, this.getRemainingMs(attempt), {})
    }
    if (reply.status === 'held' && isVoteTooOld(this.clock, reply.validUntilMs - ttlMs, getExpiryMs(reply))) {
      throw new StoreFailure('unreachable', `a majority of the servers took more than ${MAX_VOTE_AGE_MS} ms to confirm the lease`)
    }
    return reply
  }

  async release(name: string, id: string, options: ReleaseOptions = {}): Promise<ReleaseReply> {
    if (this.closed) throw closedFailure()
    // A claim that is only waiting holds nothing.
    const attempt = this.acquirer.get(id)
    if (attempt !== undefined && attempt.reportedGrant === undefined && options.withdraw !== true) return { status: 'absent' }
    const tally = this.acquirer.end(id)?.tally
    this.restorer.onEnded(id)
    const proposedUs = this.hybridClock.next()
    const ttlMs = tally?.request.ttlMs ?? this.claimWindowMs
    const getOptions = startCountdown(options, this.clock)
    if (options.keepMs) this.retentions.set(id, startCountdown({ keepMs: options.keepMs }, this.clock))
    const isHolder = isHolderRelease(options)
    // The nodes keep the lock for `keepMs`, so a quarantine must cover that like a lease. If no majority replies, the others still keep it.
    const announced = this.admission.announceLease(options.keepMs ?? 0)?.catch(() => undefined)
    // Until a majority has confirmed the release, another process can restore the lock. A much later release would take it away.
    const repeat = (index: number) =>
      releasing
        .then(
          () => Math.max(ttlMs, this.getRemainingMs(attempt)),
          () => ttlMs,
        )
        .then((leaseMs) => this.releaseOnNode(index, name, id, leaseMs, { ...getOptions(), withdraw: true }))
    const releasing: Promise<ReleaseReply> = pollQuorum<QuorumNode, ReleaseReply, ReleaseReply>(
      this.nodes,
      async (node, index) => {
        if (tally !== undefined && !tally.sent[index]) return { status: 'absent' }
        // Where the claim is not granted, cancel its queue entry and any request that may still arrive.
        const withdraw = options.withdraw === true || (tally !== undefined && !tally.isGrantedBy(index))
        try {
          return await node.request(proposedUs, (store) => store.release(name, id, { ...getOptions(), withdraw }, isHolder))
        } catch (error) {
          // An earlier request may still arrive. Cancel again: a cancellation that finds nothing leaves a tombstone that rejects it.
          void repeat(index)
          throw error
        } finally {
          // The release removed the grant, so this cancellation finds nothing and leaves a tombstone that rejects a late request.
          if (tally?.inDoubt[index]) void this.releaseOnNode(index, name, id, ttlMs, { withdraw: true })
        }
      },
      (replies) => {
        const released = replies.countReplies(({ status }) => status === 'released')
        if (released >= this.majority) return { status: 'released' }
        if (replies.replyCount < this.majority) return undefined
        // The lock was held if a majority had it. Nodes that have not replied may be part of that majority.
        const mayHaveBeenHeld = released + replies.failureCount + replies.pendingCount >= this.majority
        if (!mayHaveBeenHeld) return { status: 'absent' }
        return replies.pendingCount === 0 ? { status: 'released' } : undefined
      },
      // Keeps the next claim from finding the lock still held on a slow node.
      { clock: this.clock, graceMs: RELEASE_GRACE_MS },
    )
    const reply = await releasing
    // Not before the release, which the process must still be able to send when it exits.
    if (announced !== undefined) await announced
    if (tally === undefined && reply.status === 'released' && options.withdraw !== true) {
      // The lock was restored from another process, whose requests may still be in flight and must be rejected. Cancel twice: the first
      // cancellation may remove a queue entry, and the second leaves the tombstone.
      for (const index of this.nodes.keys()) {
        const cancel = () => this.releaseOnNode(index, name, id, ttlMs, { withdraw: true })
        void cancel().then(cancel)
      }
    }
    return reply
  }

  query(filter: StoreFilter): Promise<StoreSnapshot> {
    const proposedUs = this.hybridClock.next()
    const { majority, clock } = this
    return pollQuorum<QuorumNode, StoreSnapshot, StoreSnapshot>(
      this.nodes,
      (node) => node.request(proposedUs, (store) => store.query(filter)),
      (replies) => {
        if (!isQueryDecided(replies, filter, majority)) return undefined
        return mergeSnapshots(replies.received, majority, replies.pendingCount + replies.failureCount)
      },
      // `restore()` looks up an owner, and its lease must not run out because of a slow node.
      {
        clock,
        graceMs: QUERY_GRACE_MS,
        isFinal: ({ received }) => !needsWaiters(received, filter) && areRecordsDecided(received, majority),
      },
    )
  }

  async forceRelease(name: string, id?: string, warn?: (message: string) => void): Promise<number> {
    const proposedUs = this.hybridClock.next()
    const { nodes, majority, clock } = this
    const isDecided = (replies: QuorumReplies<number>): boolean => {
      if (replies.replyCount < majority) return false
      if (replies.pendingCount === 0) return true
      // Without an ID, a request that arrives late would remove the next holder, so every node that may still reply is awaited.
      if (id === undefined) return false
      const removedCount = replies.countReplies((count) => count > 0)
      return removedCount >= majority || removedCount + replies.pendingCount < majority
    }
    const replies = await pollQuorum<QuorumNode, number, QuorumReplies<number>>(
      nodes,
      (node) => node.request(proposedUs, (store) => store.forceRelease(name, id)),
      (soFar) => (isDecided(soFar) ? soFar : undefined),
      { clock, graceMs: FORCED_RELEASE_GRACE_MS },
    )

    if (replies.replyCount < nodes.length) {
      const summary = `Lock ${JSON.stringify(name)} was force-released on only ${replies.replyCount} of ${nodes.length} servers`
      warn?.(`${summary}, so its holder may not notice at once. No response from ${describeSilentNodes(nodes, replies)}`)
    }
    // Counts only holders that were removed on a majority.
    return replies.received.sort((a, b) => b - a)[majority - 1] as number
  }

  /** A result is cached on a majority, so any majority has it. */
  getResultTtlMs(name: string): Promise<number> {
    const proposedUs = this.hybridClock.next()
    return pollQuorum<QuorumNode, number, number>(
      this.nodes,
      (node) => node.request(proposedUs, (store) => store.getResultTtlMs(name)),
      ({ received }) => (received.length >= this.majority ? Math.max(...received) : undefined),
    )
  }

  async close(): Promise<void> {
    const restoring = this.restorer.drain(RESTORE_GRACE_MS)
    if (restoring !== undefined) await restoring
    this.closed = true
    for (const unwatch of this.unwatch) unwatch()
    for (const part of [this.acquirer, this.restorer, this.reviewer, ...this.removers]) part.close()
    await Promise.all(this.nodes.map((node) => node.close()))
  }

  /** A vote must not count while a late yield can still take it back. */
  private async renewOnNode(index: number, proposedUs: number, lock: VotedLock, ttlMs: number, holder?: HolderUpdate): Promise<RenewReply> {
    const { name, id, attempt } = lock
    if (attempt && holder && holder.fencingToken < attempt.tally.getSafeToken(index)) attempt.yieldableVotes.add(index)
    // Only the acquiring locksmith knows what it has yielded, so any other one cancels all yields.
    const cancelsYields = lock.isLastChance || attempt?.yieldableVotes.has(index)
    const reply = await (this.nodes[index] as QuorumNode).request(proposedUs, (store) =>
      Promise.all([cancelsYields && store.cancelYields(name, id), store.renew(name, id, ttlMs, holder)]).then(([, renewed]) => renewed),
    )
    if (attempt === undefined) return reply
    if (!cancelsYields && hasTokenBelow(reply, attempt.tally.getSafeToken(index))) {
      attempt.yieldableVotes.add(index)
      // Without `holder`, because a later handoff may have replaced it.
      return this.renewOnNode(index, proposedUs, lock, ttlMs)
    }
    attempt.recordLease(getExpiryMs(reply))
    if (reply.status === 'lost') attempt.tally.clearVote(index)
    else attempt.tally.recordRenewal(index, holder?.fencingToken ?? 0, reply.validUntilMs)
    return reply
  }

  private cancelCopy({ index, lock, untilMs }: MissingVote): void {
    void this.releaseOnNode(index, lock.name, lock.id, untilMs - this.clock.now(), { withdraw: true })
  }

  /** For how long a node may keep a claim's vote. If another locksmith has acquired the lock, its lease can have any length. */
  private getRemainingMs(attempt: QuorumAttempt | undefined): number {
    return attempt === undefined ? MAX_DURATION_MS : attempt.leaseEndMs - this.clock.now()
  }

  /** On a slow node, this request can overtake the holder's release, so it keeps the lock for as long as that would. */
  private releaseOnNode(index: number, name: string, id: string, leaseMs: number, options: ReleaseOptions): Promise<void> {
    const retention = this.retentions.get(id)?.()
    return (this.removers[index] as VoteRemover).remove(name, id, leaseMs, { ...retention, ...options })
  }

  private createNodeListener(index: number, { label }: QuorumNode, listener: SessionListener): SessionListener {
    return {
      granted: (id, grant) => {
        if (!this.acquirer.onPushedGrant(index, id, grant)) listener.granted(id, grant)
      },
      changed: (id) => {
        if (this.shouldForwardHint(index, id, 'changed')) listener.changed(id)
      },
      othersWait: (id) => {
        if (this.shouldForwardHint(index, id, 'others wait')) listener.othersWait(id)
      },
      restored: () => this.acquirer.resendWaitingClaims(index),
      // `onDown` reports this for the quorum as a whole.
      disconnected: () => {},
      warning: (code, message) => listener.warning(code, `${label}: ${message}`),
    }
  }

  /** Deduplicates the hints that each node sends. A waiter gets the first one, and a holder gets one when a majority has sent it. */
  private shouldForwardHint(index: number, id: string, hint: string): boolean {
    const attempt = this.acquirer.get(id)
    if (attempt === undefined) return true
    const { hints, reportedGrant } = attempt
    const key = `${index} ${hint}`
    if (hints.has(key)) return false
    hints.add(key)
    const count = [...hints].filter((entry) => entry.endsWith(hint)).length
    return count === (reportedGrant === undefined ? 1 : this.majority)
  }

  private get connectedCount(): number {
    return this.nodes.filter(({ isUp }) => isUp).length
  }

  private onUp(): void {
    // This node has just restored the majority.
    if (this.connectedCount === this.majority) this.listeners.forEach((listener) => listener.restored())
  }

  private onDown(error: Error): void {
    if (this.connectedCount < this.majority) this.listeners.forEach((listener) => listener.disconnected(error, false))
  }
}

const ONCE_UNSUPPORTED_REASON =
  'cannot be used with once() on a Redis quorum, which cannot cache results. Use a single server, a primary with replicas, or a Cluster'

type HeldReply = Extract<RenewReply, { status: 'held' }>

/** Returns the times until which a majority holds the lock. */
function mergeRenewals(held: readonly HeldReply[], nodeCount: number): HeldReply {
  const validUntilMs = getMajorityValue(
    held.map((reply) => reply.validUntilMs),
    nodeCount,
  )
  const storedUntilMs = getMajorityValue(held.map(getExpiryMs), nodeCount)
  return { status: 'held', validUntilMs, ...(storedUntilMs > validUntilMs && { storedUntilMs }) }
}
