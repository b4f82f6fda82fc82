/**
 * The adapter to a caller's client of ioredis, version 5 or 6, or of iovalkey, which is a copy of version 5.
 *
 * After a lost connection, these libraries send unanswered commands again. That does no harm, because each request has an id. If it is
 * switched off, some promises never settle.
 */

import { systemClock } from '../../../../util/time/clock.js'
import type { ClientWarning } from '../client.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import { keyPrefixWarning } from '../shared/external/external-client.js'
import { ExternalServerClient } from '../shared/external/external-server-client.js'
import { type IoredisClient, IoredisTransport } from './transport.js'

/** During a failover, a new connection may lead to the old primary again. So tell the library no more often than this. */
const TELL_EVERY_MS = 1_000

export class IoredisAdapter extends ExternalServerClient {
  readonly library = 'ioredis'
  override readonly warnings: readonly ClientWarning[]
  /** When the library was last told that the server is no primary. */
  private toldAtMs = Number.NEGATIVE_INFINITY

  constructor(private readonly client: IoredisClient) {
    super(client, client.options.keyPrefix)
    this.warnings = getIoredisWarnings(client.options)
    this.listen('ready', () => this.onConnected())
    this.listen('error', (error: unknown) => {
      this.lastLibraryError = error
    })
    // Emitted for each failed attempt, and for each lost connection.
    this.listen('close', () => this.onDisconnected())
    this.listen('end', () => this.onDisconnected())
  }

  override get followsPrimary(): boolean {
    return Boolean(this.client.options.sentinels) || super.followsPrimary
  }

  /** Connects a client that was made with `lazyConnect`: the library would do that at its first command. */
  override connect(): void {
    if (this.client.status === 'wait') this.client.connect().catch(() => {})
    else super.connect()
  }

  override command(args: readonly string[]): Promise<unknown> {
    // Don't leave the command to the library's queue, which would carry it out after it was given up.
    if (!this.isUp) this.connect()
    return super.command(args)
  }

  /**
   * The caller's option `reconnectOnError` decides by the errors of commands. Our scripts report errors in their replies, so the option
   * never sees them. This sends a command that fails on a replica, and changes nothing on a primary. If the library does not connect anew
   * after that, we do.
   */
  override refreshTopology(replyCode?: string, key?: string): void {
    const { options, stream } = this.client
    const nowMs = systemClock.now()
    if (!options.reconnectOnError || key === undefined || !this.isReady) return super.refreshTopology(replyCode, key)
    if (nowMs < this.toldAtMs + TELL_EVERY_MS) return
    this.toldAtMs = nowMs
    this.client.call('HDEL', key, '').catch(() => {
      if (stream?.writableEnded !== true) super.refreshTopology(replyCode, key)
    })
  }

  protected get isReady(): boolean {
    return this.client.status === 'ready'
  }

  protected send(args: readonly string[]): Promise<unknown> {
    const [name] = args as [string]
    // The library converts the name to small letters several times for each command, which is faster if it has them already. Not with a
    // key prefix: some versions would add it then, and the same lock would have another key.
    return this.client.call(name === 'EVALSHA' && this.keyPrefix === undefined ? 'evalsha' : name, ...args.slice(1))
  }

  protected get isOpen(): boolean {
    return this.client.status !== 'end'
  }

  protected get configuredDatabase(): number {
    return this.client.options.db ?? 0
  }

  protected get selectedDatabase(): number | undefined {
    return this.client.condition?.select
  }

  protected createTransport(events: TransportEvents, attemptMs: number): Transport {
    return new IoredisTransport(this.client, events, attemptMs)
  }
}

export function getIoredisWarnings({ keyPrefix, sentinels, failoverDetector }: IoredisClient['options']): ClientWarning[] {
  const warnings = keyPrefixWarning('the ioredis client has keyPrefix', keyPrefix)
  if (sentinels && !failoverDetector) {
    const message =
      'the ioredis client follows sentinels without failoverDetector: true, and goes on writing to a replaced primary for seconds'
    warnings.push({ code: 'FAILOVER_DETECTOR', message })
  }
  return warnings
}
