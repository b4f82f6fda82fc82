/**
 * Shortens the quarantine of a node to the leases that are still held. `voter-admission.ts` sets it to the longest announced lease, which
 * may have been released long ago. A review that fails, for example without permission for SCAN, leaves it at that.
 *
 * A lease that counts a lost vote is also on one of the peers, for at least as long as its holder relies on it. Three rules ensure that
 * a review finds it there:
 *
 * - The first review waits until the lost votes are too old to count. Before that, a peer could still complete a majority with one.
 * - A peer has neither lost its own data since its last quarantine ended, nor does so during the review.
 * - Any holder counts, even one that a single peer has.
 *
 * The node's own holders count too. They come from a snapshot, and may have been released since.
 */

import { majoritySize } from '../../../util/majority.js'
import type { Clock, Timer } from '../../../util/time/clock.js'
import { Keyspace, voterKey } from '../protocol/keys.js'
import { pollQuorum } from './poll.js'
import type { QuorumNode } from './quorum-node.js'
import { findLongestLeaseMs, shortenQuarantine, takeReview } from './review-requests.js'
import { MAX_VOTE_AGE_MS } from './vote-age.js'
import { getRecordId, isVoting, MARGIN_MS, readVoterRecord, type VoterRecord } from './voter-record.js'

/** The delay of the first review, and the shortest interval between two. */
const REVIEW_INTERVAL_MS = MAX_VOTE_AGE_MS + MARGIN_MS

interface PeerRecord {
  readonly node: QuorumNode
  readonly record: VoterRecord
}

interface NextTurn {
  readonly timer: Timer
  readonly atMs: number
}

export class QuarantineReviewer {
  /** The nodes under review. */
  private readonly turns = new Map<QuorumNode, NextTurn | 'running'>()
  private readonly key: string
  private readonly keyspace: Keyspace
  private isClosed = false

  constructor(
    private readonly nodes: readonly QuorumNode[],
    prefix: string,
    private readonly clock: Clock,
  ) {
    this.key = voterKey(prefix)
    this.keyspace = new Keyspace(prefix)
  }

  /** Reviews a quarantine in the background until it has ended, unless it ends before a review could shorten it. */
  onQuarantined(node: QuorumNode, remainingMs: number): void {
    const turn = this.turns.get(node)
    if (remainingMs <= REVIEW_INTERVAL_MS || turn === 'running') return
    if (turn === undefined) return void this.run(node)

    // The turns of an old quarantine are far apart, and this may be a new one.
    if (turn.atMs <= this.clock.now() + REVIEW_INTERVAL_MS) return
    turn.timer.cancel()
    this.schedule(node, REVIEW_INTERVAL_MS)
  }

  close(): void {
    this.isClosed = true
    for (const turn of this.turns.values()) if (turn !== 'running') turn.timer.cancel()
  }

  private async run(node: QuorumNode): Promise<void> {
    this.turns.set(node, 'running')
    // If the node does not reply, its next refusal to vote starts the reviews again.
    const delayMs = await this.takeTurn(node).catch(() => 0)
    this.turns.delete(node)
    if (delayMs > 0) this.schedule(node, delayMs)
  }

  private schedule(node: QuorumNode, delayMs: number): void {
    if (this.isClosed) return
    const timer = this.clock.after(delayMs, () => void this.run(node))
    this.turns.set(node, { timer, atMs: this.clock.now() + delayMs })
  }

  /** Runs the review that is due, unless another process has taken it. Resolves to the delay of the next turn, or 0 if there is none. */
  private async takeTurn(node: QuorumNode): Promise<number> {
    const record = await readVoterRecord(node.store, this.key)
    if (record.state !== 'present') return 0

    const { isDue, nextInMs, remainingMs } = await takeReview(node.store, this.key, record, REVIEW_INTERVAL_MS)
    if (isDue) await this.review(node, record).catch(() => undefined)
    return Math.min(nextInMs, remainingMs)
  }

  private async review(node: QuorumNode, record: VoterRecord): Promise<void> {
    const peers = await this.findPeerRecords(node)
    const scanned = [node, ...peers.map((peer) => peer.node)]
    const leasesMs = await Promise.all(scanned.map(({ store }) => findLongestLeaseMs(store, this.keyspace)))

    const areUnchanged = await Promise.all(peers.map((peer) => this.isUnchanged(peer)))
    if (areUnchanged.includes(false)) return
    await shortenQuarantine(node.store, this.key, record, Math.max(...leasesMs) + MARGIN_MS)
  }

  /** Resolves to so many voting nodes that each majority with `reviewed` includes one. @throws StoreFailure if there are too few */
  private findPeerRecords(reviewed: QuorumNode): Promise<PeerRecord[]> {
    const count = this.nodes.length - majoritySize(this.nodes.length) + 1
    return pollQuorum<QuorumNode, PeerRecord, PeerRecord[]>(
      this.nodes,
      async (node) => ({ node, record: await readVoterRecord(node.store, this.key) }),
      ({ received }) => {
        const peers = received.filter(({ node, record }) => node !== reviewed && isVoting(record))
        return peers.length >= count ? peers : undefined
      },
    )
  }

  private async isUnchanged({ node, record }: PeerRecord): Promise<boolean> {
    const current = await readVoterRecord(node.store, this.key)
    return isVoting(current) && getRecordId(current) === getRecordId(record)
  }
}
