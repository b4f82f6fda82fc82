/** A Redis Cluster node that is reached through the external client, or through a fallback connection if that client stops responding. */

import { systemClock } from '../../../../../util/time/clock.js'
import type { ClusterNode } from '../cluster/cluster-map.js'
import type { RedisConnection } from '../connection/redis-connection.js'
import type { Transport } from '../connection/transport.js'
import { toClientError } from '../library-errors.js'
import { FallbackConnection } from './fallback-connection.js'

export class FallbackNode implements ClusterNode {
  readonly address: string
  private readonly fallback: FallbackConnection
  /** The reject functions of the commands in flight. Most libraries would never settle these commands after a switch. */
  private readonly inFlight = new Set<(error: Error) => void>()

  constructor(
    /** The library's object for the node. */
    readonly libraryNode: object,
    external: ClusterNode,
    createConnection: () => RedisConnection<Transport>,
    /** Called after each switch to another connection. */
    up: () => void,
  ) {
    this.address = external.address
    const down = (error: Error): void => {
      for (const reject of this.inFlight) reject(error)
      this.inFlight.clear()
    }
    this.fallback = new FallbackConnection({
      external,
      translateError: toClientError,
      createConnection,
      listener: { up, down },
      clock: systemClock,
    })
  }

  get isUp(): boolean {
    return this.fallback.isUp
  }

  send(args: readonly string[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.inFlight.add(reject)
      this.fallback
        .send(args)
        .then(resolve, reject)
        .finally(() => this.inFlight.delete(reject))
    })
  }

  close(): void {
    this.fallback.close()
  }
}
