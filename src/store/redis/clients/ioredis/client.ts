/**
 * The adapter for an external client of ioredis 5 or 6, or of iovalkey, a fork of ioredis 5.
 *
 * After a reconnect, these libraries resend commands that got no reply. `at-most-once.ts` prevents that where it would do harm. With
 * resending disabled, some promises never settle.
 */

import { systemClock } from '../../../../util/time/clock.js'
import { identifyTlsError } from '../../../tls-settings.js'
import type { ClientWarning } from '../client.js'
import { isAtMostOnce, sendAtMostOnce } from '../shared/at-most-once.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import { keyPrefixWarning } from '../shared/external/external-client.js'
import { ExternalServerClient } from '../shared/external/external-server-client.js'
import { type IoredisClient, IoredisTransport } from './transport.js'

/** The minimum interval for triggering `reconnectOnError`: during a failover, a new connection may reach the old primary again. */
const MIN_TRIGGER_INTERVAL_MS = 1_000

export class IoredisAdapter extends ExternalServerClient {
  readonly library = 'ioredis'
  override readonly warnings: readonly ClientWarning[]
  private lastTriggerMs = Number.NEGATIVE_INFINITY

  constructor(private readonly client: IoredisClient) {
    super(client, client.options.keyPrefix)
    this.warnings = getIoredisWarnings(client.options)
    this.listen('ready', () => this.onConnected())
    this.listen('error', (error: unknown) => {
      this.lastLibraryError = identifyTlsError(error, client.options.tls)
    })
    // Emitted for each failed attempt and each lost connection.
    this.listen('close', () => this.onDisconnected())
    this.listen('end', () => this.onDisconnected())
  }

  override get followsPrimary(): boolean {
    return Boolean(this.client.options.sentinels) || super.followsPrimary
  }

  /** Connects a client that was created with `lazyConnect`, as the library would on its first command. */
  override connect(): void {
    if (this.client.status === 'wait') this.client.connect().catch(() => {})
    else super.connect()
  }

  override command(args: readonly string[], key?: string, atMostOnce?: boolean): Promise<unknown> {
    // Bypass the library's offline queue, which would send the command after the store has abandoned it.
    if (!this.isUp) this.connect()
    return super.command(args, key, atMostOnce)
  }

  /**
   * The application's `reconnectOnError` option sees only failed commands, but the scripts report errors inside their replies. This sends
   * a command that fails on a replica and changes nothing on a primary. If the library does not reconnect then, the fallback takes over.
   */
  override refreshTopology(replyCode?: string, key?: string): void {
    const { options, stream } = this.client
    const nowMs = systemClock.now()
    if (!options.reconnectOnError || key === undefined || !this.isReady) return super.refreshTopology(replyCode, key)
    if (nowMs < this.lastTriggerMs + MIN_TRIGGER_INTERVAL_MS) return
    this.lastTriggerMs = nowMs
    this.client.call('HDEL', key, '').catch(() => {
      if (stream?.writableEnded !== true) super.refreshTopology(replyCode, key)
    })
  }

  protected get isReady(): boolean {
    return this.client.status === 'ready'
  }

  protected send(args: readonly string[]): Promise<unknown> {
    if (isAtMostOnce(args)) return callAtMostOnce(this.client, args)
    const [name] = args as [string]
    // The library lowercases the name several times per command, which is faster if it already is lower case. Not with a key prefix:
    // some versions would then add the prefix, and the same lock would have a different key.
    return this.client.call(name === 'EVALSHA' && this.keyPrefix === undefined ? 'evalsha' : name, ...args.slice(1))
  }

  protected get isOpen(): boolean {
    return this.client.status !== 'end'
  }

  protected get hasKeylessHandshake(): boolean {
    const { enableReadyCheck, disableClientInfo, protocol, sentinels } = this.client.options
    const isBehindSentinel = Boolean(sentinels)
    return enableReadyCheck === true || disableClientInfo === false || protocol === 3 || this.configuredDatabase !== 0 || isBehindSentinel
  }

  protected get configuredDatabase(): number {
    return this.client.options.db ?? 0
  }

  protected get selectedDatabase(): number | undefined {
    return this.client.condition?.select
  }

  protected createTransport(events: TransportEvents, connectTimeoutMs: number): Transport {
    return new IoredisTransport(this.client, events, connectTimeoutMs)
  }
}

export function callAtMostOnce(client: IoredisClient, args: readonly string[]): Promise<unknown> {
  return sendAtMostOnce(client, 'close', args, (name, rest) => client.call(name, ...rest))
}

export function getIoredisWarnings({ keyPrefix, sentinels, failoverDetector }: IoredisClient['options']): ClientWarning[] {
  const warnings = keyPrefixWarning('ioredis', 'keyPrefix', keyPrefix)
  if (sentinels && !failoverDetector) {
    const message =
      'After a Sentinel failover, the ioredis client keeps writing to the old primary for seconds. Create it with failoverDetector: true'
    warnings.push({ code: 'FAILOVER_DETECTOR', message })
  }
  return warnings
}
