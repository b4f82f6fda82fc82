/** A node of a Cluster, reached by the caller's client. If nothing is answered there any more, a connection of our own takes its place. */

import { systemClock } from '../../../../util/clock.js'
import type { ClusterNode } from './cluster-map.js'
import type { Connection } from './connection.js'
import { toClientError } from './library-errors.js'
import { StandIn } from './stand-in.js'
import type { Wire } from './wire.js'

export class GuardedNode implements ClusterNode {
  readonly address: string
  private readonly standIn: StandIn
  /** Reject the commands that are not answered yet, because most libraries never do. */
  private readonly open = new Set<(error: Error) => void>()

  constructor(
    /** The library's own object for the node. */
    readonly of: object,
    theirs: ClusterNode,
    makeOwn: () => Connection<Wire>,
    /** Called when commands to this node go over another connection from now on. */
    up: () => void,
  ) {
    this.address = theirs.address
    const down = (error: Error): void => {
      for (const reject of this.open) reject(error)
      this.open.clear()
    }
    this.standIn = new StandIn({ theirs, explain: toClientError, makeOwn, listener: { up, down }, clock: systemClock })
  }

  get isUp(): boolean {
    return this.standIn.isUp
  }

  send(args: readonly string[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.open.add(reject)
      this.standIn
        .send(args)
        .then(resolve, reject)
        .finally(() => this.open.delete(reject))
    })
  }

  close(): void {
    this.standIn.close()
  }
}
