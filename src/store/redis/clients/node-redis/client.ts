/** The adapter for an external node-redis 4, 5 or 6 client (`redis` or `@redis/client`) of one server. */

import { identifyTlsError } from '../../../tls-settings.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import { ExternalServerClient } from '../shared/external/external-server-client.js'
import type { SelectTracking } from '../shared/external/pinned-database.js'
import { COMMAND_OPTIONS, createTransport, getEmitter, getSelectedDatabase, type NodeRedisClient } from './transport.js'

/** A version 4 client with `legacyMode: true`. Its methods take callbacks, and the promise API is under `v4`. */
type LegacyModeClient = NodeRedisClient & { readonly v4: Pick<NodeRedisClient, 'sendCommand'> }

export class NodeRedisAdapter extends ExternalServerClient {
  readonly library = 'node-redis'
  readonly exitUsesSubscriber = true
  private readonly sender: Pick<NodeRedisClient, 'sendCommand'>

  constructor(private readonly client: NodeRedisClient) {
    super(getEmitter(client), client._keyPrefix)
    // Version 6 merges each command's options into the client's, which takes 2 µs unless both have the same shape.
    if (client.options?.legacyMode) this.sender = (client as LegacyModeClient).v4
    else this.sender = client.withCommandOptions?.(COMMAND_OPTIONS) ?? client
    this.wasOpen = client.isOpen
    this.listen('connect', () => {
      this.wasOpen = true
    })
    this.listen('ready', () => this.onConnected())
    this.listen('error', (error: unknown) => {
      // Some errors do not affect the connection.
      if (client.isReady) return
      const socket = client.options?.socket
      this.lastLibraryError = identifyTlsError(error, socket?.tls && socket)
      this.onDisconnected()
    })
    this.listen('end', () => this.onDisconnected())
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

  protected get hasKeylessHandshake(): boolean {
    const { options, hExpire } = this.client
    const sendsClientInfo = hExpire !== undefined && !options?.disableClientInfo
    return sendsClientInfo || options?.RESP === 3 || this.configuredDatabase !== 0
  }

  protected get configuredDatabase(): number {
    return this.client.options?.database ?? 0
  }

  protected get selectedDatabase(): number | undefined {
    return this.getReportedDatabase() ?? this.client.options?.database
  }

  protected override get selectTracking(): SelectTracking {
    return this.getReportedDatabase() === undefined ? 'none' : 'method'
  }

  protected createTransport(events: TransportEvents, connectTimeoutMs: number): Transport {
    return createTransport(this.client, events, connectTimeoutMs, { legacyMode: false })
  }

  /** Returns undefined before version 5.12. */
  private getReportedDatabase(): number | undefined {
    const sendCommand: NodeRedisClient['sendCommand'] = (...command) => this.sender.sendCommand(...command)
    // The connection may lead to twemproxy, which answers PING, but closes the connection on a script without keys.
    const harmlessCommand = this.acceptsKeylessCommands ? undefined : ['PING']
    return getSelectedDatabase({ sendCommand }, harmlessCommand)
  }
}
