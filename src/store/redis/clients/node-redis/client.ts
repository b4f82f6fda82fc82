/** The adapter to a caller's node-redis client, of version 4, 5 or 6 (`redis` or `@redis/client`). */

import { CallerServer } from '../common/caller-server.js'
import type { Wire, WireEvents } from '../common/wire.js'
import { COMMAND_OPTIONS, emitterOf, type NodeRedisClient, NodeRedisWire, selectedBy, wireOptions } from './wire.js'

/** A version 4 client made with `legacyMode: true`: its own methods take callbacks, the real ones are under `v4`. */
type LegacyMode = NodeRedisClient & { readonly v4: Pick<NodeRedisClient, 'sendCommand'> }

export class NodeRedisAdapter extends CallerServer {
  readonly library = 'node-redis'
  readonly speaksLastBesideMessages = true
  private readonly sender: Pick<NodeRedisClient, 'sendCommand'>

  constructor(private readonly client: NodeRedisClient) {
    super(emitterOf(client), client._keyPrefix)
    // Version 6 merges a command's options into the client's. That takes 2 µs unless both have the same shape.
    if (client.options?.legacyMode) this.sender = (client as LegacyMode).v4
    else this.sender = client.withCommandOptions?.(COMMAND_OPTIONS) ?? client
    this.wasOpen = client.isOpen
    this.listen('connect', () => {
      this.wasOpen = true
    })
    this.listen('ready', () => this.returned())
    this.listen('error', (error: unknown) => {
      // Some errors do not affect the connection.
      if (client.isReady) return
      this.lastError = error
      this.gone()
    })
    this.listen('end', () => this.gone())
  }

  protected get isReady(): boolean {
    return this.client.isReady
  }

  protected get isOpen(): boolean {
    return this.client.isOpen
  }

  protected send(args: readonly string[]): Promise<unknown> {
    return this.sender.sendCommand(args, COMMAND_OPTIONS)
  }

  protected get configured(): number {
    return this.client.options?.database ?? 0
  }

  protected get selected(): number | undefined {
    return selectedBy({ options: this.client.options, sendCommand: (...command) => this.sender.sendCommand(...command) })
  }

  protected makeWire(events: WireEvents, attemptMs: number): Wire {
    const options = { legacyMode: false, ...wireOptions(this.client.options?.socket, attemptMs) }
    return new NodeRedisWire(this.client.duplicate(options), events)
  }
}
