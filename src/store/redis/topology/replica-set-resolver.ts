/** Finds the primary in a list of a primary and its replicas, without sentinels. */

import { majoritySize } from '../../../util/majority.js'
import type { Clock } from '../../../util/time/clock.js'
import { ClientError } from '../clients/client.js'
import type { RedisTarget } from '../options/targets.js'
import { findPrimaryIndex, formatProbeResult } from './classify.js'
import type { PrimaryEvidence, PrimaryResolver } from './primary-monitor.js'
import { type ProbeResult, probeNodes, type ReplicaSetNode } from './probe.js'
import type { ReplicaPromoter } from './replica-promoter.js'

/** A node that does not reply within this time is ignored. */
const PROBE_TIMEOUT_MS = 1_000

export class ReplicaSetResolver implements PrimaryResolver {
  readonly evidence: PrimaryEvidence | undefined

  constructor(
    private readonly nodes: readonly ReplicaSetNode[],
    private readonly clock: Clock,
    /** Promotes a replica when the primary is down. Undefined if failover is handled externally. */
    private readonly promoter?: ReplicaPromoter,
  ) {
    // A promotion needs a majority of the nodes, none of which follows the old primary.
    const requiredReplicaCount = nodes.length - majoritySize(nodes.length)
    this.evidence = promoter && { confirmedAtMs: Number.NEGATIVE_INFINITY, requiredReplicaCount }
  }

  async findPrimary(): Promise<RedisTarget> {
    const { nodes, clock, promoter } = this
    const startedAtMs = clock.now()
    // The promoter needs all replies.
    const isSufficient = promoter === undefined ? isPrimaryCertain : () => false
    const results = await probeNodes(nodes, { timeoutMs: PROBE_TIMEOUT_MS, graceMs: 0, clock, isSufficient })
    promoter?.onProbeResults(results)
    const primary = nodes[findPrimaryIndex(results)]
    const summary = results.map(formatProbeResult).join('; ')
    if (primary === undefined) {
      const promotionError = promoter?.lastError === undefined ? '' : `; no replica could be promoted: ${promoter.lastError.message}`
      throw new ClientError('CONNECTION', `no primary: ${summary}${promotionError}`)
    }
    // If no majority is reachable, other processes may have promoted another node by now.
    const replyCount = results.filter(({ reply }) => !(reply instanceof ClientError)).length
    if (promoter !== undefined && replyCount < majoritySize(nodes.length))
      throw new ClientError('CONNECTION', `no majority of the nodes is reachable: ${summary}`)
    if (this.evidence !== undefined) this.evidence.confirmedAtMs = startedAtMs
    return primary.target
  }

  invalidate(): void {
    for (const { client } of this.nodes) client.redirect('the node was a replica, not the primary')
  }

  async close(): Promise<void> {
    this.promoter?.close()
    await Promise.all(this.nodes.map(({ client }) => client.close()))
  }
}

/** Whether the outstanding replies can no longer change which node is the primary. */
function isPrimaryCertain(results: readonly ProbeResult[]): boolean {
  const primary = results[findPrimaryIndex(results)]
  if (primary === undefined) return false
  const followers = results.filter(({ reply }) => !(reply instanceof ClientError) && reply.primaryAddress === primary.label)
  return followers.length + 1 >= majoritySize(results.length)
}
