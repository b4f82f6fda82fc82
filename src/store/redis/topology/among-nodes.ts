/** Finds the primary among a primary and its replicas, without sentinels. */

import type { Clock } from '../../../util/clock.js'
import { majorityOf } from '../../../util/majority.js'
import { ClientError } from '../clients/client.js'
import type { RedisTarget } from '../options/servers.js'
import { type Asked, askNodes, type SetNode } from './ask.js'
import { primaryOf, show } from './decide.js'
import type { Finder } from './lookout.js'
import type { Promoter } from './promoter.js'

/** A node that does not answer in this time does not count. */
const LOOK_MS = 1_000

export class AmongNodes implements Finder {
  constructor(
    private readonly nodes: readonly SetNode[],
    private readonly clock: Clock,
    /** Promotes a replica when the primary is gone. Undefined: somebody else does. */
    private readonly promoter?: Promoter,
  ) {}

  async find(): Promise<RedisTarget> {
    const { nodes, clock, promoter } = this
    // The promoter needs all answers.
    const enough = promoter === undefined ? isSettled : () => false
    const asked = await askNodes(nodes, { limitMs: LOOK_MS, graceMs: 0, clock, enough })
    promoter?.consider(asked)
    const found = nodes[primaryOf(asked)]
    const said = asked.map(show).join('; ')
    if (found === undefined) {
      const problem = promoter?.problem === undefined ? '' : `; no replica could be promoted: ${promoter.problem.message}`
      throw new ClientError('CONNECTION', `no primary: ${said}${problem}`)
    }
    // Without a majority, other processes may have promoted another node by now.
    const answers = asked.filter(({ answer }) => !(answer instanceof ClientError)).length
    if (promoter !== undefined && answers < majorityOf(nodes.length)) throw new ClientError('CONNECTION', `no majority: ${said}`)
    return found.target
  }

  doubt(): void {
    for (const { client } of this.nodes) client.redirect('it was a replica, and not the primary')
  }

  async close(): Promise<void> {
    this.promoter?.close()
    await Promise.all(this.nodes.map(({ client }) => client.close()))
  }
}

/** Whether the answers that are still missing can't change which node is the primary. */
function isSettled(asked: readonly Asked[]): boolean {
  const primary = asked[primaryOf(asked)]
  if (primary === undefined) return false
  const followers = asked.filter(({ answer }) => !(answer instanceof ClientError) && answer.follows === primary.describe)
  return followers.length + 1 >= majorityOf(asked.length)
}
