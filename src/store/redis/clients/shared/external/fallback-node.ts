/** A node of a Cluster, reached by the caller's client. If nothing is answered there any more, a connection of our own takes its place. */

import { systemClock } from '../../../../../util/time/clock.js'
import type { ClusterNode } from '../cluster/cluster-map.js'
import type { RedisConnection } from '../connection/redis-connection.js'
import type { Transport } from '../connection/transport.js'
import { toClientError } from '../library-errors.js'
import { FallbackConnection } from './fallback-connection.js'

export class FallbackNode implements ClusterNode {
  readonly address: string
  private readonly standIn: FallbackConnection
  /** Reject the commands that are not answered yet, because most libraries never do. */
  private readonly open = new Set<(error: Error) => void>()

  constructor(
    /** The library's own object for the node. */
    readonly libraryNode: object,
    theirs: ClusterNode,
    makeOwn: () => RedisConnection<Transport>,
    /** Called when commands to this node go over another connection from now on. */
    up: () => void,
  ) {
    this.address = theirs.address
    const down = (error: Error): void => {
      for (const reject of this.open) reject(error)
      this.open.clear()
    }
    this.standIn = new FallbackConnection({
      external: theirs,
      translateError: toClientError,
      createConnection: makeOwn,
      listener: { up, down },
      clock: systemClock,
    })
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
