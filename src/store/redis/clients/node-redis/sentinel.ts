/**
 * The adapter to a caller's node-redis sentinel, of version 5 or 6. Commands go directly to the library's client of the primary. Otherwise
 * the library would send them again after a lost connection, and keep them while there is no primary. Messages arrive on a connection of
 * our own to the same server. When the sentinels name another primary, both connections lead to that one.
 */

import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import { ExternalServerClient } from '../shared/external/external-server-client.js'
import { addSharedListener } from '../shared/external/shared-listeners.js'
import {
  COMMAND_OPTIONS,
  createTransportOptions,
  getEmitter,
  getSelectedDatabase,
  type NodeRedisBase,
  type NodeRedisClient,
  NodeRedisTransport,
} from './transport.js'

/** The part of a node-redis sentinel that is used here. */
export interface NodeRedisSentinel extends NodeRedisBase<NodeRedisSentinel> {
  /** Not documented: calls the function with the client of the primary, as soon as there is one. */
  _execute<T>(isReadonly: boolean, use: (primary: NodeRedisClient) => Promise<T>): Promise<T>
}

const HEARD = ['ready', 'error', 'end'] as const

export class NodeRedisSentinelAdapter extends ExternalServerClient {
  readonly library = 'node-redis sentinel'
  readonly exitUsesSubscriber = true
  /** The library's client of the primary, while there is one. */
  private primary: NodeRedisClient | undefined
  private unlistenPrimary: (() => void)[] = []
  private seeking = false
  /** The library is finding out whether there is another primary. */
  private asking = false

  constructor(private readonly sentinel: NodeRedisSentinel) {
    super(getEmitter(sentinel), sentinel._keyPrefix)
    this.wasOpen = sentinel.isOpen
    this.listen('topology-change', ({ type }: { type?: string }) => {
      if (type === 'MASTER_CHANGE') this.seek()
    })
    this.listen('error', (error: unknown) => {
      this.lastLibraryError = error
      if (!this.isReady) this.onDisconnected()
    })
    this.seek()
  }

  override get followsPrimary(): boolean {
    return true
  }

  protected get isReady(): boolean {
    return this.sentinel.isOpen && this.primary?.isReady === true
  }

  override connect(): void {
    super.connect()
    if (this.primary === undefined) this.seek()
  }

  /**
   * The library asks its sentinels again when one of its own commands fails with READONLY. Our commands don't go through it, and scripts
   * report such errors in their replies. So this sends a command through the library that fails on a replica, and changes nothing on a
   * primary.
   */
  override refreshTopology(_replyCode?: string, key?: string): void {
    if (this.asking || key === undefined || !this.sentinel.isOpen) return
    this.asking = true
    const done = (): void => {
      this.asking = false
    }
    this.sentinel._execute(false, (primary) => primary.sendCommand(['HDEL', key, ''], COMMAND_OPTIONS)).then(done, done)
  }

  protected send(args: readonly string[]): Promise<unknown> {
    return (this.primary as NodeRedisClient).sendCommand(args, COMMAND_OPTIONS)
  }

  override async close(): Promise<void> {
    this.leave()
    await super.close()
  }

  protected get isOpen(): boolean {
    return this.sentinel.isOpen
  }

  protected get configuredDatabase(): number {
    return this.primary?.options?.database ?? 0
  }

  protected get selectedDatabase(): number | undefined {
    return this.primary === undefined ? undefined : getSelectedDatabase(this.primary)
  }

  protected createTransport(events: TransportEvents, attemptMs: number): Transport {
    if (this.primary === undefined) throw this.downReason
    return new NodeRedisTransport(this.primary.duplicate(createTransportOptions(this.primary.options?.socket, attemptMs)), events)
  }

  /** Asks the library for its client of the primary. The answer comes when there is one. */
  private seek(): void {
    if (this.seeking || this.closed || !this.sentinel.isOpen) return
    this.seeking = true
    this.wasOpen = true
    // Wrapped in an object, because a promise would look for a method `then` in the client.
    const found = this.sentinel._execute(false, async (primary) => ({ primary }))
    found.then(
      ({ primary }) => {
        this.seeking = false
        if (!this.closed) this.follow(primary)
      },
      (error) => {
        this.seeking = false
        this.lastLibraryError = error
        if (!this.closed) this.emitDown()
      },
    )
  }

  private follow(primary: NodeRedisClient): void {
    if (primary === this.primary) return
    const isFirst = this.primary === undefined
    this.leave()
    this.primary = primary
    this.unlistenPrimary = HEARD.map((event) => addSharedListener(primary, event, this.hear))
    if (!isFirst) this.reconnect()
    this.onConnected()
  }

  private leave(): void {
    for (const end of this.unlistenPrimary.splice(0)) end()
    this.primary = undefined
  }

  /** The connection to the primary was lost, or is open again. */
  private readonly hear = (error?: unknown): void => {
    if (this.isReady) return this.onConnected()
    if (error !== undefined) this.lastLibraryError = error
    // Only wait: the client connects again, or the sentinels name another primary. If we asked the library now, it would ask the sentinels
    // without a pause.
    this.onDisconnected()
  }
}
