/** One node of the built-in Redis Cluster client: a built-in client for that node's address, with timeouts for topology discovery. */

import { withTimeout } from '../../../../util/async/timeout.js'
import type { Clock } from '../../../../util/time/clock.js'
import { ClientError } from '../client.js'
import type { NodeRedisOptions } from '../node-redis/transport.js'
import type { ClusterNode } from '../shared/cluster/cluster-map.js'
import { type BuiltinRedisClient, createBuiltinClient } from './client.js'
import { getDiscoveredSocketOptions } from './tls-names.js'

const CONNECT_TIMEOUT_MS = 1_500
/** The timeout for a node's reply to a slot map query. The next node is queried after that. */
const REPLY_TIMEOUT_MS = 500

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
    /** The hosts of the configured seed nodes. */
    seedHosts: readonly string[],
    private readonly clock: Clock,
    events: ClusterNodeEvents,
  ) {
    const { socket: { path: _, ...socket } = {}, ...rest } = options
    const host = address.slice(0, address.lastIndexOf(':')).replace(/^\[(.*)\]$/, '$1')
    const port = Number(address.slice(address.lastIndexOf(':') + 1))
    this.client = createBuiltinClient({
      options: { ...rest, socket: getDiscoveredSocketOptions(host, port, socket, seedHosts) },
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

  /** Waits for the connection and then sends a command, each with a timeout. */
  async sendWhenUp(args: readonly string[]): Promise<unknown> {
    await this.whenUp()
    return this.withNodeTimeout(REPLY_TIMEOUT_MS, this.send(args))
  }

  /** Resolves when the node is connected. Rejects if the attempt fails or times out. */
  async whenUp(timeoutMs = CONNECT_TIMEOUT_MS): Promise<void> {
    if (this.isUp) return
    let unwatch = (): void => {}
    const opened = new Promise<void>((resolve, reject) => {
      unwatch = this.client.watch({ up: resolve, down: reject })
      this.client.connect()
    })
    await this.withNodeTimeout(timeoutMs, opened).finally(unwatch)
  }

  close(): void {
    void this.client.close()
  }

  private withNodeTimeout<T>(timeoutMs: number, request: Promise<T>): Promise<T> {
    const createError = () => new ClientError('CONNECTION', `${this.address}: no answer within ${timeoutMs} ms`)
    return withTimeout(timeoutMs, this.clock, request, createError)
  }
}
