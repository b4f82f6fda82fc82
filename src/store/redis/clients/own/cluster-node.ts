/** Our own connection to one node of a Cluster. */

import { bounded } from '../../../../util/bounded.js'
import type { Clock } from '../../../../util/clock.js'
import { ClientError } from '../client.js'
import type { ClusterNode } from '../common/cluster-map.js'
import type { NodeRedisOptions } from '../node-redis/wire.js'
import { socketTo } from './announced.js'
import { createOwnedClient, type OwnedRedisClient } from './client.js'

/** How long to wait for a connection to a node. */
const OPENING_MS = 1_500
/** How long to wait for a node's answer about the map. Then another node is asked. */
const ANSWER_MS = 500

export interface NodeEvents {
  up(): void
  down(error: ClientError): void
  misplaced(channel: string): void
}

export class OwnedNode implements ClusterNode {
  readonly client: OwnedRedisClient

  constructor(
    readonly address: string,
    options: NodeRedisOptions,
    /** The hosts in the options. */
    named: readonly string[],
    private readonly clock: Clock,
    events: NodeEvents,
  ) {
    const { socket: { path: _, ...socket } = {}, ...rest } = options
    const host = address.slice(0, address.lastIndexOf(':')).replace(/^\[(.*)\]$/, '$1')
    const port = Number(address.slice(address.lastIndexOf(':') + 1))
    this.client = createOwnedClient({
      options: { ...rest, socket: socketTo(host, port, socket, named) },
      describe: address,
      clock,
      misplaced: (channel) => events.misplaced(channel),
    })
    this.client.watch(events)
  }

  get isUp(): boolean {
    return this.client.isUp
  }

  send(args: readonly string[]): Promise<unknown> {
    return this.client.command(args)
  }

  /** Waits for the connection and sends a command, both with a time limit. */
  async ask(args: readonly string[]): Promise<unknown> {
    await this.whenUp()
    return this.inTime(ANSWER_MS, this.send(args))
  }

  /** Resolves when the node is connected. Rejects if the attempt fails or takes too long. */
  async whenUp(limitMs = OPENING_MS): Promise<void> {
    if (this.isUp) return
    let unwatch = (): void => {}
    const opened = new Promise<void>((resolve, reject) => {
      unwatch = this.client.watch({ up: resolve, down: reject })
      this.client.connect()
    })
    await this.inTime(limitMs, opened).finally(unwatch)
  }

  close(): void {
    void this.client.close()
  }

  private inTime<T>(limitMs: number, request: Promise<T>): Promise<T> {
    const late = () => new ClientError('CONNECTION', `${this.address}: no answer within ${limitMs} ms`)
    return bounded(limitMs, this.clock, request, late)
  }
}
