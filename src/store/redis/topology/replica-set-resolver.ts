/** Finds the primary among a primary and its replicas, without sentinels. */

import { majoritySize } from '../../../util/majority.js'
import type { Clock } from '../../../util/time/clock.js'
import { ClientError } from '../clients/client.js'
import type { RedisTarget } from '../options/targets.js'
import { findPrimaryIndex, formatProbeResult } from './classify.js'
import type { PrimaryResolver } from './primary-monitor.js'
import { type ProbeResult, probeNodes, type ReplicaSetNode } from './probe.js'
import type { ReplicaPromoter } from './replica-promoter.js'

/** A node that does not answer in this time does not count. */
const LOOK_MS = 1_000

export class ReplicaSetResolver implements PrimaryResolver {
  constructor(
    private readonly nodes: readonly ReplicaSetNode[],
    private readonly clock: Clock,
    /** Promotes a replica when the primary is gone. Undefined: somebody else does. */
    private readonly promoter?: ReplicaPromoter,
  ) {}

  async findPrimary(): Promise<RedisTarget> {
    const { nodes, clock, promoter } = this
    // The promoter needs all answers.
    const enough = promoter === undefined ? isSettled : () => false
    const asked = await probeNodes(nodes, { timeoutMs: LOOK_MS, graceMs: 0, clock, isSufficient: enough })
    promoter?.onProbeResults(asked)
    const found = nodes[findPrimaryIndex(asked)]
    const said = asked.map(formatProbeResult).join('; ')
    if (found === undefined) {
      const problem = promoter?.lastError === undefined ? '' : `; no replica could be promoted: ${promoter.lastError.message}`
      throw new ClientError('CONNECTION', `no primary: ${said}${problem}`)
    }
    // Without a majority, other processes may have promoted another node by now.
    const answers = asked.filter(({ reply: answer }) => !(answer instanceof ClientError)).length
    if (promoter !== undefined && answers < majoritySize(nodes.length)) throw new ClientError('CONNECTION', `no majority: ${said}`)
    return found.target
  }

  invalidate(): void {
    for (const { client } of this.nodes) client.redirect('it was a replica, and not the primary')
  }

  async close(): Promise<void> {
    this.promoter?.close()
    await Promise.all(this.nodes.map(({ client }) => client.close()))
  }
}

/** Whether the answers that are still missing can't change which node is the primary. */
function isSettled(asked: readonly ProbeResult[]): boolean {
  const primary = asked[findPrimaryIndex(asked)]
  if (primary === undefined) return false
  const followers = asked.filter(({ reply: answer }) => !(answer instanceof ClientError) && answer.primaryAddress === primary.label)
  return followers.length + 1 >= majoritySize(asked.length)
}
