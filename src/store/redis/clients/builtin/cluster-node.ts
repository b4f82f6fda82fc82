/** Our own connection to one node of a Cluster. */

import { withTimeout } from '../../../../util/async/timeout.js'
import type { Clock } from '../../../../util/time/clock.js'
import { ClientError } from '../client.js'
import type { NodeRedisOptions } from '../node-redis/transport.js'
import type { ClusterNode } from '../shared/cluster/cluster-map.js'
import { type BuiltinRedisClient, createBuiltinClient } from './client.js'
import { getDiscoveredSocketOptions } from './tls-names.js'

/** How long to wait for a connection to a node. */
const OPENING_MS = 1_500
/** How long to wait for a node's answer about the map. Then another node is asked. */
const ANSWER_MS = 500

export interface ClusterNodeEvents {
  up(): void
  down(error: ClientError): void
  onChannelMoved(channel: string): void
}

export class BuiltinClusterNode implements ClusterNode {
  readonly client: BuiltinRedisClient

  constructor(
    readonly address: string,
    options: NodeRedisOptions,
    /** The hosts in the options. */
    named: readonly string[],
    private readonly clock: Clock,
    events: ClusterNodeEvents,
  ) {
    const { socket: { path: _, ...socket } = {}, ...rest } = options
    const host = address.slice(0, address.lastIndexOf(':')).replace(/^\[(.*)\]$/, '$1')
    const port = Number(address.slice(address.lastIndexOf(':') + 1))
    this.client = createBuiltinClient({
      options: { ...rest, socket: getDiscoveredSocketOptions(host, port, socket, named) },
      label: address,
      clock,
      onChannelMoved: (channel) => events.onChannelMoved(channel),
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
  async sendWhenUp(args: readonly string[]): Promise<unknown> {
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
    return withTimeout(limitMs, this.clock, request, late)
  }
}
